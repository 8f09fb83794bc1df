//! Sends the records of one stream from a backup to the cluster.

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
use futures::{StreamExt, TryStreamExt};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) struct Import<'a> {
    pub job: &'a Job<'a>,
    pub node: &'a dyn Node,
    /// As it is in the backup.
    pub stream: &'a StreamMap,
    /// Its uid in the cluster.
    pub uid: StreamUid,
    pub records: &'a Records,
    /// Records that arrived earlier are past the stream's retention period.
    pub horizon: Timestamp,
    /// `None` unless gaps are allowed.
    pub skipped: Option<&'a mut Skipped>,
}

/// The segments and the objects of the tier that the runs of one restore have skipped. The cluster accepts none of them
/// afterwards, so a later run must report them too.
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

impl Import<'_> {
    /// Imports the segments in order, and passes the size of each to `progress`.
    pub async fn run(mut self, mut progress: impl FnMut(u64)) -> Result<Imported, BackupError> {
        // Only a run that reads every segment can list all gaps.
        let start = if self.skipped.is_some() { 0 } else { self.imported_segments().await? };
        let (done, left) = self.records.segments.split_at(start);
        progress(done.iter().map(|segment| segment.object.bytes).sum());
        let expired = done.iter().filter(|segment| segment.last_arrival < self.horizon);
        let mut imported = Imported { expiring: expired.map(|segment| segment.records).sum(), gaps: Vec::new() };
        let mut results = Vec::new();
        for segment in left {
            let object = self.job.repository.path_of(&segment.object.name);
            let read = match &self.skipped {
                Some(skipped) if skipped.segments.contains(&segment.object.name) => {
                    Err(Fault::Corrupt("an earlier run of this restore has skipped it".to_owned()))
                }
                _ => survivable(self.job.repository.read(&segment.object).await)?,
            };
            results.push(match read {
                Ok(body) => {
                    let pages = pages(body)?;
                    let spans = if self.skipped.is_some() { spans(&pages) } else { Spans::new() };
                    imported.expiring += self.send(pages).await?;
                    Ok(spans)
                }
                Err(fault) if let Some(skipped) = &mut self.skipped => {
                    self.job.warn(format!("skipping {} records: {object} {fault}", segment.records));
                    skipped.add(self.job, segment.object.name.clone()).await;
                    Err(fault)
                }
                Err(fault) => return Err(crate::restore::with_remedy(BackupError::Object { object, fault })),
            });
            progress(segment.object.bytes);
        }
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

    /// Returns how many of the records expire at once. Leaves out those that had expired at the backup, which a longer
    /// retention period would otherwise bring back (I11).
    async fn send(&self, pages: Vec<Page>) -> Result<u64, BackupError> {
        let (mut lists, mut expiring) = (BTreeMap::<ShardId, Vec<Vec<u8>>>::new(), 0);
        for (shard, chunks) in pages {
            let Some(position) = self.records.shards.get(&shard) else { continue };
            let mut list = Vec::new();
            let kept_from = self.stream.stream.kept_from(shard);
            let referenced_to = self.records.referenced_to(shard);
            let is_needed =
                |chunk: &StoredChunk| chunk.arrival() >= position.visible_from && chunk.last() >= referenced_to;
            for chunk in chunks.into_iter().filter(is_needed) {
                // A backup shares objects with those from before a trim.
                let Some(chunk) = chunk.starting_at(kept_from).map_err(crate::error::unreadable)? else { continue };
                chunk.write(&mut list);
                expiring += if chunk.arrival() < self.horizon { chunk.record_count() } else { 0 };
            }
            lists.entry(shard).or_default().push(list);
        }
        let shards = futures::stream::iter(lists).map(Ok::<_, BackupError>);
        let imports = shards.try_for_each_concurrent(SHARDS_AT_ONCE, |(shard, lists)| async move {
            for list in lists {
                self.node.run(Call::ImportChunks(self.uid, shard), &list).await?;
            }
            Ok(())
        });
        imports.await.map(|()| expiring)
    }

    /// How many of the segments an earlier run has certainly imported.
    async fn imported_segments(&self) -> Result<usize, BackupError> {
        let mut newest: BTreeMap<ShardId, Option<Counter>> = BTreeMap::new();
        for (place, segment) in self.records.segments.iter().enumerate().skip(1).rev() {
            let (shard, first) = segment.first;
            if self.records.shards.contains_key(&shard) && !newest.contains_key(&shard) {
                let call = Call::ImportChunks(self.uid, shard);
                newest.insert(shard, self.node.query::<Option<Counter>>(call, &[]).await?.0);
            }
            // A shard has the records in the tier from the start.
            if first >= self.records.referenced_to(shard) && newest.get(&shard).copied().flatten() >= Some(first) {
                return Ok(place);
            }
        }
        Ok(0)
    }
}
