//! Finds foreign records between a twin's copies and in closed shards, where a translated checkpoint would pass them.
//!
//! Sequence numbers have gaps, so the records are counted. That uses the twin's read limits, so small batches share a read.

use super::{Stored, Twin, foreign, tail_start};
use crate::compare::Window;
use crate::mirror::Mirror;
use crate::reader::{Position, Reader};
use crate::record::{BATCH_RECORDS_MAX, order};
use crate::source::Pages;
use crate::state::{CopyProgress, Unaudited};
use crate::target::Target;
use anabranch_types::SequenceNumber;
use anyhow::bail;
use futures::{StreamExt, TryStreamExt};
use std::collections::{BTreeSet, HashSet};
use std::time::{Duration, Instant};

const INTERVAL: Duration = Duration::from_secs(5);
const UNAUDITED_BYTES_MAX: u64 = 512 << 10;

impl Mirror {
    /// A finished twin accepts records until a reshard closes it, and so does a shard between two reshard steps.
    pub(crate) async fn audit_closed(&self, target: &Target, shards: BTreeSet<&String>) -> anyhow::Result<()> {
        if self.options.allow_foreign_records {
            return Ok(());
        }
        let tails: Vec<_> = {
            let journal = self.journal.borrow();
            let twins = journal.state.twins();
            shards.into_iter().map(|id| (id, twins.get(id).copied().map_or(Position::Oldest, tail_start))).collect()
        };
        let checks = futures::stream::iter(tails).map(|(id, start)| async move {
            match Reader::new(&target.stream, id, start).first().await? {
                Some(record) => bail!(foreign(id, &record.number)),
                None => anyhow::Ok(()),
            }
        });
        checks.buffer_unordered(16).try_collect().await
    }
}

impl Twin<'_> {
    /// Call it before `progress` advances over a batch.
    pub(super) fn mark_unaudited(&self, progress: &mut CopyProgress) {
        if progress.unaudited.is_none() && !self.mirror.options.allow_foreign_records {
            let source = progress.source.clone();
            let target = progress.ignored.clone().or(progress.target.clone());
            progress.unaudited = Some(Unaudited { source, target, records: progress.records, bytes: progress.bytes });
        }
    }

    fn is_due(&self, progress: &CopyProgress) -> bool {
        progress.unaudited.as_ref().is_some_and(|start| {
            progress.records >= start.records + BATCH_RECORDS_MAX as u64
                || progress.bytes >= start.bytes + UNAUDITED_BYTES_MAX
                || self.audited.elapsed() > INTERVAL
        })
    }

    /// Nothing fits between consecutive numbers of a node, so such a batch is read only up to its first record.
    pub(super) async fn audit_batch(
        &mut self,
        progress: &mut CopyProgress,
        stored: &Stored,
        count: u64,
    ) -> anyhow::Result<()> {
        let counter = |number: &str| SequenceNumber::parse(number).ok().map(|number| number.counter.bits());
        if let Some(start) = &progress.unaudited
            && self.is_due(progress)
            && self.target.stream.endpoint.is_anabranch.get()
            && counter(&stored.first).is_some_and(|first| Some(first + count - 1) == counter(&stored.last))
            && self.is_copy_at(start, progress.records - count + 1, &stored.first).await?
        {
            self.mark_audited(progress)?;
        }
        Ok(())
    }

    /// The caller must hold no page, because this may read the source.
    pub async fn audit(&mut self, progress: &mut CopyProgress, is_final: bool) -> anyhow::Result<()> {
        if is_final || self.is_due(progress) {
            self.audit_copies(progress).await?;
        }
        if is_final && !self.mirror.options.allow_foreign_records {
            self.search(progress, &[]).await?;
        }
        Ok(())
    }

    pub(super) async fn audit_copies(&mut self, progress: &mut CopyProgress) -> anyhow::Result<()> {
        let CopyProgress { unaudited: Some(start), source: Some(original), target: Some(copy), .. } = &*progress else {
            return Ok(());
        };
        if !self.is_copy_at(start, progress.records, copy).await? {
            self.find_foreign(start, original, copy).await?;
        }
        self.mark_audited(progress)
    }

    fn mark_audited(&mut self, progress: &mut CopyProgress) -> anyhow::Result<()> {
        progress.unaudited = None;
        self.audited = Instant::now();
        self.mirror.save(self.shard, progress)
    }

    /// Whether counting on from `start` reaches the total `records` at the record `number`.
    async fn is_copy_at(&self, start: &Unaudited, records: u64, number: &str) -> anyhow::Result<bool> {
        let count = records.saturating_sub(start.records).max(1) as usize;
        let mut reader = Reader::new(&self.target.stream, self.id, Position::resume(start.target.as_ref(), None));
        reader.limit = count.min(10_000);
        let mut copies = Window::new(Pages::Stream(Box::new(reader)));
        copies.fill(count, |_| true).await?;
        Ok(copies.records.get(count - 1).is_some_and(|copy| copy.number == number))
    }

    /// Compares by content up to a pair of numbers, because duplicates and expiry also change the count.
    async fn find_foreign(&mut self, start: &Unaudited, original: &str, copy: &str) -> anyhow::Result<()> {
        let mirror = self.mirror;
        let target = self.target;
        let earlier = CopyProgress { source: start.source.clone(), ..CopyProgress::default() };
        let mut originals = Window::new(mirror.read(self.shard, &earlier));
        originals.fill(usize::MAX, |record| order(&record.number, original).is_le()).await?;
        let known: HashSet<u64> = originals.records.iter().map(|record| record.digest).collect();
        let position = Position::resume(start.target.as_ref(), None);
        let mut copies = Window::new(Pages::of_stream(&target.stream, self.id, position));
        loop {
            copies.fill(1, |record| order(&record.number, copy).is_le()).await?;
            if copies.records.is_empty() {
                return Ok(());
            }
            for extra in copies.records.drain(..).filter(|record| !known.contains(&record.digest)) {
                self.tolerate(&extra.number, self.resent.contains(&extra.digest))?;
            }
        }
    }
}
