//! The task that copies one shard.

use crate::archive;
use crate::metrics::count_gaps;
use crate::mirror::{Mirror, Sink};
use crate::reader::{Page, Position, Reader};
use crate::record::{Record, millis, rfc3339};
use crate::retry::has_code;
use crate::source::Pages;
use crate::state::{CopyProgress, Entry};
use crate::stream::{HOUR_MS, Stream};
use crate::twin::Twin;
use anabranch_types::SequenceNumber;
use anyhow::ensure;
use futures::{StreamExt, TryStreamExt};

/// An idle shard's progress is saved this often, so that a restart does not take it for expired.
const IDLE_SAVE_MS: u64 = 60_000;
/// A busy shard has caught up once it has copied a record that arrived this long after the start.
const CAUGHT_UP_MARGIN_MS: u64 = 3000;
/// Restoring a node from a snapshot takes at least this long, so a shorter pause between two records needs no check.
const ROLLBACK_MS_MIN: u64 = 10_000;
const RETENTION_HOURS_MIN: u64 = 1;
const START_ANOTHER: &str =
    "Keep this copy, which has the records that the source lost. Start another with a new state and an empty target";

impl Mirror {
    /// Returns when the shard has ended, or the run needs no more of it.
    ///
    /// A run has one such task for each shard. The large futures in it are boxed, so that idle tasks stay small.
    pub(crate) async fn copy(&self, shard: &str) -> anyhow::Result<()> {
        let _running = self.running.acquire().await?;
        let mut progress = self.journal.borrow().state.progress[shard].clone();
        self.check_last_copied(shard, &mut progress).await?;

        let id = progress.twin.clone().unwrap_or_default();
        let mut twin = self.target().map(|target| Twin::new(self, target, shard, &id));
        if let Some(twin) = &mut twin {
            Box::pin(twin.recover(&mut progress)).await?;
        }

        let mut pages = self.follow(shard, &progress);
        let mut saved_ms = 0;
        loop {
            let mut page = pages.next().await?;
            self.check_nothing_is_missed(shard, &mut progress, &page).await?;
            let cut_ms = self.cut_at_until(&mut page);

            if let Some(twin) = &mut twin {
                Box::pin(twin.write(&mut progress, &page.records)).await?;
            } else {
                self.export(shard, &mut progress, &page.records).await?;
            }

            let has_ended = page.is_last && cut_ms.is_none();
            let is_final = has_ended || cut_ms.is_some() || self.has_enough(&page, &progress);
            if self.source.stream().is_some() {
                progress.covered_ms = progress.covered_ms.max(cut_ms.unwrap_or(page.covered_ms));
            }

            // The page's memory belongs to all shards, and the audit can take long.
            drop(page);
            if let Some(twin) = &mut twin {
                Box::pin(twin.audit(&mut progress, is_final)).await?;
            }

            if is_final {
                progress.done = has_ended;
                self.note_imported(shard, &mut progress, cut_ms);
                return self.save(shard, &progress);
            }
            self.publish_covered(shard, &progress, &mut saved_ms)?;
        }
    }

    /// Before a copy from a node continues, this checks the source around the last copied record.
    async fn check_last_copied(&self, shard: &str, progress: &mut CopyProgress) -> anyhow::Result<()> {
        let Some((stream, last)) = self.last_of_node(progress) else { return Ok(()) };
        Box::pin(check_rollback(stream, shard, last)).await?;

        // That record is within today's retention, but a shorter one may have applied meanwhile. Assuming the shortest
        // makes the next `check_expiry` look for the record.
        if last.arrival_s * 1000 > stream.horizon_ms() {
            progress.retention_hours = progress.retention_hours.min(RETENTION_HOURS_MIN);
        }
        Ok(())
    }

    /// Like [`Mirror::read`], with the run's memory budget, fan-out consumer and poll interval.
    fn follow<'a>(&'a self, shard: &'a str, progress: &CopyProgress) -> Pages<'a> {
        let mut pages = self.read(shard, progress);
        if let Pages::Stream(reader) = &mut pages {
            reader.lane = &self.lane;
            reader.consumer = self.consumer.as_deref();
            reader.poll_interval = self.options.poll_interval;
        }
        pages
    }

    /// Fails if a trim, an expiry or a rollback has taken records between `progress` and `page`, unless that is
    /// allowed.
    async fn check_nothing_is_missed(
        &self,
        shard: &str,
        progress: &mut CopyProgress,
        page: &Page<'_>,
    ) -> anyhow::Result<()> {
        self.check_trim(shard, progress, page.trimmed_ms)?;
        self.check_expiry(shard, progress).await?;
        if let Some(((stream, last), next)) = self.last_of_node(progress).zip(page.records.first())
            && next.arrival_ms > last.arrival_s * 1000 + ROLLBACK_MS_MIN
        {
            Box::pin(check_rollback(stream, shard, last)).await?;
        }
        Ok(())
    }

    /// Removes the records from `--until` on. Returns that time if the page had any.
    fn cut_at_until(&self, page: &mut Page<'_>) -> Option<u64> {
        let until_ms = millis(self.options.until?);
        let end = page.records.iter().position(|record| record.arrival_ms >= until_ms)?;
        page.records.truncate(end);
        Some(until_ms)
    }

    /// Whether the run needs no more of a shard after `page`, even if it stays open.
    fn has_enough(&self, page: &Page<'_>, progress: &CopyProgress) -> bool {
        match self.options.until {
            Some(until) => page.covered_ms >= millis(until),
            None if self.options.follow => false,
            None => page.is_tip || progress.covered_ms > self.started_ms.saturating_add(CAUGHT_UP_MARGIN_MS),
        }
    }

    /// Notes how far an import has got, so that the next one can check that its export continues there.
    fn note_imported(&self, shard: &str, progress: &mut CopyProgress, cut_ms: Option<u64>) {
        let Some(archive) = self.source.archive() else { return };
        let end_ms = archive.end_ms(shard).map(|end_ms| cut_ms.map_or(end_ms, |cut_ms| cut_ms.min(end_ms)));
        progress.imported_ms = end_ms.map(|end_ms| end_ms.max(progress.imported_ms.unwrap_or(0)));
    }

    /// Passes the time up to which the shard is copied to the status, and at [`IDLE_SAVE_MS`] also to the state file.
    fn publish_covered(&self, shard: &str, progress: &CopyProgress, saved_ms: &mut u64) -> anyhow::Result<()> {
        if progress.covered_ms > *saved_ms + IDLE_SAVE_MS {
            *saved_ms = progress.covered_ms;
            return self.save(shard, progress);
        }
        if let Some(shown) = self.journal.borrow_mut().state.progress.get_mut(shard) {
            shown.covered_ms = progress.covered_ms;
        }
        Ok(())
    }

    /// Fails if a shard that the mirror has finished has new records. That happens if the source was restored from a
    /// backup from before the reshard that closed it.
    pub(crate) async fn check_finished_shards(&self) -> anyhow::Result<()> {
        let Some(stream) = self.source.stream().filter(|stream| stream.endpoint.is_anabranch.get()) else {
            return Ok(());
        };
        let listed = stream.list().await?;
        let mut finished = self.journal.borrow().state.progress.clone();
        let from_ms = self.journal.borrow().state.header.from_ms;
        finished.retain(|id, progress| progress.done && listed.contains_key(id));
        let checks = futures::stream::iter(finished).map(|(id, progress)| async move {
            ensure!(
                Reader::new(stream, &id, Position::resume(progress.source.as_ref(), from_ms)).first().await?.is_none(),
                "the source's {id} has new records although it had ended, as after a restore. {START_ANOTHER}"
            );
            anyhow::Ok(())
        });
        checks.buffer_unordered(16).try_collect().await
    }

    /// The source and the number of its last copied record, if the source is a node.
    fn last_of_node(&self, progress: &CopyProgress) -> Option<(&Stream, SequenceNumber)> {
        let stream = self.source.stream().filter(|stream| stream.endpoint.is_anabranch.get())?;
        Some((stream, SequenceNumber::parse(progress.source.as_ref()?).ok()?))
    }

    async fn export(&self, shard: &str, progress: &mut CopyProgress, records: &[Record]) -> anyhow::Result<()> {
        let Sink::Directory(directory) = &self.sink else { return Ok(()) };
        if let Some(last) = records.last() {
            progress.source = Some(last.number.clone());
            progress.covered_ms = progress.covered_ms.max(last.arrival_ms);
            progress.records += records.len() as u64;
        }
        progress.bytes = archive::append(directory, shard, progress.bytes, records.to_vec()).await?;
        self.count(records);
        self.save(shard, progress)
    }

    /// Reads the records that follow `progress`.
    pub(crate) fn read<'a>(&'a self, shard: &'a str, progress: &CopyProgress) -> Pages<'a> {
        let from_ms = self.journal.borrow().state.header.from_ms;
        self.source.read(shard, Position::resume(progress.source.as_ref(), from_ms))
    }

    pub(crate) fn save(&self, shard: &str, progress: &CopyProgress) -> anyhow::Result<()> {
        self.journal.borrow_mut().append(Entry::Progress(shard.to_owned(), progress.clone()))
    }

    /// Call it with each page's `trimmed_ms`.
    pub(crate) fn check_trim(
        &self,
        shard: &str,
        progress: &mut CopyProgress,
        trimmed_ms: Option<u64>,
    ) -> anyhow::Result<()> {
        let Some(last_ms) = trimmed_ms.filter(|last_ms| *last_ms >= progress.covered_ms) else { return Ok(()) };
        let from = rfc3339(progress.covered_ms);
        let until = rfc3339(last_ms);
        if progress.source.is_none() && progress.covered_ms <= self.journal.borrow().state.header.promised_ms {
            tracing::warn!(shard, until, "the source was trimmed, so the copy starts with its oldest remaining record");
            return Ok(());
        }
        ensure!(
            self.options.skip_expired,
            "records that arrived between {from} and {until} were trimmed unread. To accept that gap and continue with \
             the oldest record, add --skip-expired"
        );
        tracing::warn!(shard, from, until, "skipping records that were trimmed");
        self.accept_gap(progress, last_ms.saturating_add(1));
        Ok(())
    }

    /// Call it after a read, because Kinesis passes over expired records without an error.
    pub(crate) async fn check_expiry(&self, shard: &str, progress: &mut CopyProgress) -> anyhow::Result<()> {
        let Some(stream) = self.source.stream() else { return Ok(()) };
        let hours = stream.summary.borrow().retention_hours;
        // The retention may have been raised after records expired.
        let shortest = hours.min(std::mem::replace(&mut progress.retention_hours, hours));
        let horizon_ms = stream.endpoint.now_ms().saturating_sub(shortest * HOUR_MS);
        if progress.covered_ms >= horizon_ms {
            return Ok(());
        }
        if let Some(last) = &progress.source
            && Box::pin(stream.has_record(shard, last)).await?
        {
            return Ok(());
        }

        let from = rfc3339(progress.covered_ms);
        let until = rfc3339(horizon_ms);
        ensure!(
            self.options.skip_expired,
            "any records that arrived between {from} and {until} have expired unread. To accept that gap and continue \
             with the oldest record, add --skip-expired"
        );
        tracing::warn!(shard, from, until, "skipping any records that have expired");
        self.accept_gap(progress, horizon_ms + IDLE_SAVE_MS);
        Ok(())
    }

    fn accept_gap(&self, progress: &mut CopyProgress, until_ms: u64) {
        count_gaps("expired", 1);
        if self.target().is_none() {
            let from_ms = progress.expired_ms.map_or(progress.covered_ms, |(from_ms, _)| from_ms);
            progress.expired_ms = Some((from_ms, until_ms));
        }
        progress.covered_ms = until_ms;
        progress.pending = None;
    }
}

/// Fails if a record that arrived after `last` has no higher counter. A node that was restored from a disk snapshot
/// issues its counters again, and a read that continues after `last` would skip those records.
async fn check_rollback(stream: &Stream, shard: &str, last: SequenceNumber) -> anyhow::Result<()> {
    let later = match Reader::new(stream, shard, Position::Time((last.arrival_s + 1) * 1000)).first().await {
        // That time is still in the future.
        Err(error) if has_code(&error, "InvalidArgumentException") => None,
        later => later?,
    };
    let number = later.and_then(|record| SequenceNumber::parse(&record.number).ok());
    ensure!(
        number.is_none_or(|later| later.arrival_s <= last.arrival_s || later.counter > last.counter),
        "the source was rolled back, as by a disk snapshot, so continuing would skip its newer records. {START_ANOTHER}"
    );
    Ok(())
}
