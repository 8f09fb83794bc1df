//! Removes expired extents, and drops the buckets that have none left.
//!
//! The *trim clock* and the *trim floor* belong to expiry. A client's [`Trim`](crate::Trim) is another operation, and
//! sets [`Shard::cut`].
//!
//! Apply depends on the constants here, so changing one needs a new command.

use crate::effects::Effects;
use crate::group_state::GroupState;
use crate::group_state::bucket::{Bucket, BucketId};
use crate::group_state::shard::Shard;
use anabranch_types::{Counter, Timestamp};
use std::collections::BTreeSet;
use std::time::Duration;

/// An open bucket closes early once one part in this many is garbage, because replicas rewrite only closed buckets.
const GARBAGE_PART: u64 = 10;
/// That garbage must also be one part in this many of the policy's bucket size.
const GARBAGE_MIN_PART: u64 = 64;
/// No bucket closes early for its garbage while the group has this many. Deleting streams all day would otherwise
/// create any number of them.
pub(crate) const BUCKETS_MAX: usize = 80;

impl GroupState {
    /// Like [`visible_from`](Self::visible_from) for the records at or above `from`, but it does not advance while none
    /// of them expires. A reader that has been away can thus tell that it has missed nothing. Replicas may differ in it.
    ///
    /// If some of those records are trimmed, it is after their arrival.
    pub fn expired_before(&self, shard: &Shard, from: Counter) -> Timestamp {
        let visible_from = self.visible_from(shard);
        if let Some(cut) = shard.cut.filter(|cut| from <= cut.counter) {
            return visible_from.max(cut.arrival.plus(Duration::from_millis(1)));
        }

        let is_old = |bucket| self.buckets.get(bucket).is_none_or(|bucket| bucket.first_arrival < visible_from);
        // A restore leaves out the expired records of earlier generations.
        let may_have_expired = from < Counter::new(self.generation, 0, 0)
            || shard.last_expired >= Some(from)
            || shard.earliest_released(from).is_some_and(|arrival| arrival < visible_from)
            || self.extents_to_read(shard).any(|extent| extent.last >= from && is_old(extent.bucket));
        if may_have_expired {
            return visible_from;
        }
        let known_from = self.expiries_known_from.get(&shard.stream).copied().unwrap_or_default();
        known_from.max(self.streams[&shard.stream].trim_floor).min(visible_from)
    }

    /// Call it when records have gone without a trace in [`Shard::last_expired`].
    pub(crate) fn forget_expiries(&mut self) {
        self.expiries_known_from =
            self.streams().map(|stream| (stream.uid, stream.visible_from(self.trim_clock))).collect();
    }

    /// An upper bound on the local bytes of the visible records of `shard` that arrived before `horizon`. `None` if
    /// neither a bucket nor the tier has one.
    pub fn bytes_before(&self, shard: &Shard, horizon: Timestamp) -> Option<u64> {
        let visible_from = self.visible_from(shard);
        let is_old = |arrival: Timestamp| arrival.max(visible_from) < horizon;
        let local = self.extents_to_read(shard).filter(|extent| {
            extent.arrival >= visible_from && self.buckets.get(extent.bucket).is_some_and(|of| is_old(of.first_arrival))
        });
        let released = self.released_target(shard, Counter::ZERO, Timestamp::EPOCH);
        let is_tiered = released.and_then(|target| shard.earliest_released(target.from)).is_some_and(is_old);
        local.map(|extent| extent.bytes).reduce(u64::saturating_add).or(is_tiered.then_some(0))
    }

    /// Call it after every change that can hide records. Returns the number of dropped buckets. Does nothing before
    /// `EnableExtents`.
    pub(crate) fn remove_expired(&mut self, effects: &mut Effects) -> usize {
        let Some(policy) = self.policy.filter(|_| self.has_extents()) else { return 0 };
        let outlived = self.outlived_buckets();
        self.remove_expired_extents(None, effects);

        let live = self.live_bytes();
        let may_close = self.buckets.count() < BUCKETS_MAX;
        let has_garbage = |bucket: &Bucket| {
            let Some(live_bytes) = live.get(&bucket.id) else { return true };
            let enough = (bucket.chunk_bytes / GARBAGE_PART).max(policy.bucket_bytes / GARBAGE_MIN_PART);
            may_close && bucket.chunk_bytes.saturating_sub(*live_bytes) > enough
        };

        let end = Counter::new(self.generation, self.applied, 0);
        self.buckets.close_if(end, effects, |open| outlived.contains(&open.bucket.id) || has_garbage(&open.bucket));
        let dropped = self.buckets.drop_indexed_except(&live, effects);
        debug_assert!(live.keys().all(|id| self.buckets.get(*id).is_some()), "a bucket outlives its extents (I2)");
        dropped
    }

    /// Also removes the extents that wait only because their bucket's newest record is after the trim clock.
    pub(crate) fn remove_expired_despite_future(&mut self, effects: &mut Effects) -> usize {
        self.remove_expired_extents(Some(self.trim_clock), effects);
        self.remove_expired(effects)
    }

    /// The buckets that are some shard's newest and are older than its retention. If such a bucket stayed open, the
    /// shard's extent would never expire. This happens after a retention is shortened.
    fn outlived_buckets(&self) -> BTreeSet<BucketId> {
        let outlived = self.shards.values().filter_map(|shard| {
            let bucket = self.buckets.get(shard.extents.last()?.bucket)?;
            let stream = self.streams.get(&shard.stream)?;
            (bucket.first_arrival < stream.outlived_before(self.trim_clock)).then_some(bucket.id)
        });
        outlived.collect()
    }

    /// An extent expires with the newest record of its bucket, not with its own. Streams of the same retention
    /// therefore leave a bucket together, and it is dropped without a rewrite. If the bucket's newest record is dated
    /// after `future`, each extent expires with its own.
    fn remove_expired_extents(&mut self, future: Option<Timestamp>, effects: &mut Effects) {
        for shard in self.shards.values_mut() {
            let stream = self.streams.get(&shard.stream).expect("every shard's stream is in the group");
            let no = shard.no;
            let visible_from = stream.visible_from(self.trim_clock);
            let buckets = &self.buckets;
            shard.extents.retain(|extent| {
                let is_expired = extent.arrival < visible_from
                    && buckets.get(extent.bucket).is_none_or(|bucket| {
                        bucket.last_arrival < visible_from || future.is_some_and(|future| bucket.last_arrival > future)
                    });
                if is_expired {
                    effects.delete_extent(no, extent.bucket);
                    shard.last_expired = shard.last_expired.max(Some(extent.last));
                }
                !is_expired
            });
        }
    }
}
