//! Invariants of pending splits and retired groups.

use super::{Violation, ensure};
use crate::catalog::Catalog;
use crate::cluster::group::{Group, ReplicaState};
use crate::group_changes::GroupSplit;
use crate::shard_map::ShardMap;
use anabranch_types::{Counter, NodeId};
use std::collections::BTreeSet;

pub(super) fn check(catalog: &Catalog) -> Result<(), Violation> {
    let map = &catalog.map;
    let changes = &map.group_changes;
    for (parent, split) in &changes.splits {
        ensure(*parent == split.parent, "a split is found under its parent", || format!("group {parent}"))?;
        pending(map, split)?;
    }
    for (id, group) in &changes.retired {
        let is_sound = *id == group.id && !group.replicas.is_empty() && has_only(group, ReplicaState::Retired);
        ensure(is_sound, "a retired group has only retired replicas", || format!("{group:?}"))?;
    }
    let orphan = changes.cancelled.keys().find(|parent| map.group(**parent).is_none());
    ensure(orphan.is_none(), "a cancelled split has a group", || format!("group {orphan:?}"))
}

fn pending(map: &ShardMap, split: &GroupSplit) -> Result<(), Violation> {
    let describe = || format!("group {} into {:?}", split.parent, split.child);
    let parent = map.group(split.parent).filter(|parent| map.is_data_group(parent.id) && parent.changing().is_none());
    let is_placed = parent.is_some_and(|parent| split.recovered_in > 0 || nodes(parent) == nodes(&split.child));
    let has_members = is_placed && has_only(&split.child, ReplicaState::Member);
    ensure(has_members, "a split's child has the nodes of a settled data group", describe)?;

    let has_generation = split.recovered_in <= map.recovery.generation.min(Counter::GENERATION_MAX);
    ensure(has_generation, "a split names no future recovery", describe)?;

    let mut shards = split.shards.iter().filter_map(|(uid, id)| map.stream(*uid)?.shard(*id));
    ensure(shards.all(|shard| shard.group == split.parent), "a split's shards are in its parent", describe)
}

fn nodes(group: &Group) -> BTreeSet<NodeId> {
    group.members().map(|member| member.node).collect()
}

fn has_only(group: &Group, state: ReplicaState) -> bool {
    group.replacement.is_none() && group.replicas.iter().all(|replica| replica.state == state)
}
