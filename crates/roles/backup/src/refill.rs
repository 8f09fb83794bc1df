//! Uploads records into the middle of a stream's segments: those of corrupt segments, and those that an earlier backup
//! could not read.

use crate::error::{BackupError, survivable};
use crate::gap::Hole;
use crate::manifest::{Segment, Unread};
use crate::segment::{OpenSegment, Page, pages};
use crate::upload::Upload;
use anabranch_catalog::StreamMap;
use anabranch_types::{Counter, ShardId, StreamUid};
use std::collections::BTreeMap;
use std::ops::Range;

/// The result of copying ranges.
#[derive(Default)]
struct Filled {
    segments: Vec<Segment>,
    open: OpenSegment,
    unread: Vec<Unread>,
}

impl Upload<'_> {
    /// Replaces the segments that `backup verify` has found corrupt. Returns `None` and changes nothing if it could not
    /// locate their records, and otherwise whether there were any.
    pub async fn repair(&mut self, stream: &StreamMap, label: &str) -> Result<Option<bool>, BackupError> {
        let uid = stream.stream.uid;
        let corrupt = &self.start.corrupt;
        let holes_of = |segment: &Segment| corrupt.get(&segment.object.name);
        let records = self.streams.get(&uid).filter(|records| records.segments.iter().any(|of| holes_of(of).is_some()));
        let Some(mut records) = records.cloned() else { return Ok(Some(false)) };
        if records.segments.iter().any(|segment| holes_of(segment) == Some(&None)) {
            return Ok(None);
        }

        (self.job.report)(&format!("{label}: uploading the records of corrupt objects again"));
        // Neighbouring corrupt segments share holes, and each is filled once.
        let mut filled = Filled::default();
        let mut done = BTreeMap::new();
        for segment in records.segments {
            let Some(Some(holes)) = holes_of(&segment) else {
                filled.segments.push(segment);
                continue;
            };
            for Hole { shard, after, through, .. } in holes {
                let after = done.insert(*shard, *through).max(after.map(|(counter, _)| counter));
                let range = after.map_or(Counter::ZERO, Counter::next)..through.next();
                records.unread.retain(|gap| gap.shard.shard != *shard || !range.contains(&gap.from));
                self.fill(stream, *shard, range, &mut filled).await?;
            }
            self.close(&mut filled).await?;
        }

        records.segments = filled.segments;
        records.unread.append(&mut filled.unread);
        self.streams.insert(uid, records);
        Ok(Some(true))
    }

    /// Tries the gaps again that lie before their shard's last record. Returns whether one has changed.
    pub async fn fill_gaps(&mut self, stream: &StreamMap) -> Result<bool, BackupError> {
        let uid = stream.stream.uid;
        let records = self.streams.entry(uid).or_default();
        let before = records.unread.clone();
        let shards = records.shards.clone();
        let mut after = Vec::new();
        for gap in &before {
            let mut filled = Filled::default();
            if gap.is_interior(&shards) {
                self.fill(stream, gap.shard.shard, gap.from..gap.until, &mut filled).await?;
                self.close(&mut filled).await?;
                if self.insert(uid, gap, filled.segments).await? {
                    after.append(&mut filled.unread);
                    continue;
                }
            }
            after.push(gap.clone());
        }
        let has_changed = after != before;
        self.streams.entry(uid).or_default().unread = after;
        Ok(has_changed)
    }

    /// Copies the chunks that end in `range`, which must start right after a record of the backup or at zero.
    async fn fill(
        &mut self,
        stream: &StreamMap,
        shard: ShardId,
        range: Range<Counter>,
        filled: &mut Filled,
    ) -> Result<(), BackupError> {
        let referenced_to = self.streams.get(&stream.stream.uid).map(|records| records.referenced_to(shard));
        let start = range.start.max(referenced_to.unwrap_or_default());
        let mut from = start;
        // The counter after the last copied chunk, where a gap would begin.
        let mut lacks_from = start;
        while from < range.end {
            let (read, mut chunks) = self.export(stream.stream.uid, shard, from).await?;
            chunks.retain(|chunk| (from..range.end).contains(&chunk.last()));
            lacks_from = chunks.last().map_or(lacks_from, |chunk| chunk.last().next());
            filled.open.add(shard, &chunks);
            if self.is_full(&filled.open) {
                self.close(filled).await?;
            }

            if read.is_gap {
                Unread::note(&mut filled.unread, stream, shard, lacks_from..read.page.next.min(range.end));
            }
            if read.page.next >= read.page.tip {
                if read.page.tip < range.end {
                    Unread::note(&mut filled.unread, stream, shard, lacks_from..range.end);
                }
                break;
            }
            from = read.page.next;
        }
        Ok(())
    }

    async fn close(&mut self, filled: &mut Filled) -> Result<(), BackupError> {
        filled.segments.extend(self.store(std::mem::take(&mut filled.open)).await?);
        Ok(())
    }

    /// Puts the segments of a gap between its shard's earlier and later chunks, because a restore needs them in order.
    /// Returns false if a segment around the gap is unreadable.
    async fn insert(&mut self, uid: StreamUid, gap: &Unread, new: Vec<Segment>) -> Result<bool, BackupError> {
        let Some(arrival) = new.last().map(|segment| segment.last_arrival) else { return Ok(true) };
        let old = &self.streams[&uid].segments;
        let mut replaced = old.len()..old.len();
        let mut parts = <(OpenSegment, OpenSegment)>::default();
        for (place, segment) in old.iter().enumerate().filter(|(_, segment)| segment.last_arrival >= arrival) {
            let Some(pages) = self.read_pages(segment).await? else { return Ok(false) };
            let (earlier, later) = split(&pages, gap.shard.shard, gap.until);
            if later.first.is_some() {
                replaced = place..place + 1;
                parts = (earlier, later);
                break;
            }
        }
        let earlier = self.store(parts.0).await?;
        let later = self.store(parts.1).await?;
        let segments = &mut self.streams.entry(uid).or_default().segments;
        drop(segments.splice(replaced, earlier.into_iter().chain(new).chain(later)));
        Ok(true)
    }

    /// Reads a segment of the location. Warns and returns `None` if it is corrupt.
    pub async fn read_pages(&self, segment: &Segment) -> Result<Option<Vec<Page>>, BackupError> {
        match survivable(self.job.repository.read(&segment.object).await)? {
            Ok(body) => pages(body).map(Some),
            Err(fault) => {
                let object = self.job.repository.path_of(&segment.object.name);
                self.job.warn(format!("{object} {fault}: run `anabranch backup verify`, and then this command again"));
                Ok(None)
            }
        }
    }
}

/// Separates the chunks of `shard` that end at or above `at` from all others, which come first.
pub(crate) fn split(pages: &[Page], shard: ShardId, at: Counter) -> (OpenSegment, OpenSegment) {
    let (mut earlier, mut later) = <(OpenSegment, OpenSegment)>::default();
    for (of, chunks) in pages {
        let (before, after) = chunks.split_at(chunks.partition_point(|chunk| *of != shard || chunk.last() < at));
        earlier.add(*of, before);
        later.add(*of, after);
    }
    (earlier, later)
}
