//! Copies referenced records into the shards of a restore, because their owner keeps running and will delete them.

use super::objects::{Remains, TierReader, merge, missing, name_of, previous};
use crate::call::Call;
use crate::error::{BackupError, unreadable};
use crate::import::Skipped;
use crate::job::Job;
use crate::node::{Node, SHARDS_AT_ONCE};
use anabranch_cluster::TierSpan;
use anabranch_shard::{StoredChunk, Target, counter_after};
use anabranch_types::{Counter, ShardId, StreamUid, Timestamp};
use futures::future::try_join_all;
use std::collections::BTreeMap;

/// The progress of one shard.
struct ShardCopy<'a> {
    /// In the cluster.
    uid: StreamUid,
    shard: ShardId,
    remains: &'a mut Remains,
    /// The next object.
    number: u64,
    /// The first record that is neither copied nor known to be missing.
    next: Target,
    /// Of the last record that was read.
    arrival: Timestamp,
}

impl Job<'_> {
    /// Adds the records that turn out to be unreadable to each shard's missing ones. Without `skipped`, it stops at the
    /// first of those, so that a later run can still import them.
    pub(super) async fn copy_references(
        &self,
        (node, tier): (&dyn Node, &TierReader<'_>),
        shards: impl Iterator<Item = (StreamUid, ShardId, &mut Remains)>,
        mut skipped: Option<&mut Skipped>,
    ) -> Result<(), BackupError> {
        // Ordered by age, because the owner deletes the oldest objects first.
        let mut queue = BTreeMap::new();
        for (uid, shard, remains) in shards {
            let (newest, _) = node.query::<Option<Counter>>(Call::ImportChunks(uid, shard), &[]).await?;
            // Only a run that reads every object can list all gaps.
            queue.extend(ShardCopy::after(uid, shard, remains, newest.filter(|_| skipped.is_none())).entry());
        }

        while !queue.is_empty() {
            self.progress(|| {
                let left: u64 = queue.values().map(|copy| copy.remains.row.next - copy.number).sum();
                format!("copying records from the tier: {left} objects left")
            });
            let mut some = Vec::from_iter((0..SHARDS_AT_ONCE).filter_map(|_| Some(queue.pop_first()?.1)));
            let reads = some.iter().map(|of| tier.object(of.shard, &of.remains.row, of.number, of.remains.target.from));
            let mut objects = try_join_all(reads).await?;
            for (copy, object) in some.iter_mut().zip(&mut objects) {
                let key = name_of(copy.shard, &copy.remains.row, copy.number).key();
                match skipped.as_deref_mut() {
                    // It has come back, but the shard may already have later records.
                    Some(skipped) if object.is_whole && skipped.segments.contains(&key) => object.spans.clear(),
                    Some(skipped) if !object.is_whole => skipped.add(self, key).await,
                    _ => {}
                }
                copy.pass(&object.spans);
                if skipped.is_none() && !copy.remains.missing.is_empty() {
                    return Ok(());
                }
            }
            try_join_all(some.iter_mut().zip(objects).map(|(copy, object)| copy.send(node, object.parts))).await?;
            queue.extend(some.into_iter().filter_map(ShardCopy::entry));
        }
        Ok(())
    }
}

impl<'a> ShardCopy<'a> {
    /// Starts shortly before the first record that the shard needs after its `newest` one.
    fn after(uid: StreamUid, shard: ShardId, remains: &'a mut Remains, newest: Option<Counter>) -> Self {
        let mut next = remains.target;
        next.from = next.from.max(newest.map_or(Counter::ZERO, Counter::next));
        let start = remains.spans.iter().rfind(|span| previous(span).is_none_or(|last| !next.is_reached_by(last)));
        let number = start.map_or(0, |span| span.number).max(remains.row.first);
        let arrival = remains.row.earliest_arrival(next.from.max(counter_after(remains.row.hidden)));
        ShardCopy { uid, shard, remains, number, next, arrival }
    }

    /// `None` once it is finished.
    fn entry(self) -> Option<((Timestamp, StreamUid, ShardId), Self)> {
        (self.number < self.remains.row.next).then_some(((self.arrival, self.uid, self.shard), self))
    }

    /// Moves past an object of which `spans` were read.
    fn pass(&mut self, spans: &[TierSpan]) {
        self.number += 1;
        let end = self.remains.row.uploaded.filter(|_| self.number == self.remains.row.next);
        self.remains.missing.extend(missing(spans, self.next, end));
        merge(&mut self.remains.missing);
        self.next.from = spans.iter().map(|span| span.last.next()).fold(self.next.from, Counter::max);
    }

    async fn send(&mut self, node: &dyn Node, parts: Vec<Vec<StoredChunk>>) -> Result<(), BackupError> {
        let Target { from, at } = self.remains.target;
        for chunks in parts {
            let mut list = Vec::new();
            for chunk in chunks.into_iter().filter(|chunk| chunk.arrival() >= at) {
                self.arrival = chunk.arrival();
                chunk.starting_at(from).map_err(unreadable)?.iter().for_each(|kept| kept.write(&mut list));
            }
            node.run(Call::ImportChunks(self.uid, self.shard), &list).await?;
        }
        Ok(())
    }
}
