//! Copies the records that a location lacks from the cluster into segments.

use crate::bounds::{Bounds, ExportBounds};
use crate::call::Call;
use crate::continuous::Merges;
use crate::create::Start;
use crate::divergence::DIFFERS;
use crate::error::{BackupError, failed, unreadable};
use crate::job::{Job, mebibytes};
use crate::manifest::{ObjectRef, Position, Records, Segment, Streams, Unread, stream_of};
use crate::node::{Node, SHARDS_AT_ONCE, STREAMS_AT_ONCE};
use crate::outage::available;
use crate::queues::QueueProgress;
use crate::repository::{OBJECTS, UNFINISHED};
use crate::segment::OpenSegment;
use anabranch_catalog::{Image, StreamMap, Tiering};
use anabranch_cluster::{ChunkPage, ReadablePage};
use anabranch_shard::StoredChunk;
use anabranch_types::{Counter, RecordMark, ShardId, StreamUid, Timestamp};
use bytes::Bytes;
use futures::future::try_join_all;
use futures::{StreamExt, TryStreamExt};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use tokio::sync::{Semaphore, SemaphorePermit};

/// Progress is saved after the size of so many segments, so that an interrupted backup does not upload them again.
const SAVE_AFTER_SEGMENTS: u64 = 8;
/// How many streams may read pages or hold a large segment at once. This bounds the memory, and the load on the cluster.
const READERS_MAX: usize = 4;
/// A segment is large from this fraction of the full size on.
const LARGE_SEGMENT_DIVISOR: u64 = 16;

/// The objects of one backup, or of one of its streams.
#[derive(Clone)]
pub(crate) struct Upload<'a> {
    pub job: &'a Job<'a>,
    pub node: &'a dyn Node,
    pub start: &'a Start,
    pub streams: Streams,
    /// Whether it leaves out the records that the tier has.
    pub refers_to_tier: bool,
    pub is_salvage: bool,
    /// Whether it compresses its segments.
    pub compresses: bool,
    pub queues: QueueProgress,
    /// The keys that `queues` lacks because their groups have no majority.
    pub unread_queues: Vec<(u128, ShardId)>,
    /// `Some` in a continuous backup.
    pub merges: Option<&'a Merges>,
    pub bounds: BTreeMap<StreamUid, ExportBounds>,
    /// A merge starts from fewer records than the location has, so its progress is not saved.
    is_merging: bool,
    pub shared: Rc<Shared>,
}

/// The state that the uploads of all streams share.
pub(crate) struct Shared {
    /// Whether a stream did not continue the base.
    pub has_diverged: Cell<bool>,
    readers: Semaphore,
    /// Unlike [`Upload::streams`], it has only positions whose segments are stored.
    stored: RefCell<Streams>,
    pub objects: RefCell<Vec<ObjectRef>>,
    pub records: Cell<u64>,
    pub bytes: Cell<u64>,
    /// The value of `bytes` when progress was last saved.
    pub saved_at: Cell<u64>,
}

impl Shared {
    pub async fn reader(&self) -> SemaphorePermit<'_> {
        self.readers.acquire().await.expect("the semaphore is never closed")
    }
}

/// A shard that has more to export.
#[derive(Clone, Copy)]
struct Cursor {
    shard: ShardId,
    from: Counter,
    /// The shard's tip at its first page. Later records are left to the next backup.
    until: Option<Counter>,
    /// Whether the cluster is known to have had the last chunk of the last backup.
    is_continued: bool,
}

impl<'a> Upload<'a> {
    /// `streams` are the records that the location has.
    pub fn new(job: &'a Job<'a>, node: &'a dyn Node, start: &'a Start, streams: Streams) -> Self {
        let shared = Rc::new(Shared {
            has_diverged: Cell::new(false),
            readers: Semaphore::new(READERS_MAX),
            stored: RefCell::new(streams.clone()),
            objects: RefCell::default(),
            records: Cell::new(0),
            bytes: Cell::new(0),
            saved_at: Cell::new(0),
        });
        Upload {
            job,
            node,
            start,
            streams,
            refers_to_tier: false,
            is_salvage: false,
            compresses: false,
            queues: QueueProgress::default(),
            unread_queues: Vec::new(),
            merges: None,
            bounds: BTreeMap::new(),
            is_merging: false,
            shared,
        }
    }

    /// The upload of one stream, which takes its records out of `base`.
    pub fn part(&self, uid: StreamUid, base: &mut Streams) -> Self {
        Upload { streams: base.remove_entry(&uid).into_iter().collect(), ..self.clone() }
    }

    /// Uploads the new records of the cluster's streams concurrently. Returns their encoded images.
    pub async fn all_streams(&mut self) -> Result<BTreeMap<StreamUid, Vec<u8>>, BackupError> {
        let mut base = std::mem::take(&mut self.streams);
        let empty = self.clone();
        let parts = self.start.cluster.streams.iter().enumerate().map(|(nth, &uid)| {
            let mut part = empty.part(uid, &mut base);
            async move { part.stream(uid, nth).await.map(|image| (uid, image, part)) }
        });
        let mut parts = futures::stream::iter(parts).buffer_unordered(STREAMS_AT_ONCE);

        let mut images = BTreeMap::new();
        while let Some((uid, image, part)) = parts.try_next().await? {
            let Some(image) = image else { continue };
            images.insert(uid, image.encode());
            self.streams.extend(part.streams);
            self.queues.extend(part.queues);
            self.unread_queues.extend(part.unread_queues);
            self.bounds.extend(part.bounds);
        }
        Ok(images)
    }

    pub async fn object(&mut self, body: Bytes, compresses: bool) -> Result<ObjectRef, BackupError> {
        let name = format!("{OBJECTS}/{}/{:032x}", self.start.id, self.job.env.random.u128());
        let repository = self.job.repository;
        let written =
            if compresses { repository.write_compressed(name, body).await } else { repository.write(name, body).await };
        let object = written.map_err(|error| {
            BackupError::Failed(format!("{error}; if the location is full, `anabranch backup prune` frees space"))
        })?;
        self.shared.bytes.update(|bytes| bytes + object.bytes);
        self.shared.objects.borrow_mut().push(object.clone());
        Ok(object)
    }

    async fn image(&self, uid: StreamUid) -> Result<Option<Image>, BackupError> {
        let (is_served, image) = self.node.query::<bool>(Call::ExportStream(uid), &[]).await?;
        is_served.then(|| Image::decode(&image)).transpose().map_err(unreadable)
    }

    /// Uploads the new records of the cluster's `nth` stream. Returns its image, or `None` if it was deleted.
    async fn stream(&mut self, uid: StreamUid, nth: usize) -> Result<Option<Image>, BackupError> {
        let Some(image) = self.image(uid).await? else { return Ok(None) };
        let map = image.load().map_err(unreadable)?;
        let stream = map.stream(uid).ok_or_else(|| unreadable("an image lacks its stream"))?;
        let label = format!("stream {} of {} ({})", nth + 1, self.start.cluster.streams.len(), stream.stream.name);
        let is_continued = self.continue_or_start_over(stream, &label).await?;

        let shared = Rc::clone(&self.shared);
        let reader = shared.reader().await;
        self.export_queues(stream).await?;
        let repaired = self.repair(stream, &label).await?;
        if repaired.is_none() {
            (self.job.report)(&format!("{label} has many corrupt objects; uploading it again"));
            self.streams.insert(uid, Records::none_of(stream));
        }
        let is_repaired = self.fill_gaps(stream).await? || repaired != Some(false);
        drop(reader);

        if let Some(merges) = self.merges {
            merges.begin(uid, self.streams.entry(uid).or_default(), is_repaired || !is_continued);
        }
        self.extend_or_replace(stream, &label).await?;
        let segment_bytes = self.job.segment_bytes;
        let earlier =
            self.merges.and_then(|merges| merges.due(&self.start.id, uid, &self.streams[&uid], segment_bytes));
        if let Some((mut earlier, is_final)) = earlier {
            self.is_merging = true;
            earlier.keep_only_from(&self.streams[&uid]);
            let unmerged = self.streams.insert(uid, earlier).unwrap_or_default();
            self.extend_or_replace(stream, &label).await?;
            // The small segments may have the only intact copy of some records.
            let has_failed = self.streams[&uid].unread != unmerged.unread;
            if has_failed {
                self.streams.insert(uid, unmerged);
            }
            if let Some(merges) = self.merges.filter(|_| is_final || has_failed) {
                merges.settle(uid, &self.streams[&uid]);
            }
        }

        let Some(later) = self.image(uid).await? else { return Ok(None) };
        let after = Bounds::of(&stream_of(uid, &later.encode())?.stream);
        self.bounds.insert(uid, ExportBounds { before: Bounds::of(&stream.stream), after });
        // The newest records may be encrypted with a data key that was created after the image.
        Ok(Some(image.with_keys_of(later)))
    }

    async fn extend_or_replace(&mut self, stream: &StreamMap, label: &str) -> Result<(), BackupError> {
        let uid = stream.stream.uid;
        if !self.extend(stream, |_| true, label).await? {
            self.start_over(stream, label, DIFFERS).await?;
            if !self.extend(stream, |_| true, label).await? {
                return failed(format!("{label} was rolled back while it was read: run the command again"));
            }
            self.merges.iter().for_each(|merges| merges.settle(uid, &self.streams[&uid]));
        }
        Ok(())
    }

    /// The rest of a shard is a gap while its group has no majority.
    pub async fn export(
        &self,
        uid: StreamUid,
        shard: ShardId,
        from: Counter,
    ) -> Result<(ReadablePage, Vec<StoredChunk>), BackupError> {
        let Some((read, list)) = available(self.node.query(Call::ExportReadable(uid, shard, from), &[]).await)? else {
            let page = ChunkPage { next: Counter::END, tip: Counter::END, visible_from: Timestamp::EPOCH };
            return Ok((ReadablePage { page, is_gap: true }, Vec::new()));
        };
        Ok((read, StoredChunk::read_list(&list).map_err(unreadable)?))
    }

    /// Where the export of each shard starts. That is after the last known chunk if the tier ends with it. Each backup would
    /// otherwise download a page of every idle shard, and would fail during an outage of the tier.
    async fn cursors(&mut self, stream: &StreamMap, shards: &[ShardId]) -> Result<Vec<Cursor>, BackupError> {
        let uid = stream.stream.uid;
        let asked = shards.iter().filter(|_| stream.stream.tiering != Tiering::Never);
        let mut references = try_join_all(asked.map(|shard| self.reference(uid, *shard))).await?.into_iter();
        let records = self.streams.entry(uid).or_default();
        let cursors = shards.iter().map(|&shard| {
            let mut passed = None;
            if let Some((reference, visible_from)) = references.next().flatten() {
                passed = if self.refers_to_tier { reference.row.uploaded } else { reference.row.released };
                if self.refers_to_tier {
                    records.refer(shard, reference, visible_from);
                }
            }
            let known =
                records.shards.get(&shard).map(|known| RecordMark { counter: known.last, arrival: known.arrival });
            let is_continued = known.is_some() && known == passed;
            let from =
                known.map_or(Counter::ZERO, |last| if is_continued { last.counter.next() } else { last.counter });
            Cursor { shard, from, until: None, is_continued }
        });
        Ok(cursors.collect())
    }

    /// A continuous backup doubles the size, so that a stream has at most one object per usual segment.
    pub fn is_full(&self, segment: &OpenSegment) -> bool {
        segment.body.len() as u64 >= self.job.segment_bytes << u8::from(self.merges.is_some())
    }

    /// Uploads the records that follow those of the last backup, in the shards that `is_wanted` selects. Returns false
    /// if the cluster does not have the last record of that backup, or if expired records are visible again, as
    /// after its data directory was replaced by an older copy.
    pub async fn extend(
        &mut self,
        stream: &StreamMap,
        is_wanted: impl Fn(ShardId) -> bool,
        label: &str,
    ) -> Result<bool, BackupError> {
        let uid = stream.stream.uid;
        let Records { shards: known, unread, .. } = self.streams.entry(uid).or_default();
        known.retain(|shard, _| stream.shard(*shard).is_some());
        let is_kept = |gap: &Unread| gap.is_interior(known) || !is_wanted(gap.shard.shard);
        unread.retain(|gap| stream.shard(gap.shard.shard).is_some() && is_kept(gap));
        let wanted: Vec<ShardId> =
            stream.shards().iter().map(|shard| shard.id).filter(|shard| is_wanted(*shard)).collect();
        let mut pending = VecDeque::new();
        for some in wanted.chunks(SHARDS_AT_ONCE) {
            pending.extend(self.cursors(stream, some).await?);
        }

        let shared = Rc::clone(&self.shared);
        let mut reader = None;
        let mut segment = OpenSegment::default();
        while !pending.is_empty() {
            if reader.is_none() {
                reader = Some(shared.reader().await);
            }
            let left = pending.len();
            self.job.progress(|| format!("{label}: {left} shards left, {} uploaded", mebibytes(shared.bytes.get())));
            let cursors: Vec<Cursor> = pending.drain(..left.min(SHARDS_AT_ONCE)).collect();
            let pages = try_join_all(cursors.iter().map(|cursor| self.export(uid, cursor.shard, cursor.from))).await?;
            for (cursor, (ReadablePage { page, is_gap }, chunks)) in cursors.into_iter().zip(pages) {
                if !is_gap && !self.follow_horizon(uid, cursor.shard, page.visible_from).await? {
                    return Ok(false);
                }
                let records = self.streams.entry(uid).or_default();
                if is_gap {
                    let from = records.shards.get(&cursor.shard).map_or(Counter::ZERO, |known| known.last.next());
                    Unread::note(&mut records.unread, stream, cursor.shard, from..page.next);
                } else {
                    let kept_from = stream.stream.kept_from(cursor.shard);
                    let Some(new) = advance(records, cursor, &page, &chunks, kept_from) else { return Ok(false) };
                    segment.add(cursor.shard, new);
                }
                let until = cursor.until.unwrap_or(page.tip);
                if page.next < until {
                    pending.push_front(Cursor { from: page.next, until: Some(until), ..cursor });
                }
            }
            if self.is_full(&segment) || pending.is_empty() {
                let is_large = segment.body.len() as u64 >= self.job.segment_bytes / LARGE_SEGMENT_DIVISOR;
                let _held_until_stored = reader.take().filter(|_| is_large);
                let stored = self.store(std::mem::take(&mut segment)).await?;
                self.streams.entry(uid).or_default().segments.extend(stored);
                // Only now do the positions in `streams` match its segments.
                if !self.is_merging {
                    self.save_progress(uid).await?;
                }
            }
        }
        let records = self.streams.entry(uid).or_default();
        records.unread.sort_by_key(|gap| (gap.shard.shard, gap.from));
        records.forget_expired();
        Ok(true)
    }

    /// Returns `None` for an empty segment.
    pub async fn store(&mut self, segment: OpenSegment) -> Result<Option<Segment>, BackupError> {
        let OpenSegment { body, records, first, last_arrival } = segment;
        let Some(first) = first else { return Ok(None) };
        let object = self.object(body.into(), self.compresses).await?;
        self.shared.records.update(|sum| sum + records);
        Ok(Some(Segment { object, records, first, last_arrival }))
    }

    async fn save_progress(&self, uid: StreamUid) -> Result<(), BackupError> {
        let Shared { stored, bytes, saved_at, .. } = &*self.shared;
        stored.borrow_mut().insert(uid, self.streams[&uid].clone());
        if bytes.get() - saved_at.get() >= SAVE_AFTER_SEGMENTS * self.job.segment_bytes {
            saved_at.set(bytes.get());
            let streams = stored.borrow().clone();
            let progress = (self.start.cluster.id, &streams);
            self.job.repository.write_with_gaps(UNFINISHED.to_owned(), &progress, &streams, &[]).await?;
        }
        Ok(())
    }
}

/// Moves the shard's position past a page, and returns the page's new chunks.
///
/// A shard's first page starts with the last chunk of the last backup. Returns `None` if that chunk is missing, although
/// it has neither expired nor been trimmed.
fn advance<'a>(
    records: &mut Records,
    cursor: Cursor,
    page: &ChunkPage,
    mut chunks: &'a [StoredChunk],
    kept_from: Counter,
) -> Option<&'a [StoredChunk]> {
    let mut visible_from = page.visible_from;
    if let Some(known) = records.shards.get_mut(&cursor.shard) {
        // A replica that lags has expired less.
        visible_from = visible_from.max(known.visible_from);
        known.visible_from = visible_from;
        if known.last < kept_from {
            // The group may not have applied the trim yet.
            chunks = &chunks[chunks.partition_point(|chunk| chunk.last() < kept_from)..];
        } else if cursor.until.is_none() && !cursor.is_continued && known.arrival >= page.visible_from {
            let (first, rest) = chunks.split_first()?;
            chunks = ((first.last(), first.arrival()) == (known.last, known.arrival)).then_some(rest)?;
        }
    }

    if let Some(chunk) = chunks.last() {
        records.shards.insert(cursor.shard, Position { last: chunk.last(), arrival: chunk.arrival(), visible_from });
    }
    Some(chunks)
}
