//! Decides which streams have a single data group. Their puts share log entries, and none waits for the slowest of
//! several groups.
//!
//! A *small* stream belongs in one group. A *medium* stream starts in one, but is never gathered again once it has
//! spread, because its load may have caused that.

use super::shards::{is_limited_to, nodes_of};
use super::splits::BALANCED_GROUPS_PER_NODE_MAX;
use crate::feature_level::MEDIUM_STREAMS_LEVEL;
use crate::shard_map::ShardMap;
use crate::stream::StreamMap;
use anabranch_types::{GroupId, StreamLimits};
use std::collections::BTreeMap;
use std::time::Duration;

/// About a tenth of the full shards that a group carries.
const SMALL_SHARDS_MAX: u32 = 8;
/// A third of them.
const MEDIUM_SHARDS_MAX: u32 = 32;
/// The bound on shards times retention. Full shards then store 4.6 TiB on each node of their group.
const SHARD_TIME_MAX: Duration = Duration::from_secs(56 * 24 * 3600);
/// The splits that divide a medium stream into small ones. Apply depends on it, so a change needs a feature level.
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
