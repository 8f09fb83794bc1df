use super::world::{START, World};
use crate::*;
use anabranch_types::{GroupId, NodeId, ReplicaId};
use proptest::prelude::*;
use std::collections::BTreeMap;

const GROUP: GroupId = GroupId(1);

/// Node 1 is the catalog's only voter. The group has members on nodes 2, 3 and 4.
fn world(nodes: u64) -> World {
    let mut world = World::of_nodes(nodes);
    for node in 2..=4 {
        world.joined(1, node);
    }
    world.left(1, replica_on(&world, 1));
    let replica = world.group(1).replicas[0].id;
    world.apply(ForgetReplica { group: GROUP, replica }).unwrap();
    world
}

fn replica_on(world: &World, node: u64) -> ReplicaId {
    world.group(1).replica_on(NodeId(node)).unwrap().id
}

fn begin(generation: u8, lost: &[u64], survivors: &[u64]) -> BeginRecovery {
    let nodes = |ids: &[u64]| ids.iter().copied().map(NodeId).collect();
    BeginRecovery { generation, lost_nodes: nodes(lost), groups: [(GROUP, nodes(survivors))].into() }
}

fn report(world: &mut World, generation: u8, node: u64, (term, index): (u64, u64)) {
    let replica = replica_on(world, node);
    world.apply(SurvivorStopped { group: GROUP, generation, replica, end: LogEnd { term, index } }).unwrap();
}

fn resume(generation: u8) -> ResumeGroup {
    ResumeGroup { group: GROUP, generation, newest_arrival: Some(START) }
}

#[test]
fn a_recovery_stays_above_a_generation_that_a_group_has_taken() {
    let mut world = world(6);
    for generation in [3, 2] {
        world.apply(TakeGeneration { generation }).unwrap();
    }
    assert!(world.apply(TakeGeneration { generation: 127 }).is_err());
    assert!(world.apply(begin(3, &[2, 3], &[4])).is_err());
    world.apply(begin(4, &[2, 3], &[4])).unwrap();
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn the_latest_log_continues_and_the_other_stays_until_then(ends in [(0..3u64, 0..3u64), (0..3u64, 0..3u64)]) {
        let mut world = world(6);
        world.apply(AddReplica { group: GROUP, node: NodeId(5) }).unwrap();
        world.apply(begin(1, &[3, 4], &[2, 5])).unwrap();
        report(&mut world, 1, 2, ends[0]);
        prop_assert!(world.apply(resume(1)).is_err());
        report(&mut world, 1, 5, ends[1]);
        report(&mut world, 1, 2, (9, 9));
        prop_assert_eq!(world.group(1).members().count(), 2);

        let (best, other) = if ends[0] > ends[1] { (2, 5) } else { (5, 2) };
        let old = replica_on(&world, best);
        world.apply(resume(1)).unwrap();
        prop_assert!(replica_on(&world, best) > old);
        prop_assert_eq!(world.state_on(1, other), Some(ReplicaState::Retired));
    }
}

#[test]
fn a_group_gets_no_replica_while_it_is_halted_and_no_write_before_its_second_member() {
    let mut world = world(5);
    let grows = |world: &World| {
        let steps = plan(&world.catalog.shard_map(), &PlacementOptions::default(), &BTreeMap::new());
        steps.iter().any(|step| matches!(step, Step::AddReplica { group: GROUP, .. }))
    };
    world.apply(begin(1, &[3, 4], &[2])).unwrap();
    assert!(!grows(&world) && !world.catalog.shard_map().is_available(GROUP));
    report(&mut world, 1, 2, (1, 7));
    world.apply(resume(1)).unwrap();
    assert!(grows(&world) && world.catalog.shard_map().is_recovering(GROUP));
    world.joined(1, 5);
    assert!(!world.catalog.shard_map().is_recovering(GROUP));

    let finished = world.catalog.clone();
    world.apply(begin(1, &[3, 4], &[2])).unwrap();
    world.apply(resume(1)).unwrap();
    assert_eq!(world.catalog, finished);
}

#[test]
fn two_remaining_nodes_wait_for_no_copy() {
    let mut world = world(4);
    world.apply(begin(1, &[3, 4], &[2])).unwrap();
    report(&mut world, 1, 2, (1, 7));
    world.apply(resume(1)).unwrap();
    assert_eq!(world.catalog.shard_map().recovery(GROUP).unwrap().stage, RecoveryStage::Finished);
}

#[test]
fn a_recovery_that_loses_its_survivor_starts_over_and_ignores_late_reports() {
    let mut world = world(6);
    world.apply(begin(1, &[3, 4], &[2])).unwrap();
    report(&mut world, 1, 2, (1, 7));
    world.apply(begin(2, &[2], &[6])).unwrap();
    report(&mut world, 2, 6, (0, 0));
    world.apply(resume(1)).unwrap();
    assert!(world.catalog.shard_map().is_halted(GROUP));
    world.apply(resume(2)).unwrap();
    assert_eq!(world.group(1).replicas.iter().map(|replica| replica.node.0).collect::<Vec<_>>(), [6]);
}

#[test]
fn a_fenced_node_stays_lost_and_is_not_told_to_delete_its_replica() {
    let mut world = world(5);
    world.apply(begin(1, &[3, 4], &[2])).unwrap();
    let Node { id: node, incarnation, addresses, feature_level, .. } = world.node(3);
    world.apply(UpdateNode { node, incarnation, addresses, feature_level }).unwrap();
    assert_eq!((world.node(3).state, world.state_on(1, 3)), (NodeState::Lost, None));
}

#[test]
fn the_catalogs_majority_cannot_be_given_up() {
    let rejection = world(5).apply(begin(1, &[1, 3], &[2])).unwrap_err();
    assert!(rejection.to_string().contains("backup salvage"), "{rejection}");
}

#[test]
fn restores_and_recoveries_never_share_a_generation() {
    let mut world = world(5);
    world.apply(begin(1, &[3, 4], &[2])).unwrap();
    let streams = [(super::world::ACCOUNT, super::world::stream_name("orders"))];
    let restore = |generation| BeginStreamRestore { backup: "b".into(), generation, streams: streams.clone().into() };
    assert!(world.apply(restore(1)).is_err());
    world.apply(restore(2)).unwrap();
    let rejection = world.apply(begin(3, &[2], &[5])).unwrap_err();
    assert!(rejection.to_string().contains("cancel-restore"), "{rejection}");
    world.apply(FinishRestore { backup: "b".into() }).unwrap();
    assert!(world.apply(begin(2, &[2], &[5])).is_err());
    world.apply(begin(3, &[2], &[5])).unwrap();
}
