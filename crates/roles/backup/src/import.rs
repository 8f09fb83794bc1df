//! Sends the records of one stream from a backup to the cluster.

use crate::budget::{Budget, SHARES};
use crate::call::Call;
use crate::error::{BackupError, Fault, survivable};
use crate::gap::{Gap, Spans, holes, spans};
use crate::job::Job;
use crate::manifest::{Records, Segment};
use crate::node::{Node, SHARDS_AT_ONCE};
use crate::segment::{Page, pages};
use anabranch_catalog::StreamMap;
use anabranch_cluster::pack;
use anabranch_shard::StoredChunk;
use anabranch_types::{Counter, ShardId, StreamUid, Timestamp};
use bytes::Bytes;
use futures::channel::mpsc;
use futures::future::try_join;
use futures::{FutureExt, StreamExt, TryStreamExt};
use std::collections::{BTreeMap, BTreeSet};
use tokio::sync::Mutex;

/// The memory for downloaded segments, counted in full ones. A continuous backup merges segments into larger ones, of
/// which two still fit.
const HELD_SEGMENTS: u64 = 6;
/// The bytes of records in flight to the cluster, which may be serving other streams.
const SENT_BYTES: u64 = 12 << 20;

/// The state that the imports of all streams share.
pub(crate) struct Imports<'s> {
    /// For segments that are being downloaded, or are not yet imported.
    held: Budget,
    /// For calls in flight to the cluster.
    sent: Budget,
    /// `None` unless gaps are allowed.
    skipped: Option<Mutex<&'s mut Skipped>>,
}

impl<'s> Imports<'s> {
    pub fn new(job: &Job<'_>, skipped: Option<&'s mut Skipped>) -> Self {
        let held = Budget::new(HELD_SEGMENTS * job.segment_bytes);
        Imports { held, sent: Budget::new(SENT_BYTES), skipped: skipped.map(Mutex::new) }
    }
}

pub(crate) struct Import<'a, 's> {
    pub job: &'a Job<'a>,
    pub node: &'a dyn Node,
    /// As it is in the backup.
    pub stream: &'a StreamMap,
    /// Its uid in the cluster.
    pub uid: StreamUid,
    pub records: &'a Records,
    /// Records that arrived earlier are past the stream's retention period.
    pub horizon: Timestamp,
    pub shared: &'a Imports<'s>,
}

/// The segments and the objects of the tier that the runs of one restore have skipped. A shard accepts records only in
/// order, so a later run cannot add them even if they are repaired, and must report them too.
pub(crate) struct Skipped {
    /// The object that holds `segments`.
    pub name: String,
    pub segments: BTreeSet<String>,
}

impl Skipped {
    pub async fn add(&mut self, job: &Job<'_>, object: String) {
        self.segments.insert(object);
        if let Err(error) = job.repository.write(self.name.clone(), pack(&self.segments, &[])).await {
            job.warn(format!("if this run is interrupted, the next may not report that gap: {error}"));
        }
    }
}

#[derive(Default)]
pub(crate) struct Imported {
    /// The records that expire as soon as they are restored.
    pub expiring: u64,
    pub gaps: Vec<Gap>,
}

impl Import<'_, '_> {
    /// Imports the segments in order, and passes the size of each to `progress`.
    pub async fn run(self, progress: impl Fn(u64)) -> Result<Imported, BackupError> {
        // Only a run that reads every segment can list all gaps.
        let start = if self.shared.skipped.is_some() { 0 } else { self.imported_segments().await? };
        let (done, left) = self.records.segments.split_at(start);
        progress(done.iter().map(|segment| segment.object.bytes).sum());
        let expired = done.iter().filter(|segment| segment.last_arrival < self.horizon);
        let mut imported = Imported { expiring: expired.map(|segment| segment.records).sum(), gaps: Vec::new() };

        // Download ahead, as far as the memory budget allows. The channel never fills, because that would also stall
        // the downloads in progress. Memory is reserved in order, so later segments never hold what the next one needs.
        let (sender, mut fetched) = mpsc::channel(left.len());
        let reserved = futures::stream::iter(left)
            .then(|segment| self.shared.held.take(segment.object.plain_bytes()).map(move |memory| (segment, memory)));
        let reads = reserved.map(|(segment, memory)| self.read(segment).map(move |read| Ok((segment, read, memory))));
        let fetch = reads.buffered(SHARES).forward(sender).map(Ok::<_, BackupError>);
        let mut results = Vec::new();
        let import = async {
            while let Some((segment, read, _memory)) = fetched.next().await {
                results.push(self.import(segment, read?, &mut imported).await?);
                progress(segment.object.bytes);
            }
            Ok(())
        };
        try_join(fetch, import).await?.0.expect("the receiver outlives the reads");

        let spans: Vec<_> = results.iter().map(|result| result.as_ref().ok()).collect();
        for (place, (Segment { object, records, .. }, result)) in left.iter().zip(&results).enumerate() {
            let Err(fault) = result else { continue };
            let holes = holes(self.records, &spans, place);
            imported.gaps.push(Gap {
                stream: self.stream.stream.name.to_string(),
                object: object.name.clone(),
                fault: fault.to_string(),
                records: *records,
                shards: holes.map(|holes| holes.iter().filter_map(|hole| hole.describe(self.stream)).collect()),
            });
        }
        Ok(imported)
    }

    async fn read(&self, segment: &Segment) -> Result<Result<Bytes, Fault>, BackupError> {
        if let Some(skipped) = &self.shared.skipped
            && skipped.lock().await.segments.contains(&segment.object.name)
        {
            return Ok(Err(Fault::Corrupt("an earlier run of this restore has skipped it".to_owned())));
        }
        survivable(self.job.repository.read(&segment.object).await)
    }

    /// The inner error is the fault of a segment that was skipped.
    async fn import(
        &self,
        segment: &Segment,
        read: Result<Bytes, Fault>,
        imported: &mut Imported,
    ) -> Result<Result<Spans, Fault>, BackupError> {
        let object = self.job.repository.path_of(&segment.object.name);
        match read {
            Ok(body) => {
                let pages = pages(body)?;
                let spans = if self.shared.skipped.is_some() { spans(&pages) } else { Spans::new() };
                imported.expiring += self.send(pages).await?;
                Ok(Ok(spans))
            }
            Err(fault) if let Some(skipped) = &self.shared.skipped => {
                self.job.warn(format!("skipping {} records: {object} {fault}", segment.records));
                skipped.lock().await.add(self.job, segment.object.name.clone()).await;
                Ok(Err(fault))
            }
            Err(fault) => Err(crate::restore::with_remedy(BackupError::Object { object, fault })),
        }
    }

    /// Returns how many of the records expire at once. Leaves out those that had expired at the backup, which a longer
    /// retention period would otherwise bring back (I11).
    async fn send(&self, pages: Vec<Page>) -> Result<u64, BackupError> {
        let mut lists: BTreeMap<ShardId, Vec<Vec<u8>>> = BTreeMap::new();
        let mut expiring = 0;
        for (shard, chunks) in pages {
            let Some(position) = self.records.shards.get(&shard) else { continue };
            let mut list = Vec::new();
            let kept_from = self.stream.stream.kept_from(shard);
            let referenced_to = self.records.referenced_to(shard);
            let is_needed =
                |chunk: &StoredChunk| chunk.arrival() >= position.visible_from && chunk.last() >= referenced_to;
            for chunk in chunks.into_iter().filter(is_needed) {
                // The segment may be from before a trim, because backups share their objects.
                let Some(chunk) = chunk.starting_at(kept_from).map_err(crate::error::unreadable)? else { continue };
                chunk.write(&mut list);
                expiring += if chunk.arrival() < self.horizon { chunk.record_count() } else { 0 };
            }
            lists.entry(shard).or_default().push(list);
        }

        // Shards are imported concurrently, and the lists of each in order.
        let shards = futures::stream::iter(lists).map(Ok::<_, BackupError>);
        let imports = shards.try_for_each_concurrent(SHARDS_AT_ONCE, |(shard, lists)| async move {
            for list in lists {
                let _in_flight = self.shared.sent.take(list.len() as u64).await;
                self.node.run(Call::ImportChunks(self.uid, shard), &list).await?;
            }
            Ok(())
        });
        imports.await.map(|()| expiring)
    }

    /// How many of the segments an earlier run has certainly imported. They are imported in order, so a segment whose
    /// first chunk is in the cluster proves all earlier ones. An import without chunks returns a shard's newest
    /// counter.
    async fn imported_segments(&self) -> Result<usize, BackupError> {
        let mut newest: BTreeMap<ShardId, Option<Counter>> = BTreeMap::new();
        for (place, segment) in self.records.segments.iter().enumerate().skip(1).rev() {
            let (shard, first) = segment.first;
            if self.records.shards.contains_key(&shard) && !newest.contains_key(&shard) {
                let call = Call::ImportChunks(self.uid, shard);
                newest.insert(shard, self.node.query::<Option<Counter>>(call, &[]).await?.0);
            }
            // A chunk that the tier has too proves nothing, because those are imported before any segment.
            if first >= self.records.referenced_to(shard) && newest.get(&shard).copied().flatten() >= Some(first) {
                return Ok(place);
            }
        }
        Ok(0)
    }
}
