//! Removes the extents that the tier has, once they are past their stream's local retention.
//!
//! Apply depends on these rules, so changing one needs a new command.

use super::counter_after;
use crate::chunk_key::ShardNo;
use crate::effects::Effects;
use crate::group_state::GroupState;
use crate::group_state::bucket::BucketId;
use crate::group_state::expiry::BUCKETS_MAX;
use crate::group_state::extent::Extent;
use crate::group_state::row_key::RowKey;
use crate::group_state::shard::Shard;
use anabranch_types::{Counter, RecordMark, ShardId, StreamUid, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// For each shard, the counter below which a leader has found the records intact in the tier.
pub type Checked = BTreeMap<(StreamUid, ShardId), Counter>;

/// What a release at one time does.
#[derive(Debug, Default)]
pub struct ReleasePlan {
    /// The shards that lose extents, each with the number of its oldest ones.
    extents: Vec<(ShardNo, usize)>,
    /// The open buckets that are older than a local retention.
    closing: BTreeSet<BucketId>,
    /// The bytes that are past their local retention, and wait for their upload.
    pub overdue_bytes: u64,
}

impl ReleasePlan {
    pub fn is_empty(&self) -> bool {
        self.extents.is_empty() && self.closing.is_empty()
    }

    /// What must be checked for this plan of `state`.
    pub fn ends(&self, state: &GroupState) -> Checked {
        let ends = self.extents.iter().map(|(no, count)| {
            let shard = &state.shards[no];
            ((shard.stream, shard.epoch.shard), shard.extents[count - 1].last.next())
        });
        ends.collect()
    }
}

/// Whether `time` is at least `span` from `now`. A record with a future date would otherwise keep its bucket on disk.
pub fn is_older(time: Timestamp, now: Timestamp, span: Duration) -> bool {
    u128::from(now.millis_since(time).max(time.millis_since(now))) >= span.as_millis()
}

impl GroupState {
    /// The shards whose stream has a local retention below its retention period, each with that local retention.
    fn tiered_shards(&self) -> impl Iterator<Item = (&Shard, Duration)> {
        self.shards.values().filter_map(|shard| Some((shard, self.streams.get(&shard.stream)?.tiered_after()?)))
    }

    /// The oldest extents of `shard` whose buckets are closed, and have only records older than `local`.
    fn aged_extents<'a>(
        &'a self,
        shard: &'a Shard,
        local: Duration,
        now: Timestamp,
    ) -> impl Iterator<Item = &'a Extent> {
        shard.extents.iter().take_while(move |extent| {
            let bucket = self.buckets.get(extent.bucket);
            bucket.is_some_and(|bucket| bucket.is_closed() && is_older(bucket.last_arrival, now, local))
        })
    }

    /// A stream's extents leave a bucket together. Otherwise each shard would cause another rewrite. With `checked`, any
    /// other record counts as not uploaded.
    pub fn release_plan(&self, now: Timestamp, checked: Option<&Checked>) -> ReleasePlan {
        let mut plan = ReleasePlan::default();
        // An unindexed bucket is older than every extent, and may hold records of any shard.
        if !self.is_indexed() {
            return plan;
        }

        let mut waiting: BTreeSet<(StreamUid, BucketId)> = BTreeSet::new();
        for (shard, local) in self.tiered_shards() {
            let own =
                |checked: &Checked| checked.get(&(shard.stream, shard.epoch.shard)).copied().unwrap_or(Counter::ZERO);
            let uploaded_to = counter_after(shard.uploaded()).min(checked.map_or(Counter::END, own));
            for extent in self.aged_extents(shard, local, now).filter(|extent| extent.last >= uploaded_to) {
                waiting.insert((shard.stream, extent.bucket));
                plan.overdue_bytes = plan.overdue_bytes.saturating_add(extent.bytes);
            }
        }

        let lagging: BTreeSet<StreamUid> = waiting.iter().map(|(stream, _)| *stream).collect();
        for (shard, local) in self.tiered_shards() {
            let is_ready = |extent: &&Extent| !waiting.contains(&(shard.stream, extent.bucket));
            let count = self.aged_extents(shard, local, now).take_while(is_ready).count();
            if count > 0 {
                plan.extents.push((shard.no, count));
            }

            // During an outage, closing early would only create more buckets.
            let may_close = !lagging.contains(&shard.stream) && self.buckets.count() < BUCKETS_MAX;
            if let Some(bucket) = shard.extents.last().and_then(|extent| self.buckets.get(extent.bucket))
                && may_close
                && !bucket.is_closed()
                && is_older(bucket.first_arrival, now, local)
            {
                plan.closing.insert(bucket.id);
            }
        }
        plan
    }

    pub(crate) fn release_extents(&mut self, now: Timestamp, checked: Option<&Checked>, effects: &mut Effects) {
        let plan = self.release_plan(now, checked);
        for (no, count) in plan.extents {
            let shard = self.shards.get_mut(&no).expect("the plan has only this group's shards");
            let row = shard.tier.as_mut().expect("the extents are uploaded");
            // Unlike expiry, this leaves `trimmed` alone, because no record is lost.
            for extent in shard.extents.drain(..count) {
                debug_assert!(extent.last < counter_after(row.uploaded), "only uploaded records leave the disk (I1)");
                row.released = Some(RecordMark { counter: extent.last, arrival: extent.arrival });
                effects.delete_extent(no, extent.bucket);
            }
            effects.put_row(RowKey::Shard(no).encode(), shard.encode());
        }

        let end = Counter::new(self.generation, self.applied, 0);
        self.buckets.close_if(end, effects, |open| plan.closing.contains(&open.bucket.id));
        self.remove_expired(effects);
    }

    /// No local record that the tier lacks arrived earlier. `None` if there is no such record.
    pub fn backlog_since(&self, shard: &Shard) -> Option<Timestamp> {
        let uploaded = shard.uploaded();
        let extent = shard.extents.iter().find(|extent| extent.last >= counter_after(uploaded))?;
        let opened = self.buckets.get(extent.bucket)?.first_arrival;
        Some(uploaded.map_or(opened, |last| last.arrival.max(opened)))
    }
}
