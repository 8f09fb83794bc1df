//! Copies the records that a location lacks from the cluster into segments.

use crate::call::Call;
use crate::continuous::Merges;
use crate::create::Start;
use crate::error::{BackupError, unreadable};
use crate::gap::Hole;
use crate::job::{Job, mebibytes};
use crate::manifest::{ObjectRef, Position, Records, Segment, Streams};
use crate::node::{Node, SHARDS_AT_ONCE};
use crate::repository::{OBJECTS, UNFINISHED};
use crate::segment::OpenSegment;
use anabranch_catalog::{Image, StreamMap};
use anabranch_cluster::{ChunkPage, pack};
use anabranch_shard::StoredChunk;
use anabranch_types::{Counter, ShardId, StreamUid};
use bytes::Bytes;
use futures::future::try_join_all;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// Progress is saved after the size of so many segments, so that an interrupted backup does not upload them again.
const SAVE_AFTER_SEGMENTS: u64 = 8;

/// The objects of one backup.
pub(crate) struct Upload<'a> {
    job: &'a Job<'a>,
    node: &'a dyn Node,
    pub start: &'a Start,
    pub streams: Streams,
    /// `Some` in a continuous backup.
    pub merges: Option<&'a mut Merges>,
    pub retentions: BTreeMap<StreamUid, Duration>,
    /// Whether the cluster lacked records of the base.
    pub has_diverged: bool,
    pub objects: Vec<ObjectRef>,
    pub records: u64,
    pub bytes: u64,
    /// The value of `bytes` when progress was last saved.
    pub saved_at: u64,
}

/// A shard that has more to export.
#[derive(Clone, Copy)]
struct Cursor {
    shard: ShardId,
    from: Counter,
    /// The shard's tip at its first page. Later records are left to the next backup.
    until: Option<Counter>,
}

impl<'a> Upload<'a> {
    /// `streams` are the records that the location has.
    pub fn new(job: &'a Job<'a>, node: &'a dyn Node, start: &'a Start, streams: Streams) -> Self {
        let (merges, retentions, has_diverged, objects, records, bytes, saved_at) = Default::default();
        Upload { job, node, start, streams, merges, retentions, has_diverged, objects, records, bytes, saved_at }
    }

    pub async fn object(&mut self, body: Bytes) -> Result<ObjectRef, BackupError> {
        let name = format!("{OBJECTS}/{}/{:032x}", self.start.id, self.job.env.random.u128());
        let object = self.job.repository.write(name, body).await.map_err(|error| {
            BackupError::Failed(format!("{error}; if the location is full, `anabranch backup prune` frees space"))
        })?;
        self.bytes += object.bytes;
        self.objects.push(object.clone());
        Ok(object)
    }

    async fn image(&self, uid: StreamUid) -> Result<Option<Image>, BackupError> {
        let (is_served, image) = self.node.query::<bool>(Call::ExportStream(uid), &[]).await?;
        is_served.then(|| Image::decode(&image)).transpose().map_err(unreadable)
    }

    /// Uploads the new records of the cluster's `nth` stream. Returns its image, or `None` if it was deleted.
    pub async fn stream(&mut self, uid: StreamUid, nth: usize) -> Result<Option<Image>, BackupError> {
        let Some(image) = self.image(uid).await? else { return Ok(None) };
        let map = image.load().map_err(unreadable)?;
        let stream = map.stream(uid).ok_or_else(|| unreadable("an image lacks its stream"))?;
        let label = format!("stream {} of {} ({})", nth + 1, self.start.cluster.streams.len(), stream.stream.name);
        self.retentions.insert(uid, stream.stream.retention);
        let is_repaired = self.repair(uid, &label).await?;
        if let Some(merges) = &mut self.merges {
            merges.begin(uid, self.streams.entry(uid).or_default(), is_repaired);
        }
        self.extend_or_replace(stream, &label).await?;
        let segment_bytes = self.job.segment_bytes;
        let earlier = self.merges.as_mut().and_then(|merges| merges.due(uid, &self.streams[&uid], segment_bytes));
        if let Some(earlier) = earlier {
            self.streams.insert(uid, earlier);
            self.extend_or_replace(stream, &label).await?;
            self.merges.iter_mut().for_each(|merges| merges.settle(uid, &self.streams[&uid]));
        }
        // The newest records may be encrypted with a data key that was created after the image.
        Ok(self.image(uid).await?.map(|later| image.with_keys_of(later)))
    }

    async fn extend_or_replace(&mut self, stream: &StreamMap, label: &str) -> Result<(), BackupError> {
        let uid = stream.stream.uid;
        if !self.extend(stream, label).await? {
            self.job.warn(format!("{label} differs from the last backup; uploading it again"));
            self.has_diverged = true;
            self.streams.remove(&uid);
            self.extend(stream, label).await?;
            self.merges.iter_mut().for_each(|merges| merges.settle(uid, &self.streams[&uid]));
        }
        Ok(())
    }

    async fn export(&self, uid: StreamUid, cursor: Cursor) -> Result<(ChunkPage, Vec<StoredChunk>), BackupError> {
        let (page, list) = self.node.query(Call::ExportChunks(uid, cursor.shard, cursor.from), &[]).await?;
        Ok((page, StoredChunk::read_list(&list).map_err(unreadable)?))
    }

    /// A continuous backup doubles the size, so that a stream has at most one object per usual segment.
    fn is_full(&self, segment: &OpenSegment) -> bool {
        segment.body.len() as u64 >= self.job.segment_bytes << u8::from(self.merges.is_some())
    }

    /// Uploads the records that follow those of the last backup. Returns false if the cluster does not have the last
    /// record of that backup, as after its data directory was replaced by an older copy.
    async fn extend(&mut self, stream: &StreamMap, label: &str) -> Result<bool, BackupError> {
        let uid = stream.stream.uid;
        let known = &mut self.streams.entry(uid).or_default().shards;
        known.retain(|shard, _| stream.shard(*shard).is_some());
        let start = |shard: ShardId| Cursor {
            shard,
            from: known.get(&shard).map_or(Counter::ZERO, |position| position.last),
            until: None,
        };
        let mut pending: VecDeque<Cursor> = stream.shards().iter().map(|shard| start(shard.id)).collect();
        let mut segment = OpenSegment::default();
        while !pending.is_empty() {
            let left = pending.len();
            self.job.progress(|| format!("{label}: {left} shards left, {} uploaded", mebibytes(self.bytes)));
            let cursors: Vec<Cursor> = pending.drain(..left.min(SHARDS_AT_ONCE)).collect();
            let pages = try_join_all(cursors.iter().map(|cursor| self.export(uid, *cursor))).await?;
            for (cursor, (page, chunks)) in cursors.into_iter().zip(pages) {
                let records = self.streams.entry(uid).or_default();
                let Some(new) = advance(records, cursor, &page, &chunks) else { return Ok(false) };
                segment.add(cursor.shard, new);
                let until = cursor.until.unwrap_or(page.tip);
                if page.next < until {
                    pending.push_front(Cursor { from: page.next, until: Some(until), ..cursor });
                }
            }
            if self.is_full(&segment) || pending.is_empty() {
                let stored = self.store(std::mem::take(&mut segment)).await?;
                self.streams.entry(uid).or_default().segments.extend(stored);
                // Only now do the positions in `streams` match its segments.
                self.save_progress().await?;
            }
        }
        self.streams.entry(uid).or_default().forget_expired();
        Ok(true)
    }

    /// Replaces the segments that `backup verify` has found corrupt. Returns whether there were any.
    async fn repair(&mut self, uid: StreamUid, label: &str) -> Result<bool, BackupError> {
        let corrupt = &self.start.corrupt;
        let is_corrupt = |segment: &Segment| corrupt.contains_key(&segment.object.name);
        let records = self.streams.get(&uid).filter(|records| records.segments.iter().any(is_corrupt));
        let Some(records) = records.cloned() else { return Ok(false) };
        (self.job.report)(&format!("{label}: uploading the records of corrupt objects again"));
        // Neighbouring corrupt segments share holes, and each is filled once.
        let (mut segments, mut filled) = (Vec::new(), BTreeMap::new());
        for segment in records.segments {
            match corrupt.get(&segment.object.name) {
                None => segments.push(segment),
                Some(Some(holes)) => segments.extend(self.fill(uid, holes, &mut filled).await?),
                Some(None) => {
                    self.streams.remove(&uid);
                    return Ok(true);
                }
            }
        }
        self.streams.insert(uid, Records { segments, ..records });
        Ok(true)
    }

    /// Uploads the chunks in `holes` that are above their shard's counter in `filled`, and raises that.
    async fn fill(
        &mut self,
        uid: StreamUid,
        holes: &[Hole],
        filled: &mut BTreeMap<ShardId, Counter>,
    ) -> Result<Vec<Segment>, BackupError> {
        let (mut segments, mut segment) = (Vec::new(), OpenSegment::default());
        for hole in holes {
            let done = filled.insert(hole.shard, hole.through).max(hole.after.map(|(counter, _)| counter));
            let mut from = done.map_or(Counter::ZERO, Counter::next);
            while from <= hole.through {
                let (page, mut chunks) = self.export(uid, Cursor { shard: hole.shard, from, until: None }).await?;
                chunks.retain(|chunk| (from..=hole.through).contains(&chunk.last()));
                segment.add(hole.shard, &chunks);
                if self.is_full(&segment) {
                    segments.extend(self.store(std::mem::take(&mut segment)).await?);
                }
                if page.next >= page.tip {
                    break;
                }
                from = page.next;
            }
        }
        segments.extend(self.store(segment).await?);
        Ok(segments)
    }

    /// Returns `None` for an empty segment.
    async fn store(&mut self, segment: OpenSegment) -> Result<Option<Segment>, BackupError> {
        let OpenSegment { body, records, first, last_arrival } = segment;
        let Some(first) = first else { return Ok(None) };
        let object = self.object(body.into()).await?;
        self.records += records;
        Ok(Some(Segment { object, records, first, last_arrival }))
    }

    async fn save_progress(&mut self) -> Result<(), BackupError> {
        if self.bytes - self.saved_at >= SAVE_AFTER_SEGMENTS * self.job.segment_bytes {
            self.saved_at = self.bytes;
            let progress = pack(&(self.start.cluster.id, &self.streams), &[]);
            self.job.repository.write(UNFINISHED.to_owned(), progress).await?;
        }
        Ok(())
    }
}

/// Moves the shard's position past a page, and returns the page's new chunks.
///
/// A shard's first page starts with the last chunk of the last backup. Returns `None` if that chunk has not expired and
/// is not there.
fn advance<'a>(
    records: &mut Records,
    cursor: Cursor,
    page: &ChunkPage,
    mut chunks: &'a [StoredChunk],
) -> Option<&'a [StoredChunk]> {
    let visible_from = page.visible_from;
    if let Some(known) = records.shards.get_mut(&cursor.shard) {
        known.visible_from = visible_from;
        if cursor.until.is_none() && known.arrival >= visible_from {
            let (first, rest) = chunks.split_first()?;
            chunks = ((first.last(), first.arrival()) == (known.last, known.arrival)).then_some(rest)?;
        }
    }
    if let Some(chunk) = chunks.last() {
        records.shards.insert(cursor.shard, Position { last: chunk.last(), arrival: chunk.arrival(), visible_from });
    }
    Some(chunks)
}
