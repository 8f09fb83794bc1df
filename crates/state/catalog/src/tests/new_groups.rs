//! The early creation of the coordination group, and new groups that lose their majority.

use super::world::*;
use crate::feature_level::DISCARD_LEVEL;
use crate::rows::RowKey;
use crate::*;
use anabranch_types::*;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const NEW: GroupId = GroupId(2);
const RETIRE: RetireGroup = RetireGroup { group: NEW };

/// Four nodes at `feature_level`, with one data group on the first three.
fn replicated(feature_level: u16) -> World {
    let mut world = World::default();
    world.apply(Bootstrap { feature_level, ..bootstrap(1) }).unwrap();
    for incarnation in 12..=14 {
        world.apply(register(incarnation)).unwrap();
    }
    world.joined(1, 2);
    world.joined(1, 3);
    world
}

fn down(nodes: &[u64]) -> BTreeMap<NodeId, Duration> {
    nodes.iter().map(|node| (NodeId(*node), Duration::ZERO)).collect()
}

fn creation(world: &World, silent: &[u64]) -> Option<Step> {
    coordination_step(&world.catalog.shard_map(), &down(silent), &Usage::default())
}

/// Whether the plan discards the new group while node 4 is down.
fn plans_discard(world: &World, diagnosis: &Diagnosis) -> bool {
    let map = world.catalog.shard_map();
    let steps = plan_with(&map, &PlacementOptions::DEFAULT, &down(&[4]), &Usage::default(), diagnosis);
    steps.contains(&Step::RetireGroup { group: NEW })
}

fn fail(world: &mut World) {
    world.apply(SetUnavailableGroups { groups: [NEW].into() }).unwrap();
}

#[test]
fn the_coordination_group_is_created_once_it_can_get_three_replicas() {
    assert_eq!(creation(&World::of_nodes(3), &[]), None, "its first write would not wait");

    let mut world = replicated(DISCARD_LEVEL);
    assert_eq!(creation(&world, &[1, 2]), None);
    assert_eq!(creation(&world, &[1]), Some(Step::CreateCoordinationGroup { node: NodeId(2) }));
    world.apply(CreateCoordinationGroup { node: NodeId(2) }).unwrap();
    assert_eq!(creation(&world, &[]), None);
}

#[test]
fn a_new_data_group_is_discarded_in_the_middle_of_a_join_once_its_voter_is_gone() {
    let mut world = replicated(DISCARD_LEVEL);
    world.apply(CreateGroup { node: NodeId(4), known: 1 }).unwrap();
    world.apply(AddReplica { group: NEW, node: NodeId(1) }).unwrap();
    assert!(world.apply(RETIRE).is_err(), "it may still finish the join");

    fail(&mut world);
    assert!(!plans_discard(&world, &Diagnosis::default()), "the node may be restarting");
    assert!(plans_discard(&world, &Diagnosis { dead_nodes: [NodeId(4)].into(), ..Diagnosis::default() }));
    world.set_state(4, NodeState::Lost).unwrap();
    assert!(plans_discard(&world, &Diagnosis::default()));

    world.apply(RETIRE).unwrap();
    let map = world.catalog.shard_map();
    assert!(map.group(NEW).is_none() && map.unavailable_groups().is_empty());
    let deleting = map.retired_groups().flat_map(|group| &group.replicas).map(|replica| replica.node.0);
    assert_eq!(Vec::from_iter(deleting), [4, 1], "a trim waits for these deletions");
}

#[test]
fn an_older_level_discards_nothing() {
    let mut world = replicated(DISCARD_LEVEL - 1);
    world.apply(CreateGroup { node: NodeId(4), known: 1 }).unwrap();
    world.apply(AddReplica { group: NEW, node: NodeId(1) }).unwrap();
    fail(&mut world);
    assert!(world.apply(RETIRE).is_err());

    world.apply(CreateCoordinationGroup { node: NodeId(4) }).unwrap();
    assert!(!world.stored.contains_key(&RowKey::UnwrittenGroup.encode()));
}

#[test]
fn the_only_copy_of_shards_or_tables_is_never_discarded() {
    let mut with_shards = World::of_nodes(4);
    with_shards.active("orders", 40, START);
    let mut with_tables = World::of_nodes_and_groups(4, 1);
    with_tables.apply(CreateCoordinationGroup { node: NodeId(4) }).unwrap();
    with_tables.joined(1, 2);
    with_tables.joined(1, 3);
    for mut world in [with_shards, with_tables] {
        fail(&mut world);
        assert_eq!(world.apply(RETIRE), Err(RetireGroupError::Needed { group: NEW }));
    }
}

#[test]
fn an_unwritten_coordination_group_is_replaced_without_waiting_for_its_node() {
    let mut world = replicated(DISCARD_LEVEL);
    world.apply(CreateCoordinationGroup { node: NodeId(4) }).unwrap();
    assert_eq!(world.stored[&[54_u8][..]][..], [1, 0, 0, 0, 2]);
    assert_eq!(Catalog::load(world.stored.clone().into_iter()).unwrap(), world.catalog);

    fail(&mut world);
    assert!(plans_discard(&world, &Diagnosis::default()));
    world.apply(RETIRE).unwrap();
    assert_eq!(creation(&world, &[4]), Some(Step::CreateCoordinationGroup { node: NodeId(1) }));
}

#[test]
fn the_leader_of_the_coordination_group_leads_its_share_of_the_data_groups() {
    let mut world = World::of_nodes_and_groups(3, 6);
    world.apply(CreateCoordinationGroup { node: NodeId(1) }).unwrap();
    for group in 1..=7 {
        world.joined(group, 2);
        world.joined(group, 3);
    }
    let map = world.catalog.shard_map();
    let leaders: BTreeMap<_, _> = (1..).map(GroupId).zip([1, 1, 1, 2, 2, 3, 3].map(NodeId)).collect();
    let mut balancer = LeaderBalancer::new(&Thresholds::DEFAULT);
    let usage = Usage::default();
    let moves = balancer.plan(&map, &leaders, &BTreeSet::new(), &BTreeMap::new(), Some(&usage), Monotonic::ZERO);
    let [LeaderMove { group, to, .. }] = moves[..] else { panic!("{moves:?}") };
    assert_eq!((leaders[&group], world.group(group.0).replica(to).unwrap().node), (NodeId(1), NodeId(3)));
}

proptest! {
    #[test]
    fn the_coordination_group_is_discarded_only_if_no_map_has_permitted_a_write(
        changes in prop::collection::vec((1..=2_u32, 2..=3_u64), 0..8),
    ) {
        let mut world = replicated(DISCARD_LEVEL);
        world.apply(CreateCoordinationGroup { node: NodeId(1) }).unwrap();
        let mut was_writable = false;
        for (group, node) in changes {
            if let Some(replica) = world.group(group).replica_on(NodeId(node)) {
                world.left(group, replica.id);
                world.apply(ForgetReplica { group: GroupId(group), replica: replica.id }).unwrap();
            } else {
                world.joined(group, node);
            }
            was_writable |= world.group(2).members().count() >= world.group(1).members().count();
        }
        fail(&mut world);
        prop_assert_eq!(world.apply(RETIRE).is_err(), was_writable);
    }
}
