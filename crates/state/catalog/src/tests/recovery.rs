use super::world::{START, World, register};
use crate::*;
use anabranch_types::{GroupId, NodeId, ReplicaId};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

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

/// Resumes the group from the first of the `survivors`. Each next one has a shorter log.
fn resumed(lost: &[u64], survivors: &[u64]) -> World {
    let mut world = world(4);
    let recovery = world.catalog.next_recovery([1].into(), START);
    let generation = recovery.generation;
    world.apply(RecoverCatalog { survivor: NodeId(2), others: begin(generation, lost, survivors), recovery }).unwrap();
    for (&node, index) in survivors.iter().zip([9, 8, 7]) {
        report(&mut world, generation, node, (1, index));
    }
    world.apply(resume(generation)).unwrap();
    world
}

fn fallback_node(world: &World) -> Option<u64> {
    world.catalog.shard_map().fallback(GROUP).map(|own| own.node.0)
}

#[test]
fn the_second_latest_log_stays_until_the_third_node_has_a_copy() {
    let mut world = resumed(&[1], &[2, 3, 4]);
    let replica = world.group(1).replicas[2].id;
    world.apply(ForgetReplica { group: GROUP, replica }).unwrap();
    let steps = plan(&world.catalog.shard_map(), &PlacementOptions::default(), &BTreeMap::new());
    assert!(steps.contains(&Step::AddReplica { group: GROUP, node: NodeId(4) }), "{steps:?}");

    let replica = world.apply(AddReplica { group: GROUP, node: NodeId(4) }).unwrap().replica;
    assert_eq!(fallback_node(&world), Some(3));
    world.apply(ReplicaJoined { group: GROUP, replica }).unwrap();
    assert_eq!(fallback_node(&world), None);
}

#[test]
fn a_second_recovery_continues_from_the_fallback_and_from_no_other_retired_replica() {
    let mut world = resumed(&[1], &[4, 3, 2]);
    let kept = world.group(1).replicas[1].id;
    let generation = world.catalog.shard_map().generation() + 1;
    assert!(world.apply(begin(generation, &[4], &[2])).is_err());
    world.apply(begin(generation, &[4], &[3])).unwrap();
    assert_eq!(replica_on(&world, 3), kept);
}

#[test]
fn the_fallback_of_two_remaining_nodes_makes_room_for_the_second_copy() {
    assert_eq!(fallback_node(&resumed(&[1, 4], &[2, 3])), None);
}

#[test]
fn two_remaining_nodes_wait_for_the_second_copy() {
    let mut world = world(4);
    world.apply(begin(1, &[3, 4], &[2])).unwrap();
    report(&mut world, 1, 2, (1, 7));
    world.apply(resume(1)).unwrap();
    assert_eq!(world.catalog.shard_map().recovery(GROUP).unwrap().stage, RecoveryStage::Copying);
    world.joined(1, 1);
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
    assert!(rejection.to_string().contains("the catalog has no majority"), "{rejection}");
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

fn recover_catalog(world: &World) -> RecoverCatalog {
    let recovery = world.catalog.next_recovery(BTreeSet::new(), START);
    RecoverCatalog { survivor: NodeId(2), others: begin(recovery.generation, &[1, 3, 4], &[2]), recovery }
}

#[test]
fn an_observer_continues_the_catalog_above_the_ids_of_the_lost_history() {
    let mut lost = world(5);
    let lost_stream = lost.active("lost", 1, START);
    let lost_node = lost.apply(register(30)).unwrap().node;
    lost.apply(TakeGeneration { generation: 2 }).unwrap();

    let mut world = world(5);
    let command = recover_catalog(&world);
    world.apply(command.clone()).unwrap();
    let states = [1, 2, 3, 5].map(|node| world.state_on(0, node));
    assert_eq!(states, [None, Some(ReplicaState::Member), None, Some(ReplicaState::Observer)]);
    let map = world.catalog.shard_map();
    assert!(map.is_fenced(NodeId(1)) && map.is_halted(GROUP));
    assert!(map.version() > lost.catalog.shard_map().version() && map.generation() > 2);
    assert!(world.catalog.issued_ids().next_stream > lost_stream);
    assert!(world.apply(register(31)).unwrap().node > lost_node);

    assert!(world.apply(command).is_err(), "its generation is used");
    assert_eq!(Catalog::load(world.stored.clone().into_iter()).unwrap(), world.catalog);
}

#[test]
fn the_catalog_continues_neither_on_a_lost_node_nor_in_the_last_generation() {
    let mut world = world(5);
    let mut command = recover_catalog(&world);
    assert!(world.apply(RecoverCatalog { survivor: NodeId(3), ..command.clone() }).is_err());
    command.recovery.generation = 127;
    command.others.generation = 127;
    assert!(world.apply(command).unwrap_err().to_string().contains("--generation"));
}

#[test]
fn expiry_pauses_only_within_an_hour_of_the_recovery() {
    let at = |minutes: u64| START.plus(Duration::from_secs(minutes * 60));
    let recovery = World::bootstrapped().catalog.next_recovery(BTreeSet::new(), at(100));
    assert_eq!([0, 99, 159, 160].map(|minutes| recovery.pauses_expiry(at(minutes))), [false, true, true, false]);
}

#[test]
fn the_row_of_a_recovered_catalog_keeps_its_layout() {
    let time = anabranch_types::Timestamp::from_millis;
    let own =
        CatalogRecovery { generation: 3, began: time(4), marks: [5].into(), skipped_entries: 6, counted_from: time(7) };
    let row = crate::recovery::Recovery { generation: 3, catalog: Some(own), ..Default::default() };
    let number = |value: u8, bytes: usize| [vec![0; bytes - 1], vec![value]].concat();
    let fields = [(2, 1), (3, 1), (0, 4), (0, 4), (1, 1), (3, 1), (4, 8), (1, 4), (5, 16), (6, 8), (7, 8)];
    let bytes = fields.map(|(value, bytes)| number(value, bytes)).concat();
    assert_eq!(crate::rows::encode_value(&row), bytes);
    assert_eq!(crate::rows::decode_value(&bytes), Ok(row));
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(25), ..ProptestConfig::default() })]

    #[test]
    fn a_second_restore_starts_above_all_entries_of_the_first(
        age_s in 0..20 * 365 * 86_400u64, between_s in prop_oneof![1..100u64, 1..365 * 86_400u64],
    ) {
        let catalog = World::bootstrapped().catalog;
        let restore = |seconds| catalog.next_recovery([1].into(), START.plus(Duration::from_secs(seconds)));
        let first = restore(age_s);
        let second = restore(age_s + between_s);
        let reached = (first.generation, first.skipped_entries + between_s * 30_000);
        prop_assert!((second.generation, second.skipped_entries) > reached);
        prop_assert!(second.generation < 100 && second.skipped_entries < AGED_LOG_INDEX);
    }
}
