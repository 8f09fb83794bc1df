//! Writes one shard's records to its twin, once each and in order per key.

mod audit;

use crate::compare::{Alignment, Fingerprint, Window, align};
use crate::mirror::Mirror;
use crate::reader::Position;
use crate::record::{BATCH_RECORDS_MAX, Record, order};
use crate::retry::{CallError, Kind, Retry};
use crate::source::Pages;
use crate::state::{CopyProgress, Pending};
use crate::target::Target;
use anabranch_sigv4::sha256_hex;
use anyhow::{Context, ensure};
use std::collections::HashSet;
use std::time::{Duration, Instant};

const BATCH_BASE64_BYTES_MAX: usize = 1 << 20;
/// A batch is resent unchanged for half of a node's shortest deduplication window.
const RESEND_MS: u64 = 60_000;
/// How long a put with an unknown outcome gets to arrive, before the twin is searched for it.
const SETTLE_TIME: Duration = Duration::from_secs(1);
/// Each side's clock may differ from ours by five minutes.
const SKEW_MS_MAX: u64 = 600_000;
const FOREIGN_CHECK_INTERVAL: Duration = Duration::from_secs(30);
const OTHER_START: &str = "the target begins with another record than this copy. If the first copy had a --from, move \
    the state file away, and use --take-over with the exact --from that its first run logged";

pub(crate) struct Twin<'a> {
    mirror: &'a Mirror,
    target: &'a Target,
    shard: &'a str,
    id: &'a str,
    /// Digests of the last batch that was resent without deduplication. A delayed put may repeat them.
    resent: HashSet<u64>,
    checked: Instant,
    audited: Instant,
    has_warned: bool,
}

impl<'a> Twin<'a> {
    pub fn new(mirror: &'a Mirror, target: &'a Target, shard: &'a str, id: &'a str) -> Self {
        Twin {
            mirror,
            target,
            shard,
            id,
            resent: HashSet::new(),
            checked: Instant::now(),
            audited: Instant::now(),
            has_warned: false,
        }
    }

    fn now_ms(&self) -> u64 {
        self.target.stream.endpoint.now_ms()
    }

    /// The twin's records that `progress` does not account for.
    fn tail(&self, progress: &CopyProgress) -> Window<'a> {
        Window::new(Pages::of_stream(&self.target.stream, self.id, tail_start(progress)))
    }

    /// Advances `progress` over the records that an earlier run has copied, and completes that run's last batch.
    pub async fn recover(&mut self, progress: &mut CopyProgress) -> anyhow::Result<()> {
        let stream = &self.target.stream;
        let _comparing = self.mirror.comparisons.acquire().await?;
        if let Some(number) =
            progress.target.as_ref().filter(|_| progress.written_ms > stream.horizon_ms() + SKEW_MS_MAX)
        {
            ensure!(
                stream.has_record(self.id, number).await?,
                "the target has lost the copied record {number}, perhaps in a restore. To copy the missing records \
                 again, move the state file away and add --take-over"
            );
        }

        self.audit_copies(progress).await?;
        self.skip_copied(progress).await?;
        self.complete_pending(progress).await
    }

    /// Reads the batch that an earlier run had begun to write, and writes it again.
    async fn complete_pending(&mut self, progress: &mut CopyProgress) -> anyhow::Result<()> {
        let mirror = self.mirror;
        let Some(pending) = progress.pending else { return Ok(()) };
        // The batch may span pages, so it is held outside their budget.
        let _resuming = mirror.resumptions.acquire().await?;
        let mut pages = mirror.read(self.shard, progress);
        let mut batch = Vec::new();
        while batch.len() < pending.records {
            let page = pages.next().await?;
            mirror.check_trim(self.shard, progress, page.trimmed_ms)?;
            batch.extend(page.records.into_iter().take(pending.records - batch.len()));
            if page.is_last || page.is_tip {
                break;
            }
        }

        mirror.check_expiry(self.shard, progress).await?;
        if batch.len() == pending.records {
            self.write_batch(progress, &batch).await?;
        }
        progress.pending = None;
        Ok(())
    }

    /// Compares the source and the twin by content, from `progress` on, and advances it over the records that both
    /// have.
    async fn skip_copied(&mut self, progress: &mut CopyProgress) -> anyhow::Result<()> {
        let mut originals = Window::new(self.mirror.read(self.shard, progress));
        let mut copies = self.tail(progress);
        // How many records of each side are compared at once. It doubles while they decide nothing.
        let mut count = 1;
        loop {
            copies.fill(count, |_| true).await?;
            let Some(first) = copies.records.first() else { return Ok(()) };
            originals.fill(count, |_| true).await?;
            self.mirror.check_expiry(self.shard, progress).await?;

            // The copy of an expired record must not pass for that of a later, equal one.
            let is_older = progress.source.is_none()
                && originals.records.first().is_some_and(|next| first.arrival_ms + SKEW_MS_MAX < next.arrival_ms);
            let found = align(if is_older { &[] } else { &originals.records[..] }, &copies.records);
            let is_partial = progress.pending.is_some_and(|pending| found.common < pending.records);

            if found.common > 0 && !is_partial {
                pass_common(progress, &mut originals, &mut copies, found.common);
                self.mirror.save(self.shard, progress)?;
                count = 1;
            } else if found.matched == copies.records.len() && found.matched < count {
                return self.note_partial_batch(progress, &found, &copies.records);
            } else if count <= BATCH_RECORDS_MAX {
                // Read ahead only as far as needed: 500 of the largest records are 5 GiB.
                count *= 2;
            } else {
                match self.drop_extra(progress, &mut copies, found.matched) {
                    Err(error) if self.mirror.options.take_over && progress.source.is_none() => {
                        return Err(error.context(OTHER_START));
                    }
                    result => result?,
                }
            }
        }
    }

    /// Handles a twin that ends with `copies`, which are a part of a batch. It decides whether the rest of that batch
    /// is resent, or whether the twin is first searched for it.
    fn note_partial_batch(
        &self,
        progress: &mut CopyProgress,
        found: &Alignment,
        copies: &[Fingerprint],
    ) -> anyhow::Result<()> {
        if found.common < found.matched {
            // The part has holes, so it needs a search. A node stores only prefixes: there, it means another start.
            let is_first = progress.source.is_none() && progress.pending.is_none();
            ensure!(!(is_first && self.target.stream.endpoint.is_anabranch.get()), OTHER_START);
            let records = found.is_copied.iter().rposition(|is_copied| *is_copied).map_or(0, |at| at + 1);
            progress.pending = Some(Pending { records, since_ms: 0 });
        } else if let Some(pending) = &mut progress.pending
            && copies.windows(2).any(|pair| pair[0].arrival_ms != pair[1].arrival_ms)
        {
            // Several calls stored these copies. If the state is old, the later ones had other invocation ids, and a
            // resend would repeat their records. An earlier time causes a search instead.
            pending.since_ms = pending.since_ms.saturating_sub(2 * RESEND_MS);
        }
        Ok(())
    }

    /// Passes over a record that is no new copy. Fails unless it is a duplicate, or foreign records are allowed.
    fn drop_extra(&mut self, progress: &mut CopyProgress, copies: &mut Window<'_>, at: usize) -> anyhow::Result<()> {
        let extra = copies.records.remove(at);
        let copied = &copies.records[..at];
        let is_duplicate = self.resent.contains(&extra.digest) || copied.iter().any(|copy| copy.digest == extra.digest);
        self.tolerate(&extra.number, is_duplicate)?;
        if at == 0 {
            progress.ignored = Some(extra.number);
            self.mirror.save(self.shard, progress)?;
        }
        Ok(())
    }

    fn tolerate(&mut self, number: &str, is_duplicate: bool) -> anyhow::Result<()> {
        let twin = self.id;
        ensure!(is_duplicate || self.mirror.options.allow_foreign_records, foreign(twin, number));
        if !std::mem::replace(&mut self.has_warned, true) {
            tracing::warn!(twin, number, is_duplicate, "the target has an extra record; later ones are not logged");
        }
        Ok(())
    }

    pub async fn write(&mut self, progress: &mut CopyProgress, mut records: &[Record]) -> anyhow::Result<()> {
        // The check before the first record also stops two mirrors that feed each other.
        let is_first = progress.target.is_none() && !records.is_empty();
        if (is_first || self.checked.elapsed() > FOREIGN_CHECK_INTERVAL) && !self.mirror.options.allow_foreign_records {
            self.search(progress, &[]).await?;
            self.checked = Instant::now();
        }

        while !records.is_empty() {
            let mut bytes = 0;
            let fitting = records.iter().take(BATCH_RECORDS_MAX).take_while(|record| {
                bytes += record.base64.len();
                bytes <= BATCH_BASE64_BYTES_MAX
            });
            let count = fitting.count().max(1);
            records = &records[self.write_batch(progress, &records[..count]).await?..];
        }
        Ok(())
    }

    /// Reads the twin's tail to learn which records of `batch` it has.
    async fn search(&mut self, progress: &mut CopyProgress, batch: &[Record]) -> anyhow::Result<Stored> {
        let originals = batch.iter().map(Fingerprint::of).collect::<Vec<_>>();
        let mut copies = self.tail(progress);
        loop {
            copies.fill(batch.len() + 1, |_| true).await?;
            let found = align(&originals, &copies.records);
            if found.matched == copies.records.len() {
                let last = copies.records.pop().unwrap_or_default().number;
                return Ok(Stored { records: found.is_copied, first: String::new(), last });
            }
            self.drop_extra(progress, &mut copies, found.matched)?;
        }
    }

    /// Stores a prefix of `batch`, and returns its length. If `progress` has a pending batch, this must be it.
    async fn write_batch(&mut self, progress: &mut CopyProgress, batch: &[Record]) -> anyhow::Result<usize> {
        self.target.admit(batch).await?;

        // The batch is saved before it is sent, so that the next run knows that a put may be in flight.
        let in_doubt = progress.pending.is_some();
        let since_ms =
            progress.pending.get_or_insert(Pending { records: batch.len(), since_ms: self.now_ms() }).since_ms;
        self.mirror.save(self.shard, progress)?;
        let (count, stored) = self.store_prefix(progress, batch, since_ms, in_doubt).await?;

        let last = &batch[count - 1];
        self.mark_unaudited(progress);
        advance(progress, (&last.number, last.arrival_ms), (&stored.last, since_ms));
        progress.records += count as u64;
        progress.bytes += self.mirror.count(&batch[..count]);
        self.mirror.save(self.shard, progress)?;
        self.audit_batch(progress, &stored, count as u64).await?;
        Ok(count)
    }

    /// Puts records until the twin has a prefix of `batch`, and nothing after it. Returns the length of that prefix.
    ///
    /// The batch was first sent at `since_ms`. `in_doubt` is set while a put of it has an unknown outcome.
    async fn store_prefix(
        &mut self,
        progress: &mut CopyProgress,
        batch: &[Record],
        since_ms: u64,
        mut in_doubt: bool,
    ) -> anyhow::Result<(usize, Stored)> {
        let target = self.target;
        // A node keeps the order of a call's records, and recognises a resent call.
        let is_node = target.stream.endpoint.is_anabranch.get();
        let mut stored = Stored::nothing(batch.len());
        let mut retry = Retry::new(&target.stream.endpoint, "PutRecords");
        loop {
            target.wait_for_lease().await;
            if in_doubt && is_node && self.now_ms().abs_diff(since_ms) < RESEND_MS {
                // The node recognises only the same call, so all of it is sent again.
                stored = Stored::nothing(batch.len());
            } else if in_doubt {
                tokio::time::sleep(SETTLE_TIME).await;
                stored = self.search(progress, batch).await?;
                self.resent = batch.iter().map(Record::digest).collect();
                in_doubt = false;
            }

            let prefix = stored.records.iter().take_while(|is_stored| **is_stored).count();
            if prefix > 0 && !stored.records[prefix..].contains(&true) {
                return Ok((prefix, stored));
            }

            let call = next_call(batch, &stored.records, is_node);
            let Some(error) = self.put(batch, &call, &mut stored).await? else {
                in_doubt = false;
                continue;
            };

            if error.code.contains("ThroughputExceeded") {
                self.mirror.note_throttling(batch[0].arrival_ms);
            }
            in_doubt |= error.kind == Kind::Unknown;
            // A call that has stored some records is progress, so its pauses start short again.
            if !is_node && call.iter().any(|at| stored.records[*at]) {
                retry = Retry::new(&target.stream.endpoint, "PutRecords");
            }
            retry.pause(error).await?;
        }
    }

    /// Sends the records at the positions `call`. Returns the gravest error among them.
    async fn put(&self, batch: &[Record], call: &[usize], stored: &mut Stored) -> anyhow::Result<Option<CallError>> {
        let closed = || {
            format!(
                "the target's {} was split or merged by another client, so it no longer matches the source. Start a \
                 new copy with a new state and an empty target",
                self.id
            )
        };
        let open = self.target.stream.shards.borrow().get(self.id).filter(|twin| twin.ending.is_none()).cloned();
        let hash_key = open.with_context(closed)?.hash_keys.0;

        let records: Vec<&Record> = call.iter().map(|at| &batch[*at]).collect();
        let invocation = sha256_hex(format!("{} {} {}", self.mirror.id(), self.shard, records[0].number).as_bytes());
        let results = match self.target.put(&records, hash_key, &invocation[..32]).await {
            Ok(results) => results,
            Err(error) => return Ok(Some(error)),
        };

        let mut failure: Option<CallError> = None;
        for (at, result) in call.iter().zip(results) {
            if let (Some(number), None) = (result.sequence_number, &result.error_code) {
                ensure!(result.shard_id.as_deref() == Some(self.id), closed());
                stored.add(*at, number);
            } else if failure
                .as_ref()
                .is_none_or(|known| known.kind == Kind::Throttled && Some(&known.code) != result.error_code.as_ref())
            {
                let code = result.error_code.unwrap_or_default();
                let message = result.error_message.unwrap_or_default();
                failure = Some(CallError::new(500, &code, &message));
            }
        }
        Ok(failure)
    }
}

/// The records of a batch that the twin has, and the highest sequence number of their copies.
struct Stored {
    records: Vec<bool>,
    /// The number of the first record's copy, if a put has returned it.
    first: String,
    last: String,
}

impl Stored {
    fn nothing(count: usize) -> Self {
        Stored { records: vec![false; count], first: String::new(), last: String::new() }
    }

    /// Notes that the copy of the record at `at` has the sequence number `number`.
    fn add(&mut self, at: usize, number: String) {
        self.records[at] = true;
        if at == 0 {
            self.first.clone_from(&number);
        }
        if order(&number, &self.last).is_gt() {
            self.last = number;
        }
    }
}

/// Moves `progress` past the first `count` records of both windows, which are equal.
fn pass_common(progress: &mut CopyProgress, originals: &mut Window<'_>, copies: &mut Window<'_>, count: usize) {
    let original = &originals.records[count - 1];
    let copy = &copies.records[count - 1];
    advance(progress, (&original.number, original.arrival_ms), (&copy.number, copy.arrival_ms));
    progress.records += count as u64;
    progress.bytes += originals.records.drain(..count).map(|record| record.bytes).sum::<u64>();
    copies.records.drain(..count);
}

fn tail_start(progress: &CopyProgress) -> Position {
    Position::resume(progress.ignored.as_ref().or(progress.target.as_ref()), None)
}

fn foreign(shard: &str, number: &str) -> String {
    format!(
        "record {number} in the target's {shard} is not a copy of the source's next records. Another producer wrote \
         it, it is a late duplicate, or its original has expired. Stop other producers, and add \
         --allow-foreign-records to continue. A consumer that is moved afterwards can miss such records"
    )
}

/// Moves `progress` to a pair of sequence numbers, each with its time.
fn advance(progress: &mut CopyProgress, original: (&str, u64), copy: (&str, u64)) {
    progress.source = Some(original.0.to_owned());
    progress.covered_ms = progress.covered_ms.max(original.1);
    progress.target = Some(copy.0.to_owned());
    progress.written_ms = copy.1;
    progress.pending = None;
    progress.ignored = None;
}

/// The positions of the records to send together. AWS may store any subset of a call in any order, so a call has one
/// record per key. An aggregate hides its keys, and is sent alone.
fn next_call(batch: &[Record], is_stored: &[bool], keeps_order: bool) -> Vec<usize> {
    let mut missing = (0..batch.len()).filter(|at| !is_stored[*at]).peekable();
    if keeps_order {
        return missing.collect();
    }
    if let Some(aggregate) = missing.next_if(|at| batch[*at].is_aggregate()) {
        return vec![aggregate];
    }
    let mut keys = HashSet::new();
    missing.take_while(|at| !batch[*at].is_aggregate()).filter(|at| keys.insert(batch[*at].target_key())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_runtime::{Random, SeededRandom};

    #[test]
    fn a_target_that_reverses_calls_and_fails_in_part_keeps_the_order_of_keys_and_aggregates() {
        for seed in 0..200 {
            let random = SeededRandom::new(seed);
            let record = |number: usize| Record {
                number: number.to_string(),
                arrival_ms: 0,
                key: Some((random.u64() % 4).to_string()),
                base64: if random.u64() % 8 == 1 { "84mawg==" } else { "AAAA" }.into(),
                is_encrypted: false,
            };
            let (batch, mut is_stored) = ((0..30).map(record).collect::<Vec<_>>(), [false; 30]);
            while is_stored.contains(&false) {
                for at in next_call(&batch, &is_stored, false).into_iter().rev().filter(|_| random.u64() % 3 < 2) {
                    let is_free = |other: &Record| other.key != batch[at].key && !other.is_aggregate();
                    let may_pass = |other: usize| is_free(&batch[other]) && !batch[at].is_aggregate();
                    assert!(!is_stored[at] && (0..at).all(|other| is_stored[other] || may_pass(other)), "{seed}");
                    is_stored[at] = true;
                }
            }
        }
    }
}
