//! Assigns new shards to groups. An assignment is stored and never recomputed (D11).

use super::one_group::{Demand, stays_in_one_group};
use crate::catalog::Catalog;
use crate::cluster::group::{Group, Replica};
use crate::cluster::node::NodeState;
use crate::feature_level::{FEW_GROUPS_LEVEL, GROUP_PER_NODE_LEVEL, GROUPS_LEVEL, PLACEMENT_LEVEL};
use crate::shard_map::ShardMap;
use crate::stream::StreamMap;
use crate::stream::shard::Shard;
use anabranch_types::{GroupId, NodeId, ShardId, ShardLimits, StreamLimits, StreamUid, is_majority};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::time::Duration;

/// The full shards that one group carries with their readers. Source: docs/internals/design/membership.md.
const FULL_SHARDS_PER_GROUP: u32 = 96;
/// With raised or no limits, a stream's shards per group before it uses another group.
pub(super) const SHARDS_PER_GROUP: u32 = 4;

/// Members beyond this number do not make a group stronger. Otherwise a group with an extra member during a move would
/// attract all new shards.
pub(super) const MEMBERS_COUNTED: usize = 3;

/// Assigns the `count` shards of a new stream.
pub(crate) fn place_stream(catalog: &Catalog, count: u32, retention: Duration, limits: StreamLimits) -> Vec<GroupId> {
    let candidates = candidates(catalog);
    let level = catalog.feature_level();
    let demand = Demand { shards: count, retention, limits };

    let wanted = if level < FEW_GROUPS_LEVEL {
        candidates.len()
    } else if demand.starts_in_one_group(&catalog.map, level, &candidates) {
        1
    } else if let Some(wanted) = groups_by_capacity(&catalog.map, level, &candidates, count, limits) {
        return spread_evenly(&catalog.map, candidates, &[], wanted, count);
    } else {
        groups_wanted(&catalog.map, &candidates, count)
    };
    choose_groups(&emptiest(&catalog.map, &candidates, wanted), count)
}

/// Assigns the `count` children that replace `parents`. Like [`place_stream`], but prefers the groups that the stream
/// already uses.
pub(crate) fn place_children(
    catalog: &Catalog,
    stream: &StreamMap,
    parents: &BTreeSet<ShardId>,
    count: u32,
) -> Vec<GroupId> {
    let mut candidates = candidates(catalog);
    let is_parent = |shard: &&Shard| parents.contains(&shard.id);
    for parent in stream.open_shards().filter(is_parent) {
        if let Some(open) = candidates.get_mut(&parent.group) {
            *open = open.checked_sub(1).expect("counted when the shard opened");
        }
    }

    let staying: Vec<GroupId> =
        stream.open_shards().filter(|shard| !is_parent(shard)).map(|shard| shard.group).collect();
    let after = u32::try_from(staying.len()).expect("shard ids have 31 bits") + count;
    // A scaling passes through higher counts than its target.
    let target = stream.scaling().map_or(after, |scaling| scaling.target);

    let level = catalog.feature_level();
    if stays_in_one_group(&catalog.map, level, &candidates, stream, target) {
        let own = |group: GroupId| staying.iter().filter(|own| **own == group).count();
        let rank = |(group, open): (&GroupId, &u32)| {
            (Reverse(own(*group)), catalog.map.busy_groups().contains(group), *open, *group)
        };
        let (.., group) = candidates.iter().map(rank).min().expect("a bootstrapped cluster has a data group");
        return vec![group; count as usize];
    }
    if let Some(wanted) = groups_by_capacity(&catalog.map, level, &candidates, target, stream.stream.limits) {
        return spread_evenly(&catalog.map, candidates, &staying, wanted, count);
    }

    let wanted = groups_wanted(&catalog.map, &candidates, after);
    let used: BTreeSet<GroupId> = staying.into_iter().filter(|group| candidates.contains_key(group)).collect();
    let mut usable: BTreeMap<GroupId, u32> = used.iter().map(|group| (*group, candidates[group])).collect();
    candidates.retain(|group, _| !used.contains(group));
    usable.extend(emptiest(&catalog.map, &candidates, wanted.saturating_sub(used.len())));
    choose_groups(&usable, count)
}

/// The strongest groups, with their open shard counts.
fn candidates(catalog: &Catalog) -> BTreeMap<GroupId, u32> {
    let all = &catalog.shard_counts.open_by_group;
    if catalog.feature_level() < GROUPS_LEVEL {
        return all.clone();
    }
    let of = |group: &GroupId| catalog.map.group(*group).map(|group| strength(catalog, group));
    let most = all.keys().map(of).max().flatten();
    all.iter().filter(|(group, _)| of(group) == most).map(|(group, open)| (*group, *open)).collect()
}

/// Ranks a group for new shards: first by whether it is available and has a majority on nodes that are not lost, then
/// by its members, so that new records avoid under-replicated groups. Among equals, an aged group comes last. So does
/// one that is dropping deleted streams, because a restore can reuse their uids.
fn strength(catalog: &Catalog, group: &Group) -> (bool, bool, usize, bool, bool) {
    let map = &catalog.map;
    let is_lost = |member: &&Replica| map.node(member.node).is_none_or(|node| node.state == NodeState::Lost);
    let members = group.members().count();
    if catalog.feature_level() < PLACEMENT_LEVEL {
        return (true, true, members, true, true);
    }
    let has_majority = is_majority(group.members(), |member| !is_lost(member));
    let has_no_drops = map.due_drops(group.id).next().is_none();
    (map.is_available(group.id), has_majority, members.min(MEMBERS_COUNTED), has_no_drops, !map.is_aged(group.id))
}

/// Whether `count` shards with `limits` can move no more than `full_shards` with the default limits.
///
/// The default limits depend on a group's leader, so every node that could lead must have reported that it enforces
/// them. None has below [`crate::feature_level::NODE_LIMITS_LEVEL`].
pub(super) fn is_limited_to(
    map: &ShardMap,
    candidates: &BTreeMap<GroupId, u32>,
    count: u32,
    limits: StreamLimits,
    full_shards: u32,
) -> bool {
    match limits {
        StreamLimits::Default => count <= full_shards && nodes_of(map, candidates).is_subset(&map.limited_nodes),
        StreamLimits::Custom { rates } => {
            let most = total_rates(&ShardLimits::default(), full_shards);
            total_rates(&rates, count).into_iter().zip(most).all(|(total, most)| total <= most)
        }
        StreamLimits::Off => false,
    }
}

/// The bytes and records that `count` shards may move per second. Read calls cost little, and are left out.
fn total_rates(limits: &ShardLimits, count: u32) -> [u64; 4] {
    let rates = [
        limits.write_bytes_per_second,
        limits.write_records_per_second,
        limits.read_bytes_per_second,
        limits.consumer_read_bytes_per_second,
    ];
    rates.map(|rate| rate.get().saturating_mul(u64::from(count)))
}

/// The fewest groups that carry `count` full shards, in a number that the nodes can lead evenly. Each group that a put
/// touches costs an entry in three logs.
///
/// `None` if the limits are raised or off, or the cluster's `level` is too low. [`groups_wanted`] applies then.
pub(super) fn groups_by_capacity(
    map: &ShardMap,
    level: u16,
    candidates: &BTreeMap<GroupId, u32>,
    count: u32,
    limits: StreamLimits,
) -> Option<usize> {
    if level < GROUP_PER_NODE_LEVEL || !is_limited_to(map, candidates, count, limits, count) {
        return None;
    }
    let needed = count.div_ceil(FULL_SHARDS_PER_GROUP) as usize;
    needed.checked_next_multiple_of(nodes_of(map, candidates).len())
}

/// The number of groups for `count` shards of unknown load: one per candidate node, so that every node can lead a part,
/// and more once each has [`SHARDS_PER_GROUP`].
pub(super) fn groups_wanted(map: &ShardMap, candidates: &BTreeMap<GroupId, u32>, count: u32) -> usize {
    nodes_of(map, candidates).len().max(count.div_ceil(SHARDS_PER_GROUP) as usize)
}

/// The largest stream in each group, among those with several groups of more than [`SHARDS_PER_GROUP`] open shards.
pub(super) fn large_stream_by_group(map: &ShardMap) -> BTreeMap<GroupId, StreamUid> {
    let mut streams: Vec<_> = map.streams().filter(|stream| stream.open_count() > 2 * SHARDS_PER_GROUP).collect();
    streams.sort_by_key(|stream| stream.open_count());

    let mut largest = BTreeMap::new();
    for stream in streams {
        let groups: BTreeSet<GroupId> = stream.open_shards().map(|shard| shard.group).collect();
        if groups.len() > 1 && stream.open_shards().len() > groups.len() * SHARDS_PER_GROUP as usize {
            largest.extend(groups.into_iter().map(|group| (group, stream.stream.uid)));
        }
    }
    largest
}

pub(super) fn nodes_of(map: &ShardMap, candidates: &BTreeMap<GroupId, u32>) -> BTreeSet<NodeId> {
    let groups = candidates.keys().filter_map(|group| map.group(*group));
    groups.flat_map(|group| group.members().map(|member| member.node)).collect()
}

/// The `wanted` groups with the fewest open shards, busy groups last. Ties go to the lowest id.
fn emptiest(map: &ShardMap, open_by_group: &BTreeMap<GroupId, u32>, wanted: usize) -> BTreeMap<GroupId, u32> {
    let mut ranked: Vec<(GroupId, u32)> = open_by_group.iter().map(|(group, open)| (*group, *open)).collect();
    ranked.sort_unstable_by_key(|(group, open)| (map.busy_groups().contains(group), *open, *group));
    ranked.into_iter().take(wanted).collect()
}

/// Assigns `count` shards so that their stream has equal parts in `wanted` groups. `staying` has the group of each of
/// its other shards.
///
/// Further groups are ranked as in [`emptiest`]. Ties go to the nodes with the fewest of the stream's replicas, because
/// a node without one cannot lead a part.
fn spread_evenly(
    map: &ShardMap,
    mut candidates: BTreeMap<GroupId, u32>,
    staying: &[GroupId],
    wanted: usize,
    count: u32,
) -> Vec<GroupId> {
    let mut own: BTreeMap<GroupId, u32> = BTreeMap::new();
    for group in staying.iter().filter(|group| candidates.contains_key(group)) {
        *own.entry(*group).or_default() += 1;
    }
    candidates.retain(|group, _| !own.contains_key(group));

    let nodes = |group: GroupId| map.group(group).into_iter().flat_map(Group::members).map(|member| member.node);
    let mut replicas: BTreeMap<NodeId, u32> = BTreeMap::new();
    own.keys().copied().flat_map(nodes).for_each(|node| *replicas.entry(node).or_default() += 1);

    let entry = |(group, open)| Reverse((map.busy_groups().contains(&group), open, 0, group));
    let mut ranked: BinaryHeap<_> = candidates.into_iter().map(entry).collect();
    let wanted = wanted.min(own.len() + count as usize);
    while own.len() < wanted
        && let Some(Reverse((is_busy, open, known_overlap, group))) = ranked.pop()
    {
        // Overlaps only grow, so it suffices to update that of the first group.
        let overlap: u32 = nodes(group).filter_map(|node| replicas.get(&node)).sum();
        if overlap > known_overlap {
            ranked.push(Reverse((is_busy, open, overlap, group)));
            continue;
        }
        own.insert(group, 0);
        nodes(group).for_each(|node| *replicas.entry(node).or_default() += 1);
    }
    choose_groups(&own, count)
}

/// Assigns each of `count` shards to the group that is then emptiest. Ties go to the lowest id.
///
/// # Panics
/// If there is no group. A bootstrapped cluster always has one.
fn choose_groups(open_by_group: &BTreeMap<GroupId, u32>, count: u32) -> Vec<GroupId> {
    assert!(!open_by_group.is_empty(), "placing {count} shards needs a data group");
    let mut groups: BinaryHeap<Reverse<(u32, GroupId)>> =
        open_by_group.iter().map(|(group, open)| Reverse((*open, *group))).collect();
    let mut chosen = Vec::new();
    for _ in 0..count {
        let mut least = groups.peek_mut().expect("not empty, asserted above");
        chosen.push(least.0.1);
        least.0.0 += 1;
    }
    chosen
}
