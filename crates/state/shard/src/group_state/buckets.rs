//! The buckets of a group, and the rules that open and close them.
//!
//! Before `EnableExtents`, one bucket is open and all have the policy's size. Afterwards one bucket is open per
//! retention class, and buckets grow with the group. Apply depends on the constants here, so changing one needs a new
//! command.

use crate::effects::{Effects, Mutation};
use crate::group_state::bucket::{Bucket, BucketId, closed_row};
use crate::group_state::policy::Policy;
use crate::group_state::row_key::RowKey;
use crate::group_state::shard::Shard;
use crate::group_state::stream::Stream;
use anabranch_types::{Counter, StreamUid, Timestamp};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// The number of buckets that sizes and spans aim at (docs/internals/design/storage.md#the-store).
const BUCKETS_WANTED: u32 = 48;
/// A bucket is full at one part in this many of the closed buckets' bytes, at the latest.
const PARTS_MIN: u64 = 8;
/// The longest retention of each class but the last, as a multiple of the policy's: 1, 8 and 64 days by default.
const CLASS_LIMITS: [u32; 3] = [1, 8, 64];
/// Tiered streams have their own classes, by local retention, so that a release normally drops a whole bucket.
const FIRST_TIERED_CLASS: u8 = CLASS_LIMITS.len() as u8 + 1;
pub(crate) const CLASS_MAX: u8 = FIRST_TIERED_CLASS + CLASS_LIMITS.len() as u8;

/// A bucket that accepts chunks.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OpenBucket {
    pub(crate) bucket: Bucket,
    /// The retention class of the shards that start an extent in it. 0 before `EnableExtents`.
    pub(crate) class: u8,
    /// The age at which it closes. `None` before `EnableExtents`, when that follows the group's longest retention.
    pub(crate) span: Option<Duration>,
}

impl OpenBucket {
    pub(crate) fn is_aged(&self, now: Timestamp, rules: RetentionRules<'_>) -> bool {
        // Check the minimum span first, to avoid iterating over the streams for most entries.
        self.bucket.is_aged(now, rules.policy.bucket_span)
            && self.bucket.is_aged(now, self.span.unwrap_or_else(|| rules.policy.span_for(rules.kept_for())))
    }
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Buckets {
    /// By id.
    pub(crate) closed: VecDeque<Bucket>,
    /// At most one per class.
    pub(crate) open: Vec<OpenBucket>,
    pub(crate) next: u32,
    /// Extents describe the buckets from this id on. `None` before `EnableExtents`.
    pub(crate) indexed_from: Option<BucketId>,
}

impl Buckets {
    /// The closed buckets by id, and then the open ones.
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &Bucket> {
        self.closed.iter().chain(self.open.iter().map(|open| &open.bucket))
    }

    pub(crate) fn count(&self) -> usize {
        self.closed.len() + self.open.len()
    }

    pub(crate) fn get(&self, id: BucketId) -> Option<&Bucket> {
        let open = self.open.iter().map(|open| &open.bucket).find(|bucket| bucket.id == id);
        open.or_else(|| self.closed.get(self.closed.binary_search_by_key(&id, |bucket| bucket.id).ok()?))
    }

    /// Whether extents describe the bucket. Only a bucket from before `EnableExtents` can be unindexed.
    pub(crate) fn is_indexed(&self, id: BucketId) -> bool {
        self.indexed_from.is_some_and(|from| id >= from)
    }

    /// Closes the full and the aged buckets, before the entry whose counters begin at `start` adds its chunks.
    pub(crate) fn close_due(
        &mut self,
        start: Counter,
        now: Timestamp,
        rules: RetentionRules<'_>,
        effects: &mut Effects,
    ) {
        let least = rules.policy.bucket_bytes;
        let grows = self.indexed_from.is_some() && self.open.iter().any(|open| open.bucket.chunk_bytes >= least);
        let full = if grows { least.max(self.scaled_bytes()) } else { least };
        self.close_if(start, effects, |open| open.bucket.chunk_bytes >= full || open.is_aged(now, rules));
    }

    /// The size of a bucket that suits the group. The fewer of [`BUCKETS_WANTED`] remain, the larger it is.
    fn scaled_bytes(&self) -> u64 {
        let closed_bytes = self.closed.iter().map(|bucket| bucket.chunk_bytes).fold(0, u64::saturating_add);
        closed_bytes / u64::from(BUCKETS_WANTED).saturating_sub(self.count() as u64).max(PARTS_MIN)
    }

    /// Closes the open buckets that are due. Their records lie below `end`.
    pub(crate) fn close_if(&mut self, end: Counter, effects: &mut Effects, is_due: impl Fn(&OpenBucket) -> bool) {
        while let Some(at) = self.open.iter().position(&is_due) {
            let bucket = Bucket { end, ..self.open.remove(at).bucket };
            effects.put_row(RowKey::Bucket(bucket.id).encode(), closed_row(&bucket));
            let place = self.closed.partition_point(|other| other.id < bucket.id);
            self.closed.insert(place, bucket);
        }
    }

    /// The bucket for the chunks that the entry at `start` adds to `shard`. Opens one if necessary.
    ///
    /// A shard stays in its bucket until that closes, even if its retention changes. It could otherwise return to a
    /// bucket that it has left.
    pub(crate) fn open_for(
        &mut self,
        shard: &Shard,
        start: Counter,
        now: Timestamp,
        rules: RetentionRules<'_>,
        effects: &mut Effects,
    ) -> &mut Bucket {
        let current = shard.extents.last().map(|extent| extent.bucket);
        if let Some(at) = self.open.iter().position(|open| Some(open.bucket.id) == current) {
            return &mut self.open[at].bucket;
        }

        let stream = self.indexed_from.and_then(|_| rules.streams.get(&shard.stream));
        let class = stream.map_or(0, |stream| rules.class_of(stream));
        let at = self.open.iter().position(|open| open.class == class).unwrap_or(self.open.len());
        if at == self.open.len() {
            let id = BucketId(self.next);
            self.next = self.next.checked_add(1).expect("490,000 years of hourly buckets");
            effects.mutations.push(Mutation::CreateBucket(id));
            let span = stream.map(|_| rules.span_of(class));
            self.open.push(OpenBucket { bucket: Bucket::empty(id, start, now), class, span });
        }
        &mut self.open[at].bucket
    }

    /// Drops the closed, unindexed buckets, oldest first, whose newest record arrived before `horizon`.
    pub(crate) fn drop_unindexed_before(&mut self, horizon: Timestamp, effects: &mut Effects) -> Vec<Bucket> {
        let mut dropped = Vec::new();
        let indexed_from = self.indexed_from;
        let is_due =
            |bucket: &mut Bucket| bucket.last_arrival < horizon && indexed_from.is_none_or(|from| bucket.id < from);
        while let Some(bucket) = self.closed.pop_front_if(is_due) {
            drop_bucket(bucket.id, effects);
            dropped.push(bucket);
        }
        dropped
    }

    /// Drops the closed, indexed buckets that are not in `live`. Returns their number.
    pub(crate) fn drop_indexed_except(&mut self, live: &BTreeMap<BucketId, u64>, effects: &mut Effects) -> usize {
        let before = self.closed.len();
        let indexed_from = self.indexed_from;
        self.closed.retain(|bucket| {
            let is_kept = live.contains_key(&bucket.id) || indexed_from.is_none_or(|from| bucket.id < from);
            if !is_kept {
                drop_bucket(bucket.id, effects);
            }
            is_kept
        });
        before - self.closed.len()
    }
}

fn drop_bucket(id: BucketId, effects: &mut Effects) {
    effects.mutations.push(Mutation::DropBucket(id));
    effects.delete_row(RowKey::Bucket(id).encode());
}

/// The inputs that determine how long a group keeps records.
#[derive(Clone, Copy)]
pub(crate) struct RetentionRules<'a> {
    pub(crate) policy: &'a Policy,
    pub(crate) streams: &'a BTreeMap<StreamUid, Stream>,
}

impl RetentionRules<'_> {
    /// The longest retention of the streams and the policy. No younger record is dropped from an unindexed bucket.
    pub(crate) fn kept_for(&self) -> Duration {
        let longest = self.streams.values().map(|stream| stream.retention).max().unwrap_or_default();
        longest.max(self.policy.retention_max)
    }

    fn class_of(&self, stream: &Stream) -> u8 {
        let exceeds = |times: &u32| time_on_disk(stream) > self.policy.retention_max.saturating_mul(*times);
        let first = if stream.tiered_after().is_some() { FIRST_TIERED_CLASS } else { 0 };
        first + CLASS_LIMITS.into_iter().filter(exceeds).count() as u8
    }

    /// The span of a new bucket. The classes in use share [`BUCKETS_WANTED`], and one class takes at most half.
    fn span_of(&self, class: u8) -> Duration {
        let classes: BTreeSet<u8> = self.streams.values().map(|stream| self.class_of(stream)).collect();
        let members = self.streams.values().filter(|stream| self.class_of(stream) == class);
        let longest = members.map(time_on_disk).max().unwrap_or_default();
        longest / (BUCKETS_WANTED / classes.len().max(2) as u32)
    }
}

fn time_on_disk(stream: &Stream) -> Duration {
    stream.tiered_after().unwrap_or(stream.retention)
}
