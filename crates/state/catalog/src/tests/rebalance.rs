//! Rebalancing a stream, and steering new shards away from busy groups.

use super::resharding::*;
use super::world::*;
use crate::*;
use anabranch_types::Monotonic;
use anabranch_types::*;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

fn add_groups(world: &mut World, count: u32) {
    for _ in 0..count {
        let known = world.catalog.shard_map().data_groups().count() as u32;
        world.apply(CreateGroup { node: NodeId(1), known }).expect("an active node");
    }
}

fn moves(world: &World, uid: StreamUid) -> Vec<ShardMove> {
    let map = world.catalog.shard_map();
    let responsive = map.nodes().map(|node| node.id).collect();
    rebalance_moves(&map, &world.stream(uid), &responsive, &BTreeMap::new())
}

fn shift(shard: u32, group: u32) -> ShardMove {
    ShardMove { shard: ShardId(shard), group: GroupId(group) }
}

fn command(uid: StreamUid, request: u128, moves: &[ShardMove]) -> RebalanceStream {
    RebalanceStream { uid, moves: moves.to_vec(), request: RequestId(request) }
}

/// Runs one round of at most `steps_max` steps after a restart, or finishes. Returns whether it ran a round.
fn advance(world: &mut World, uid: StreamUid, steps_max: usize) -> bool {
    world.catalog = Catalog::load(world.stored.clone().into_iter()).expect("its own rows");
    let stream = world.stream(uid);
    let (request, mut steps) = (stream.scaling().expect("under way").request, stream.rebalance_steps());
    if steps.is_empty() {
        world.apply(FinishScaling { uid, request }).expect("the count is as before");
        return false;
    }
    steps.truncate(steps_max);
    world.apply(ContinueScaling { uid, request, steps, now: at(1) }).expect("planned");
    world.seal(uid).expect("in preparation");
    world.commit(uid, at(1)).expect("sealed");
    true
}

fn ranges(stream: &StreamMap) -> Vec<HashKeyRange> {
    stream.open_shards().map(|shard| shard.range).collect()
}

fn shards_by_group(stream: &StreamMap) -> BTreeMap<u32, u32> {
    let mut counts = BTreeMap::new();
    for shard in stream.open_shards() {
        *counts.entry(shard.group.0).or_insert(0) += 1;
    }
    counts
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, rng_seed: prop::test_runner::RngSeed::Fixed(28), ..ProptestConfig::default() })]

    #[test]
    fn a_rebalance_keeps_the_ranges_and_leaves_nothing_to_do(
        shards in 1..24u32, others in 1..30u32, old in 1..4u32, new in 0..4u32, steps_max in 1..6usize,
    ) {
        let mut world = World::of_nodes_and_groups(1, old);
        let uid = world.active("s", shards, START);
        world.active("others", others, START);
        add_groups(&mut world, new);
        let (before, planned) = (world.stream(uid), moves(&world, uid));
        if !planned.is_empty() {
            world.apply(command(uid, 1, &planned)).expect("planned");
            while advance(&mut world, uid, steps_max) {
                prop_assert!(world.stream(uid).open_count() <= shards + steps_max as u32);
            }
        }
        let after = world.stream(uid);
        prop_assert_eq!((after.stream.status, after.is_rebalancing()), (StreamStatus::Active, false));
        prop_assert_eq!(ranges(&after), ranges(&before));
        for one in &planned {
            let range = before.shard(one.shard).expect("a shard").range;
            prop_assert_eq!(after.route(range.start()).group, one.group);
        }
        // KCL rejects an only child that does not have two parents.
        for shard in after.shards() {
            let children: Vec<&Shard> = after.children(shard.id).collect();
            prop_assert!(children.len() != 1 || children[0].parents.adjacent().is_some());
        }
        let counts = shards_by_group(&after);
        prop_assert!(counts.len() as u32 >= shards.div_ceil(4).min(old + new), "{:?}", counts);
        prop_assert!(counts.values().all(|one| counts.values().all(|other| one.abs_diff(*other) <= 1)), "{:?}", counts);
        prop_assert_eq!(moves(&world, uid), Vec::<ShardMove>::new());
    }
}

#[test]
fn only_the_surplus_of_each_group_moves_to_a_new_group() {
    let mut world = World::bootstrapped();
    let uid = world.active("s", 12, START);
    assert_eq!(moves(&world, uid), []);
    add_groups(&mut world, 1);
    assert_eq!(moves(&world, uid), [shift(0, 3), shift(1, 3), shift(2, 3), shift(3, 3)]);
    let (map, silent) = (world.catalog.shard_map(), BTreeSet::new());
    assert_eq!(rebalance_moves(&map, &world.stream(uid), &silent, &BTreeMap::new()), [], "group 3 has no majority");
}

#[test]
fn a_small_stream_leaves_only_a_crowded_group() {
    for (others, expected) in [(4, vec![]), (12, vec![shift(0, 2)])] {
        let mut world = World::of_nodes_and_groups(1, 1);
        let uid = world.active("s", 1, START);
        world.active("others", others, START);
        add_groups(&mut world, 1);
        assert_eq!(moves(&world, uid), expected);
    }
}

#[test]
fn a_rebalance_prefers_a_group_whose_leader_has_none_of_the_stream() {
    let mut world = World::of_nodes_and_groups(1, 1);
    let uid = world.active("s", 8, START);
    add_groups(&mut world, 2);
    let leaders = [(1, 1), (2, 1), (3, 2)].map(|(group, node)| (GroupId(group), NodeId(node))).into();
    let planned = rebalance_moves(&world.catalog.shard_map(), &world.stream(uid), &[NodeId(1)].into(), &leaders);
    assert_eq!(planned.iter().map(|one| one.group.0).collect::<Vec<_>>(), [3; 4]);
}

#[test]
fn groups_are_pending_until_every_node_has_its_share() {
    let mut world = World::of_nodes_and_groups(4, 6);
    let pending = |world: &World, nodes: u64| {
        pending_groups(&world.catalog.shard_map(), &PlacementOptions::default(), &(1..=nodes).map(NodeId).collect())
    };
    assert_eq!([2, 3, 4].map(|nodes| pending(&world, nodes)), [0, 8, 8]);
    for group in 1..=6 {
        world.joined(group, 2);
        world.joined(group, 3);
    }
    assert_eq!(pending(&world, 4), 2);
}

#[test]
fn rebalances_are_deduplicated_and_leave_the_daily_quota_alone() {
    let mut world = World::bootstrapped();
    let uid = world.active("s", 1, START);
    for nth in 0..=crate::limits::SCALINGS_PER_DAY as u32 {
        let call = command(uid, nth.into(), &[shift(3 * nth, 2 - nth % 2)]);
        let begun = world.apply(call.clone()).expect("an active stream");
        while advance(&mut world, uid, 64) {}
        assert_eq!(world.apply(call), Ok(begun));
        assert_eq!(world.stream(uid).stream.status, StreamStatus::Active);
    }
    world.scale(uid, 100, 2, at(2)).expect("the first of the day");
}

#[test]
fn an_aborted_rebalance_leaves_an_active_stream_that_scales_normally() {
    let mut world = World::bootstrapped();
    let uid = world.active("s", 1, START);
    world.apply(command(uid, 1, &[shift(0, 2)])).expect("an active stream");
    let busy = RebalanceStreamError::Status { status: StreamStatus::Updating };
    assert_eq!(world.apply(command(uid, 2, &[shift(0, 2)])), Err(busy));
    world.apply(AbortReshard { uid, request: RequestId(1) }).expect("between rounds");
    world.scale(uid, 3, 2, at(1)).expect("an active stream");
    assert!(!world.stream(uid).is_rebalancing());
}

#[test]
fn invalid_moves_are_rejected() {
    let mut world = World::bootstrapped();
    let uid = world.active("s", 1, START);
    world.resharded(uid, &[split(0, HashKey(2))], at(1));
    let mut reason = |moves: &[ShardMove]| match world.apply(command(uid, 1, moves)) {
        Err(RebalanceStreamError::Steps { reason }) => reason,
        other => panic!("{other:?}"),
    };
    assert_eq!(reason(&[]), StepsError::NoSteps);
    assert_eq!(reason(&[shift(0, 2)]), StepsError::Closed { shard: ShardId(0) });
    assert_eq!(reason(&[shift(9, 2)]), StepsError::NoShard { shard: ShardId(9) });
    assert_eq!(reason(&[shift(2, 1), shift(2, 2)]), StepsError::Repeated { shard: ShardId(2) });
    assert!(matches!(reason(&[shift(1, 2)]), StepsError::HashKey { .. }), "two hash keys cannot be split");
    for group in [0, 3] {
        let rejected = RebalanceStreamError::NoGroup { group: GroupId(group) };
        assert_eq!(world.apply(command(uid, 1, &[shift(2, group)])), Err(rejected));
    }
}

#[test]
fn the_new_commands_have_their_layouts_and_wait_for_feature_level_11() {
    let (rebalance, busy) = (command(StreamUid(1), 7, &[shift(2, 3)]), SetBusyGroups { groups: [GroupId(2)].into() });
    let fields: [&[u8]; 5] =
        [&[1, 60], &1u64.to_be_bytes(), &[0, 0, 0, 1], &[0, 0, 0, 2, 0, 0, 0, 3], &7u128.to_be_bytes()];
    assert_eq!(rebalance.encode(), fields.concat());
    assert_eq!(busy.encode()[..], [1, 61, 0, 0, 0, 1, 0, 0, 0, 2]);
    let mut world = World::default();
    world.apply(Bootstrap { feature_level: 10, ..bootstrap(2) }).expect("the first bootstrap");
    assert_eq!(world.apply(rebalance), Err(RebalanceStreamError::FeatureLevel { cluster: 10, needed: 11 }));
    assert_eq!(world.apply(busy), Err(SetBusyGroupsError::FeatureLevel { cluster: 10, needed: 11 }));
}

#[test]
fn new_shards_avoid_busy_groups_while_enough_others_exist() {
    let mut world = World::bootstrapped();
    let set = |world: &mut World, groups: &[u32]| {
        world.apply(SetBusyGroups { groups: groups.iter().copied().map(GroupId).collect() })
    };
    assert_eq!(set(&mut world, &[3]), Err(SetBusyGroupsError::NoGroup { group: GroupId(3) }));
    let recorded = set(&mut world, &[1]);
    assert_eq!(set(&mut world, &[1]), recorded);
    assert_eq!(Catalog::load(world.stored.clone().into_iter()).as_ref(), Ok(&world.catalog));
    let (small, large) = (world.active("small", 2, START), world.active("large", 8, START));
    assert_eq!(shards_by_group(&world.stream(small)), BTreeMap::from([(2, 2)]));
    assert_eq!(shards_by_group(&world.stream(large)), BTreeMap::from([(1, 5), (2, 3)]));
    set(&mut world, &[]).expect("no group is busy");
    let later = world.active("later", 1, START);
    assert_eq!(shards_by_group(&world.stream(later)), BTreeMap::from([(1, 1)]));
}

#[test]
fn a_group_becomes_busy_far_above_the_mean_and_stays_so_until_it_is_near() {
    let mut world = World::bootstrapped();
    let is_busy = |world: &World, first: GroupUsage, capacity: u64| {
        let second = GroupUsage { bytes: 10 << 30, traffic: 10 << 20 };
        let groups = [(GroupId(1), first), (GroupId(2), second)].into();
        let usage = Usage { groups, capacities: [(NodeId(1), capacity)].into(), ..Usage::default() };
        busy_groups(&world.catalog.shard_map(), &usage).contains(&GroupId(1))
    };
    let verdicts = |world: &World| {
        let of_traffic =
            [15, 28, 50].map(|mib| is_busy(world, GroupUsage { bytes: 10 << 30, traffic: mib << 20 }, u64::MAX));
        let of_bytes =
            [15, 28, 50].map(|gib| is_busy(world, GroupUsage { bytes: gib << 30, traffic: 10 << 20 }, u64::MAX));
        let of_disk =
            [30, 24, 21].map(|gib| is_busy(world, GroupUsage { bytes: 10 << 30, traffic: 10 << 20 }, gib << 30));
        [of_traffic, of_bytes, of_disk]
    };
    assert_eq!(verdicts(&world), [[false, false, true]; 3]);
    world.apply(SetBusyGroups { groups: [GroupId(1)].into() }).expect("a data group");
    assert_eq!(verdicts(&world), [[false, true, true]; 3]);
}

#[test]
fn an_aged_group_gets_no_new_shards_loses_its_open_ones_and_is_forgotten_when_it_retires() {
    let mark = |group| MarkAgedGroup { group: GroupId(group) };
    assert_eq!(mark(2).encode()[..], [1, 135, 0, 0, 0, 2]);
    let mut released = World::default();
    released.apply(Bootstrap { feature_level: 22, ..bootstrap(2) }).expect("the first bootstrap");
    assert_eq!(released.apply(mark(1)), Err(MarkAgedGroupError::FeatureLevel { cluster: 22, needed: 23 }));

    let mut world = World::default();
    world.apply(Bootstrap { feature_level: 23, ..bootstrap(2) }).expect("the first bootstrap");
    let earlier = world.active("earlier", 8, START);
    assert_eq!(world.apply(mark(0)), Err(MarkAgedGroupError::NoGroup { group: GroupId(0) }));
    let recorded = world.apply(mark(1));
    assert_eq!(world.apply(mark(1)), recorded);
    assert_eq!(world.stored[&crate::rows::RowKey::AgedGroups.encode()][..], [1, 0, 0, 0, 1, 0, 0, 0, 1]);
    assert_eq!(Catalog::load(world.stored.clone().into_iter()).as_ref(), Ok(&world.catalog));

    let later = world.active("later", 8, START);
    assert_eq!(shards_by_group(&world.stream(later)), BTreeMap::from([(2, 8)]));
    assert_eq!(moves(&world, earlier), [0, 2, 4, 6].map(|shard| shift(shard, 2)));

    add_groups(&mut world, 1);
    world.apply(mark(3)).expect("a data group");
    world.apply(RetireGroup { group: GroupId(3) }).expect("it is empty");
    assert!(!world.catalog.shard_map().is_aged(GroupId(3)));
}

#[test]
fn a_single_node_replaces_an_aged_group_and_retires_it_once_it_is_empty() {
    let settled_steps = |world: &World| {
        let map = world.catalog.shard_map();
        let mut balancer = Balancer::new(PlacementOptions::default());
        let [_, later] = [0, 600].map(|second| {
            let now = PlanTime { monotonic: Monotonic::from_secs(second), wall: START };
            balancer.plan(&map, &BTreeMap::new(), &Usage::default(), &Diagnosis::default(), &BTreeMap::new(), now)
        });
        later
    };
    let mut world = World::bootstrapped();
    world.active("s", 8, START);
    world.apply(MarkAgedGroup { group: GroupId(1) }).expect("a data group");
    assert_eq!(settled_steps(&world), [Step::CreateGroup { node: NodeId(1), known: 2 }]);
    add_groups(&mut world, 1);
    assert_eq!(settled_steps(&world), []);
    world.delete("s");
    assert_eq!(settled_steps(&world), [Step::RetireGroup { group: GroupId(1) }]);
}
