//! Chooses the open shards that a rebalance moves, and their groups.
//!
//! A stream is balanced when it uses at least as many groups as a new stream would, its shard counts in them are within
//! one of each other, and none of them is much more crowded than an unused group. Leaders only break ties, because they
//! change and are cheaper to move than shards.

use super::one_group::{Demand, stays_in_one_group};
use super::shards::{MEMBERS_COUNTED, SHARDS_PER_GROUP, groups_by_capacity, groups_wanted, nodes_of};
use crate::cluster::group::Group;
use crate::feature_level::LEVEL_MIN;
use crate::shard_map::{COPIES, ShardMap};
use crate::stream::StreamMap;
use crate::stream::rebalance::{ShardMove, is_splittable};
use crate::stream::shard::Shard;
use anabranch_types::{GroupId, NodeId, is_majority};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::iter;

/// A stream's open shards by group.
type Placed<'a> = BTreeMap<GroupId, Vec<&'a Shard>>;

/// The fewest moves that balance `stream`, by shard id. Empty if it is balanced. Shards move only to groups with a
/// majority on `responsive` nodes.
pub fn rebalance_moves(
    map: &ShardMap,
    stream: &StreamMap,
    responsive: &BTreeSet<NodeId>,
    leaders: &BTreeMap<GroupId, NodeId>,
) -> Vec<ShardMove> {
    let mut placed = Placed::new();
    for shard in stream.open_shards() {
        placed.entry(shard.group).or_default().push(shard);
    }

    let count = |group: GroupId| placed.get(&group).map_or(0, Vec::len);
    let mut chosen = choose_groups(map, stream, &placed, responsive, leaders);
    // The fullest groups get the larger shares, which saves moves.
    chosen.sort_by_key(|group| (Reverse(count(*group)), *group));
    let open = stream.open_shards().len();
    let groups = chosen.len();
    let share = |nth: usize| open / groups + usize::from(nth < open % groups);
    let shares: BTreeMap<GroupId, usize> = chosen.iter().enumerate().map(|(nth, group)| (*group, share(nth))).collect();

    let mut surplus: Vec<&Shard> = Vec::new();
    for (group, shards) in &placed {
        let excess = shards.len().saturating_sub(shares.get(group).copied().unwrap_or(0));
        surplus.extend(shards.iter().copied().filter(|shard| is_splittable(shard.range)).take(excess));
    }
    surplus.sort_by_key(|shard| shard.id);

    let vacancies =
        shares.iter().flat_map(|(group, share)| iter::repeat_n(*group, share.saturating_sub(count(*group))));
    surplus.into_iter().zip(vacancies).map(|(shard, group)| ShardMove { shard: shard.id, group }).collect()
}

/// The groups that the stream should use. There is at least one, and at most one per shard.
fn choose_groups(
    map: &ShardMap,
    stream: &StreamMap,
    placed: &Placed<'_>,
    responsive: &BTreeSet<NodeId>,
    leaders: &BTreeMap<GroupId, NodeId>,
) -> Vec<GroupId> {
    let strength = |group: &Group| {
        let members = group.members().count();
        let has_majority = is_majority(group.members(), |member| responsive.contains(&member.node));
        (has_majority && map.is_available(group.id)).then_some(members.min(MEMBERS_COUNTED))
    };
    let strongest = map.data_groups().filter_map(strength).max();
    let is_candidate =
        |group: &&Group| placed.contains_key(&group.id) || (strongest.is_some() && strength(group) == strongest);

    // Each candidate, with the open shards that other streams have in it.
    let mut candidates: BTreeMap<GroupId, u32> =
        map.data_groups().filter(is_candidate).map(|group| (group.id, 0)).collect();
    if candidates.keys().any(|group| !map.is_aged(*group)) {
        candidates.retain(|group, _| !map.is_aged(*group));
    }
    let others = map.streams().filter(|other| other.stream.uid != stream.stream.uid);
    for shard in others.flat_map(|other| other.open_after_round()) {
        candidates.entry(shard.group).and_modify(|open| *open += 1);
    }

    let count = stream.open_count();
    // One group reaches only three nodes, and the operator wants a medium stream to use the others too.
    let is_whole = if nodes_of(map, &candidates).len() > COPIES {
        Demand::of(stream).is_small(map, &candidates)
    } else {
        stays_in_one_group(map, LEVEL_MIN, &candidates, stream, count)
    };
    let wanted = if is_whole {
        1
    } else {
        let of_new_stream = groups_by_capacity(map, LEVEL_MIN, &candidates, count, stream.stream.limits)
            .unwrap_or_else(|| groups_wanted(map, &candidates, count));
        // Fewer groups would undo the splits that the stream's load has caused.
        of_new_stream.max(placed.len()).min(stream.open_shards().len())
    };

    let mut chosen: Vec<GroupId> = Vec::new();
    let mut led: BTreeMap<NodeId, usize> = BTreeMap::new();
    while chosen.len() < wanted {
        let rank = |group: GroupId, open: u32| {
            let is_new = !placed.contains_key(&group);
            // The discount keeps shards in place unless another group is much emptier.
            let crowding = if is_new { open } else { open.saturating_sub(SHARDS_PER_GROUP) / 3 * 2 };
            let of_leader = leaders.get(&group).and_then(|node| led.get(node)).copied().unwrap_or(0);
            let own = placed.get(&group).map_or(0, Vec::len);
            (is_new && map.busy_groups().contains(&group), crowding, is_new, of_leader, Reverse(own), group)
        };
        let Some((.., group)) = candidates.iter().map(|(group, open)| rank(*group, *open)).min() else { break };
        candidates.remove(&group);
        chosen.push(group);
        if let Some(node) = leaders.get(&group) {
            *led.entry(*node).or_default() += 1;
        }
    }
    chosen
}
