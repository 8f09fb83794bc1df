//! Creates a backup: the tables and checkpoints first, then each stream's catalog rows, then its records. In this order
//! no checkpoint is ahead of the shards or the records.

use crate::call::{Call, ClusterInfo};
use crate::error::{BackupError, unreadable};
use crate::job::{Job, SHARDS_AT_ONCE, mebibytes};
use crate::manifest::{Manifest, ObjectRef, Position, Records, Segment, State, Summary, id_at};
use crate::repository::{OBJECTS, UNFINISHED};
use anabranch_catalog::{Image, StreamMap};
use anabranch_cluster::{ChunkPage, pack};
use anabranch_shard::StoredChunk;
use anabranch_types::{Counter, ShardId, StreamUid, Timestamp};
use bytes::Bytes;
use futures::future::try_join_all;
use serde::Serialize;
use std::collections::{BTreeMap, VecDeque};
use std::num::NonZeroUsize;
use std::time::Duration;

/// A segment is stored once it has this size. Tests use a small one.
const SEGMENT_BYTES: usize = if cfg!(test) { 1 << 10 } else { 16 << 20 };
/// Progress is saved after this much was uploaded, so that an interrupted backup does not upload it again.
const SAVE_AFTER_BYTES: u64 = 8 * SEGMENT_BYTES as u64;

/// The records of all streams.
type Streams = BTreeMap<StreamUid, Records>;

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Created {
    #[serde(flatten)]
    pub backup: Summary,
    /// The records that this run uploaded.
    pub uploaded_records: u64,
    /// The size of the objects that this run uploaded.
    pub uploaded_bytes: u64,
    /// The ids of the older backups that this run deleted.
    pub deleted: Vec<String>,
}

impl Job<'_> {
    /// Creates a backup. With `keep`, it then deletes all but that many backups.
    ///
    /// # Errors
    /// [`BackupError`]. The next run continues with most of what this one uploaded.
    pub async fn create(&self, keep: Option<NonZeroUsize>) -> Result<Created, BackupError> {
        let now = self.env.clock.wall();
        let ids = self.repository.ids().await?;
        (self.report)("reading tables and checkpoints");
        let coordination = self.coordination().await?;
        let (cluster, accounts) = self.call::<ClusterInfo>(Call::Describe, &[]).await?;
        let (newest, streams) = self.base(&cluster, &ids).await?;
        if cluster.generation > 0 {
            // A restore with `--generation` has not recorded it, and the restore of an older backup must stay above it.
            self.repository.record_generation(cluster.generation).await?;
        }
        // Ids stay in order even if this clock is behind.
        let created = now.max(newest.plus(Duration::from_millis(1)));
        let id = id_at(created);
        let mut upload = Upload { job: self, id: &id, cluster: cluster.id, streams, records: 0, bytes: 0, saved_at: 0 };
        let mut images = BTreeMap::new();
        for (nth, uid) in cluster.streams.iter().enumerate() {
            if let Some(image) = upload.stream(*uid, (nth + 1, cluster.streams.len())).await? {
                images.insert(*uid, image.encode());
            }
        }
        upload.streams.retain(|uid, _| images.contains_key(uid));
        let (tables, consumer_groups) = (coordination.tables, coordination.groups);
        let state = State { accounts: accounts.to_vec(), streams: images, coordination };
        let state = upload.object(pack(&state, &[])).await?;
        let Upload { streams, records: uploaded_records, bytes: uploaded_bytes, .. } = upload;
        let ClusterInfo { id: cluster, account, generation, .. } = cluster;
        let manifest = Manifest { id, created, cluster, account, generation, tables, consumer_groups, state, streams };
        // Another run may have deleted objects meanwhile.
        self.repository.check_objects(&manifest).await?;
        self.repository.write_manifest(&manifest).await?;
        (self.report)(&format!("backup {} is complete", manifest.id));
        self.repository.delete(UNFINISHED).await?;
        let deleted = match keep {
            Some(keep) => self.prune(keep, &manifest.id).await?,
            None => Vec::new(),
        };
        Ok(Created { backup: manifest.summary(), uploaded_records, uploaded_bytes, deleted })
    }

    /// The time of the newest backup, and the records of this cluster that the repository already has.
    async fn base(&self, cluster: &ClusterInfo, ids: &[String]) -> Result<(Timestamp, Streams), BackupError> {
        let (mut newest, mut own) = (None::<Timestamp>, None::<Streams>);
        for id in ids.iter().rev() {
            match self.repository.manifest(id).await {
                Ok(manifest) => {
                    newest = newest.max(Some(manifest.created));
                    if manifest.cluster == cluster.id {
                        own = Some(manifest.streams);
                        break;
                    }
                }
                Err(error @ BackupError::Object { .. }) => (self.report)(&format!("WARNING: {error}")),
                Err(error) => return Err(error),
            }
        }
        // Otherwise a scheduled backup of a new, empty cluster would replace the backups that it is waiting for.
        if newest.is_some() && own.is_none() && !cluster.restored_from.as_ref().is_some_and(|id| ids.contains(id)) {
            let location = &self.repository.location;
            let reason = format!("{location} holds the backups of another cluster");
            return Err(BackupError::Failed(format!("{reason}: restore one of them first, or use another location")));
        }
        let unfinished = match self.repository.read_value::<(u128, Streams)>(UNFINISHED).await {
            Ok((of, streams)) => (of == cluster.id).then_some(streams),
            Err(BackupError::Object { .. }) => None,
            Err(error) => return Err(error),
        };
        let (mut streams, sizes) = (unfinished.or(own).unwrap_or_default(), self.repository.sizes(OBJECTS).await?);
        streams.retain(|_, records| {
            let mut objects = records.segments.iter().map(|segment| &segment.object);
            let Some(lost) = objects.find(|object| sizes.get(&object.name) != Some(&object.bytes)) else { return true };
            (self.report)(&format!("WARNING: {} is missing or truncated; uploading its stream again", lost.name));
            false
        });
        Ok((newest.unwrap_or_default(), streams))
    }
}

/// The objects of one run.
struct Upload<'a> {
    job: &'a Job<'a>,
    id: &'a str,
    cluster: u128,
    streams: Streams,
    records: u64,
    bytes: u64,
    /// The value of `bytes` when progress was last saved.
    saved_at: u64,
}

/// A shard that has more to export.
#[derive(Clone, Copy)]
struct Cursor {
    shard: ShardId,
    from: Counter,
    /// The shard's tip at its first page. Later records are left to the next backup.
    until: Option<Counter>,
}

/// A segment that is being filled.
#[derive(Default)]
struct OpenSegment {
    body: Vec<u8>,
    records: u64,
    first: Option<(ShardId, Counter)>,
    last_arrival: Timestamp,
}

impl OpenSegment {
    fn add(&mut self, shard: ShardId, chunks: &[StoredChunk]) {
        let (Some(first), Some(last)) = (chunks.first(), chunks.last()) else { return };
        self.first.get_or_insert((shard, first.last()));
        self.last_arrival = self.last_arrival.max(last.arrival());
        self.records += chunks.iter().map(StoredChunk::record_count).sum::<u64>();
        let mut list = Vec::new();
        chunks.iter().for_each(|chunk| chunk.write(&mut list));
        self.body.extend_from_slice(&pack(&(shard, list.len() as u64), &[]));
        self.body.extend_from_slice(&list);
    }
}

impl Upload<'_> {
    async fn object(&mut self, body: Bytes) -> Result<ObjectRef, BackupError> {
        let name = format!("{OBJECTS}/{}/{:032x}", self.id, self.job.env.random.u128());
        let object = self.job.repository.write(name, body).await?;
        self.bytes += object.bytes;
        Ok(object)
    }

    async fn image(&self, uid: StreamUid) -> Result<Option<Image>, BackupError> {
        let (is_served, image) = self.job.call::<bool>(Call::ExportStream(uid), &[]).await?;
        is_served.then(|| Image::decode(&image)).transpose().map_err(unreadable)
    }

    /// Uploads the new records of the stream at `place` of so many. Returns its image, or `None` if it was deleted.
    async fn stream(&mut self, uid: StreamUid, place: (usize, usize)) -> Result<Option<Image>, BackupError> {
        let Some(image) = self.image(uid).await? else { return Ok(None) };
        let map = image.load().map_err(unreadable)?;
        let stream = map.stream(uid).ok_or_else(|| unreadable("an image lacks its stream"))?;
        let label = format!("stream {} of {} ({})", place.0, place.1, stream.stream.name);
        if !self.extend(stream, &label).await? {
            (self.job.report)(&format!("WARNING: {label} differs from the last backup; uploading it again"));
            self.streams.remove(&uid);
            self.extend(stream, &label).await?;
        }
        // The newest records may be encrypted with a data key that was created after the image.
        Ok(self.image(uid).await?.map(|later| image.with_keys_of(later)))
    }

    /// Uploads the records that follow those of the last backup. Returns false if the cluster does not have the last
    /// record of that backup, as after its data directory was replaced by an older copy.
    async fn extend(&mut self, stream: &StreamMap, label: &str) -> Result<bool, BackupError> {
        let (job, uid) = (self.job, stream.stream.uid);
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
            let (left, uploaded) = (pending.len(), self.bytes);
            job.progress(|| format!("{label}: {left} shards left, {} uploaded", mebibytes(uploaded)));
            let cursors: Vec<Cursor> = pending.drain(..left.min(SHARDS_AT_ONCE)).collect();
            let export =
                |cursor: &Cursor| job.call::<ChunkPage>(Call::ExportChunks(uid, cursor.shard, cursor.from), &[]);
            let pages = try_join_all(cursors.iter().map(export)).await?;
            for (cursor, (page, list)) in cursors.into_iter().zip(pages) {
                let chunks = StoredChunk::read_list(&list).map_err(unreadable)?;
                let records = self.streams.entry(uid).or_default();
                let Some(new) = advance(records, cursor, &page, &chunks) else { return Ok(false) };
                segment.add(cursor.shard, new);
                let until = cursor.until.unwrap_or(page.tip);
                if page.next < until {
                    pending.push_front(Cursor { from: page.next, until: Some(until), ..cursor });
                }
            }
            if segment.body.len() >= SEGMENT_BYTES || pending.is_empty() {
                self.store(uid, std::mem::take(&mut segment)).await?;
            }
        }
        self.streams.entry(uid).or_default().forget_expired();
        Ok(true)
    }

    /// Stores a segment. Only afterwards do the positions in `streams` match its segments.
    async fn store(&mut self, uid: StreamUid, segment: OpenSegment) -> Result<(), BackupError> {
        let OpenSegment { body, records, first, last_arrival } = segment;
        let Some(first) = first else { return Ok(()) };
        let object = self.object(body.into()).await?;
        self.records += records;
        self.streams.entry(uid).or_default().segments.push(Segment { object, records, first, last_arrival });
        if self.bytes - self.saved_at >= SAVE_AFTER_BYTES {
            self.saved_at = self.bytes;
            self.job.repository.write(UNFINISHED.to_owned(), pack(&(self.cluster, &self.streams), &[])).await?;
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
