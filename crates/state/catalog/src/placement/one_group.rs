//! Decides which streams have a single data group. Their puts share log entries, and none waits for the slowest of
//! several groups.
//!
//! A *small* stream belongs in one group. A *medium* stream starts in one, but is never gathered again once it has
//! spread, because its load may have caused that.

use super::shards::{is_limited_to, nodes_of};
use super::splits::BALANCED_GROUPS_PER_NODE_MAX;
use crate::feature_level::MEDIUM_STREAMS_LEVEL;
use crate::shard_map::ShardMap;
use crate::stream::{StreamMap, StreamStatus};
use anabranch_types::{GroupId, ShardId, StreamLimits, StreamUid};
use std::collections::BTreeMap;
use std::time::Duration;

/// About a tenth of the full shards that a group carries.
const SMALL_SHARDS_MAX: u32 = 8;
/// A third of them.
const MEDIUM_SHARDS_MAX: u32 = 32;
/// The bound on shards times retention. Full shards then store 4.6 TiB on each node of their group.
const SHARD_TIME_MAX: Duration = Duration::from_secs(56 * 24 * 3600);
/// The most splits that a longer retention needs for one medium stream.
const RETENTION_SPLITS_MAX: usize = (MEDIUM_SHARDS_MAX / SMALL_SHARDS_MAX - 1) as usize;

/// What a stream can ask of its groups.
#[derive(Clone, Copy)]
pub(super) struct Demand {
    pub shards: u32,
    pub retention: Duration,
    pub limits: StreamLimits,
}

impl Demand {
    pub fn of(stream: &StreamMap) -> Self {
        Demand { shards: stream.open_count(), retention: stream.stream.retention, limits: stream.stream.limits }
    }

    pub fn is_small(self, map: &ShardMap, candidates: &BTreeMap<GroupId, u32>) -> bool {
        self.shards <= SMALL_SHARDS_MAX
            && full_shards_max(self.retention) >= SMALL_SHARDS_MAX
            && is_limited_to(map, candidates, self.shards, self.limits, SMALL_SHARDS_MAX)
    }

    fn is_medium(self, map: &ShardMap, level: u16, candidates: &BTreeMap<GroupId, u32>) -> bool {
        let full_shards = full_shards_max(self.retention);
        level >= MEDIUM_STREAMS_LEVEL
            && (SMALL_SHARDS_MAX + 1..=full_shards).contains(&self.shards)
            && is_limited_to(map, candidates, self.shards, self.limits, full_shards)
    }

    /// Whether a new stream gets one of the `candidates`. `level` is the cluster's feature level.
    pub fn starts_in_one_group(self, map: &ShardMap, level: u16, candidates: &BTreeMap<GroupId, u32>) -> bool {
        let groups_max = || nodes_of(map, candidates).len() * BALANCED_GROUPS_PER_NODE_MAX;
        let can_split = || map.data_groups().count() + RETENTION_SPLITS_MAX <= groups_max();
        self.is_small(map, candidates) || (self.is_medium(map, level, candidates) && can_split())
    }
}

/// Whether an existing `stream` belongs in one group once it has this many open `shards`.
pub(super) fn stays_in_one_group(
    map: &ShardMap,
    level: u16,
    candidates: &BTreeMap<GroupId, u32>,
    stream: &StreamMap,
    shards: u32,
) -> bool {
    let demand = Demand { shards, ..Demand::of(stream) };
    demand.is_small(map, candidates) || (demand.is_medium(map, level, candidates) && shards_by_group(stream).len() == 1)
}

/// The groups that hold more of a medium stream than its retention allows by now. Each comes with the shards that should
/// leave it, in ascending order: half of each such stream, and nothing of the others.
///
/// A third of the stream is always allowed, because a new stream with that retention gets as much on three nodes.
pub(super) fn outgrown_groups(map: &ShardMap, level: u16) -> BTreeMap<GroupId, Vec<(StreamUid, ShardId)>> {
    let mut leaving = BTreeMap::<GroupId, Vec<_>>::new();
    if level < MEDIUM_STREAMS_LEVEL {
        return leaving;
    }

    for stream in map.streams() {
        let row = &stream.stream;
        let shards = stream.open_count();
        let allowed = full_shards_max(row.retention).max(SMALL_SHARDS_MAX).max(shards.div_ceil(3));
        let can_move = || row.status == StreamStatus::Active && !map.is_reserved(row.account, &row.name);
        if !(allowed + 1..=MEDIUM_SHARDS_MAX).contains(&shards) || !can_move() {
            continue;
        }

        for (group, _) in shards_by_group(stream).into_iter().filter(|(_, own)| *own > allowed) {
            let half = stream.open_shards().filter(|shard| shard.group == group).step_by(2);
            leaving.entry(group).or_default().extend(half.map(|shard| (row.uid, shard.id)));
        }
    }
    leaving.values_mut().for_each(|shards| shards.sort_unstable());
    leaving
}

/// The most shards with the default limits and this retention that a stream keeps in one group.
fn full_shards_max(retention: Duration) -> u32 {
    let by_disk = SHARD_TIME_MAX.as_nanos() / retention.as_nanos().max(1);
    by_disk.min(MEDIUM_SHARDS_MAX.into()) as u32
}

fn shards_by_group(stream: &StreamMap) -> BTreeMap<GroupId, u32> {
    let mut counts = BTreeMap::new();
    for shard in stream.open_shards() {
        *counts.entry(shard.group).or_default() += 1;
    }
    counts
}
