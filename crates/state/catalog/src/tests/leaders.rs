//! Leadership transfers and balancing.

use super::world::*;
use crate::*;
use anabranch_types::Monotonic;
use anabranch_types::*;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

type Leaders = BTreeMap<GroupId, NodeId>;

fn moves_with(
    map: &ShardMap,
    leaders: &Leaders,
    down: &BTreeSet<NodeId>,
    faults: &BTreeMap<ReplicaId, ReplicaFault>,
) -> Vec<LeaderMove> {
    LeaderBalancer::new(&Thresholds::DEFAULT).plan(map, leaders, down, faults, Some(&Usage::default()), Monotonic::ZERO)
}

/// Plans transfers with no replica faults.
fn leader_moves(map: &ShardMap, leaders: &Leaders, down: &BTreeSet<NodeId>) -> Vec<LeaderMove> {
    moves_with(map, leaders, down, &BTreeMap::new())
}

fn hand_over(map: &ShardMap, leaders: &mut Leaders, moves: &[LeaderMove]) {
    let mut groups = BTreeSet::new();
    for LeaderMove { group, to, fallbacks: _ } in moves {
        assert!(groups.insert(*group), "one handover for each group: {moves:?}");
        let successor = map.group(*group).and_then(|group| group.replica(*to)).expect("a replica of the group");
        assert_eq!(successor.state, ReplicaState::Member);
        assert_eq!(map.node(successor.node).map(|node| node.state), Some(NodeState::Active));
        assert_ne!(leaders.insert(*group, successor.node), Some(successor.node), "it leads already");
    }
}

/// Applies transfers until none is planned.
fn settle(map: &ShardMap, leaders: &mut Leaders, down: &BTreeSet<NodeId>) {
    for _ in 0..=2 * leaders.len() {
        let moves = leader_moves(map, leaders, down);
        if moves.is_empty() {
            return;
        }
        hand_over(map, leaders, &moves);
    }
    panic!("no end: {:?}", leader_moves(map, leaders, down));
}

fn counts(map: &ShardMap, leaders: &Leaders, down: &BTreeSet<NodeId>) -> BTreeMap<NodeId, usize> {
    let active = map.nodes().filter(|node| node.state == NodeState::Active && !down.contains(&node.id));
    let count = |node: NodeId| leaders.values().filter(|leader| **leader == node).count();
    active.map(|node| (node.id, count(node.id))).collect()
}

/// Every group has a member on each of the nodes in `on`.
fn world(nodes: u64, groups: u32, on: impl Fn(u32, u64) -> bool) -> World {
    let mut world = World::of_nodes_and_groups(nodes, groups);
    for group in 1..=groups {
        for node in (2..=nodes).filter(|node| on(group, *node)) {
            world.joined(group, node);
        }
    }
    world
}

fn all_led_by(map: &ShardMap, node: u64) -> Leaders {
    map.groups().skip(1).map(|group| (group.id, NodeId(node))).collect()
}

#[test]
fn leaders_are_balanced_within_one_and_then_stay() {
    let world = world(3, 8, |_, _| true);
    let map = world.catalog.shard_map();
    let mut leaders = all_led_by(&map, 1);
    settle(&map, &mut leaders, &BTreeSet::new());
    let counts = counts(&map, &leaders, &BTreeSet::new());
    assert_eq!(counts.values().sum::<usize>(), 8);
    assert!(counts.values().all(|count| (2..=3).contains(count)), "{counts:?}");
}

#[test]
fn from_any_leaders_each_node_gets_one_group_of_each_large_stream_and_two_in_all() {
    let mut world = World::limited();
    for name in ["first", "second"] {
        world.active(name, 36, START);
        let map = world.catalog.shard_map();
        for start in 0..3_u64.pow(5) {
            let mut leaders: Leaders =
                (0..6).map(|nth| (GroupId(nth + 1), NodeId(start / 3_u64.pow(nth) % 3 + 1))).collect();
            settle(&map, &mut leaders, &BTreeSet::new());

            assert!(counts(&map, &leaders, &BTreeSet::new()).values().all(|count| *count == 2), "{leaders:?}");
            for stream in map.streams() {
                let nodes: BTreeSet<NodeId> = stream.open_shards().map(|shard| leaders[&shard.group]).collect();
                assert_eq!(nodes.len(), 3, "{leaders:?}");
            }
        }
    }
}

#[test]
fn few_leaders_move_at_a_time_for_balance() {
    let world = world(3, 30, |_, _| true);
    let map = world.catalog.shard_map();
    assert_eq!(leader_moves(&map, &all_led_by(&map, 1), &BTreeSet::new()).len(), 4);
}

#[test]
fn all_leaders_leave_a_drained_node_at_once_and_stay_away() {
    let mut world = world(3, 8, |_, _| true);
    world.set_state(1, NodeState::Draining).expect("it was active");
    let map = world.catalog.shard_map();
    let mut leaders = all_led_by(&map, 1);
    let moves = leader_moves(&map, &leaders, &BTreeSet::new());
    hand_over(&map, &mut leaders, &moves);
    assert_eq!(counts(&map, &leaders, &BTreeSet::new()), BTreeMap::from([(NodeId(2), 4), (NodeId(3), 4)]));
    assert_eq!(leader_moves(&map, &leaders, &BTreeSet::new()), []);
}

#[test]
fn a_leader_that_must_step_down_has_every_other_member_as_a_fallback() {
    let mut world = world(3, 2, |_, _| true);
    world.set_state(1, NodeState::Draining).expect("it was active");
    let map = world.catalog.shard_map();
    for step in leader_moves(&map, &all_led_by(&map, 1), &BTreeSet::new()) {
        let group = map.group(step.group).expect("a group");
        let requested: BTreeSet<ReplicaId> = step.fallbacks.iter().copied().chain([step.to]).collect();
        let able: BTreeSet<ReplicaId> =
            group.members().filter(|member| member.node != NodeId(1)).map(|member| member.id).collect();
        assert_eq!((requested, step.fallbacks.len()), (able, 1));
    }
}

#[test]
fn a_leader_that_may_stay_has_no_fallbacks() {
    let world = world(3, 8, |_, _| true);
    let map = world.catalog.shard_map();
    let moves = leader_moves(&map, &all_led_by(&map, 1), &BTreeSet::new());
    assert!(!moves.is_empty() && moves.iter().all(|step| step.fallbacks.is_empty()), "{moves:?}");
}

#[test]
fn the_only_member_keeps_leading_on_any_node() {
    let mut world = World::of_nodes(2);
    world.set_state(1, NodeState::Draining).expect("it was active");
    let map = world.catalog.shard_map();
    assert_eq!(leader_moves(&map, &all_led_by(&map, 1), &BTreeSet::new()), []);
}

#[test]
fn a_leaving_replica_hands_over() {
    let mut world = world(2, 1, |_, _| true);
    let leaving = world.group(1).replica_on(NodeId(1)).map(|own| own.id).expect("a member");
    world.apply(RemoveReplica { group: GroupId(1), replica: leaving }).expect("not the last");
    let map = world.catalog.shard_map();
    let moves = leader_moves(&map, &all_led_by(&map, 1), &BTreeSet::new());
    let successor = world.group(1).replica_on(NodeId(2)).map(|own| own.id).expect("a member");
    assert_eq!(moves, [LeaderMove { group: GroupId(1), to: successor, fallbacks: Vec::new() }]);
}

#[test]
fn a_node_that_is_down_gets_no_leader() {
    let world = world(3, 8, |_, _| true);
    let map = world.catalog.shard_map();
    let (mut leaders, down) = (all_led_by(&map, 1), BTreeSet::from([NodeId(2)]));
    settle(&map, &mut leaders, &down);
    assert_eq!(counts(&map, &leaders, &down), BTreeMap::from([(NodeId(1), 4), (NodeId(3), 4)]));
    assert!(!leaders.values().any(|node| *node == NodeId(2)));
}

#[test]
fn all_leaders_leave_a_node_that_is_excluded_for_its_clock() {
    let world = world(3, 8, |_, _| true);
    let map = world.catalog.shard_map();
    let (mut leaders, down) = (all_led_by(&map, 1), BTreeSet::from([NodeId(1)]));
    let moves = leader_moves(&map, &leaders, &down);
    hand_over(&map, &mut leaders, &moves);
    assert_eq!(counts(&map, &leaders, &down), BTreeMap::from([(NodeId(2), 4), (NodeId(3), 4)]));
}

#[test]
fn a_corrupt_replica_hands_over_and_gets_no_leadership_back() {
    let world = world(2, 4, |_, _| true);
    let map = world.catalog.shard_map();
    let on_node_1 = |group| world.group(group).replica_on(NodeId(1)).map(|own| (own.id, ReplicaFault::Corrupt));
    let (mut leaders, damaged) = (all_led_by(&map, 1), (1..=4).filter_map(on_node_1).collect());
    let moves = moves_with(&map, &leaders, &BTreeSet::new(), &damaged);
    hand_over(&map, &mut leaders, &moves);
    assert_eq!(leaders, all_led_by(&map, 2));
    assert_eq!(moves_with(&map, &leaders, &BTreeSet::new(), &damaged), []);
}

#[test]
fn a_corrupt_replica_is_preferred_to_one_on_an_ineligible_node() {
    let mut world = world(3, 1, |_, _| true);
    let others = world.group(1).replicas.into_iter().filter(|member| member.node != NodeId(1));
    let damaged: BTreeMap<ReplicaId, ReplicaFault> = others.map(|member| (member.id, ReplicaFault::Corrupt)).collect();
    let map = world.catalog.shard_map();
    let (leaders, nobody) = (all_led_by(&map, 1), BTreeSet::new());
    assert_eq!(moves_with(&map, &leaders, &nobody, &damaged), [], "an intact replica may lead");
    let of_a_wrong_clock = moves_with(&map, &leaders, &BTreeSet::from([NodeId(1)]), &damaged);
    world.set_state(1, NodeState::Draining).expect("it was active");
    let map = world.catalog.shard_map();
    let of_a_draining_node = moves_with(&map, &leaders, &nobody, &damaged);
    for moves in [of_a_wrong_clock, of_a_draining_node] {
        assert!(
            matches!(&moves[..], [step] if damaged.contains_key(&step.to) && step.fallbacks.len() == 1),
            "{moves:?}"
        );
    }
    let after: Leaders = [(GroupId(1), NodeId(2))].into();
    assert_eq!(moves_with(&map, &after, &nobody, &damaged), [], "and none gives it to the other");
}

#[test]
fn a_corrupt_replica_hands_over_to_a_node_that_rejects_writes_as_a_last_resort() {
    let world = world(3, 1, |_, _| true);
    let (map, nobody) = (world.catalog.shard_map(), BTreeSet::new());
    let fault_on = |node| if node == NodeId(1) { ReplicaFault::Corrupt } else { ReplicaFault::RejectsWrites };
    let mut faults: BTreeMap<ReplicaId, ReplicaFault> =
        world.group(1).members().map(|member| (member.id, fault_on(member.node))).collect();
    let moves = moves_with(&map, &all_led_by(&map, 1), &nobody, &faults);
    assert!(matches!(&moves[..], [step] if faults[&step.to] == ReplicaFault::RejectsWrites), "{moves:?}");
    assert_eq!(moves_with(&map, &all_led_by(&map, 2), &nobody, &faults), [], "the other one is no better");
    let better = world.group(1).replica_on(NodeId(3)).map(|own| own.id).expect("a member");
    faults.remove(&better);
    let moves = moves_with(&map, &all_led_by(&map, 2), &nobody, &faults);
    assert_eq!(moves, [LeaderMove { group: GroupId(1), to: better, fallbacks: Vec::new() }]);
}

#[test]
fn leaders_are_balanced_through_an_intermediate_node() {
    // Node 1 leads four groups that only node 2 could take; node 2 leads two that node 3 could.
    let world = world(3, 6, |group, node| if group <= 4 { node == 2 } else { true });
    let map = world.catalog.shard_map();
    let mut leaders: Leaders = (1..=4).map(|group| (GroupId(group), NodeId(1))).collect();
    leaders.extend((5..=6).map(|group| (GroupId(group), NodeId(2))));
    settle(&map, &mut leaders, &BTreeSet::new());
    assert!(counts(&map, &leaders, &BTreeSet::new()).values().all(|count| *count == 2), "{leaders:?}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn transfers_terminate_and_leave_no_leader_on_an_ineligible_node(
        nodes in 1..6u64, groups in 1..12u32, placed in any::<[u64; 12]>(), led in any::<[u64; 12]>(),
        states in proptest::collection::vec(0..6u8, 6), down in proptest::option::of(1..6u64),
    ) {
        let mut world = world(nodes, groups, |group, node| placed[group as usize - 1] >> node & 1 == 1);
        for (node, state) in (1..=nodes).zip(states) {
            let states = [NodeState::Draining, NodeState::Decommissioning, NodeState::Lost];
            if let Some(state) = states.get(usize::from(state)) {
                // The last active node may reject the change.
                let _ = world.set_state(node, *state);
            }
        }
        let (map, down) = (world.catalog.shard_map(), down.map(NodeId).into_iter().collect::<BTreeSet<_>>());
        let mut leaders = Leaders::new();
        for group in map.groups().skip(1) {
            let members: Vec<_> = group.members().collect();
            let leader = members[(led[group.id.0 as usize - 1] % members.len() as u64) as usize];
            leaders.insert(group.id, leader.node);
        }
        settle(&map, &mut leaders, &down);
        let counts = counts(&map, &leaders, &down);
        for (group, leader) in &leaders {
            let members: Vec<_> = map.group(*group).expect("a group").members().map(|member| member.node).collect();
            let able: Vec<_> = members.iter().filter(|node| counts.contains_key(node)).collect();
            prop_assert!(able.is_empty() || counts.contains_key(leader));
            for successor in able.into_iter().filter(|_| counts.contains_key(leader)) {
                prop_assert!(counts[successor] + 1 >= counts[leader], "{} of {:?}", leader, counts);
            }
        }
    }
}

/// Traffic in MiB/s for the groups from 1 on.
fn traffic(rates: impl IntoIterator<Item = u64>) -> Usage {
    let groups = (1..).map(GroupId).zip(rates.into_iter().map(|rate| GroupUsage { bytes: 0, traffic: rate << 20 }));
    Usage { weights: groups.collect(), ..Usage::default() }
}

/// Plans transfers for traffic that has lasted.
fn traffic_moves(map: &ShardMap, leaders: &Leaders, usage: &Usage) -> Vec<LeaderMove> {
    let mut balancer = LeaderBalancer::new(&Thresholds::DEFAULT);
    let mut plan = |now| balancer.plan(map, leaders, &BTreeSet::new(), &BTreeMap::new(), Some(usage), now);
    plan(Monotonic::ZERO);
    plan(Monotonic::ZERO + Thresholds::DEFAULT.lasting)
}

#[test]
fn a_node_that_returns_gets_traffic_at_once_and_a_failed_transfer_is_repeated() {
    let map = world(3, 3, |_, _| true).catalog.shard_map();
    let leaders = all_led_by(&map, 1);
    let usage = traffic([9, 9, 9]);
    let mut balancer = LeaderBalancer::new(&Thresholds::DEFAULT);
    let mut transfers = |down: &[u64], usage, second| {
        let down = down.iter().copied().map(NodeId).collect();
        balancer.plan(&map, &leaders, &down, &BTreeMap::new(), usage, Monotonic::from_secs(second)).len()
    };
    assert_eq!(transfers(&[], None, 0), 0, "the traffic is unknown");
    assert_eq!(transfers(&[2, 3], Some(&usage), 0), 0);
    assert_eq!([2, 20].map(|second| transfers(&[], Some(&usage), second)), [2, 2]);
}

#[test]
fn two_busy_groups_get_different_leaders() {
    let world = world(3, 6, |_, _| true);
    let map = world.catalog.shard_map();
    let mut leaders: Leaders = (1..=6u32).map(|group| (GroupId(group), NodeId(group.div_ceil(2).into()))).collect();
    assert_eq!(traffic_moves(&map, &leaders, &Usage::default()), []);
    assert_eq!(traffic_moves(&map, &leaders, &traffic([50, 0, 0, 0, 0, 0])), [], "one group cannot be divided");
    let usage = traffic([20, 20, 0, 0, 0, 0]);
    let moves = traffic_moves(&map, &leaders, &usage);
    hand_over(&map, &mut leaders, &moves);
    assert_ne!(leaders[&GroupId(1)], leaders[&GroupId(2)]);
    assert_eq!(leader_moves(&map, &leaders, &BTreeSet::new()), [], "the counts are still even");
    assert_eq!(traffic_moves(&map, &leaders, &usage), []);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: prop::test_runner::RngSeed::Fixed(28), ..ProptestConfig::default() })]

    /// The sum of squares cannot fall forever, so the transfers terminate and never return to an earlier assignment.
    #[test]
    fn every_transfer_for_noisy_traffic_evens_out_the_true_traffic(
        nodes in 2..6u64, rates in prop::collection::vec(0..50u64, 2..11),
        noises in prop::collection::vec(prop::array::uniform10(97..=103u64), 20),
    ) {
        let map = world(nodes, rates.len() as u32, |_, _| true).catalog.shard_map();
        let (mut leaders, nobody) = (all_led_by(&map, 1), BTreeSet::new());
        settle(&map, &mut leaders, &nobody);
        let squares = |leaders: &Leaders| -> u64 {
            let led = |node| leaders.values().zip(&rates).filter(|(at, _)| at.0 == node).map(|(_, rate)| rate).sum::<u64>();
            (1..=nodes).map(|node| led(node).pow(2)).sum()
        };
        for noise in noises {
            let usage = traffic(rates.iter().zip(noise).map(|(rate, percent)| rate * percent));
            let (before, moves) = (squares(&leaders), traffic_moves(&map, &leaders, &usage));
            hand_over(&map, &mut leaders, &moves);
            let shifts_traffic = moves.iter().any(|step| rates[step.group.0 as usize - 1] > 2);
            prop_assert!(!shifts_traffic || squares(&leaders) < before);
        }
    }
}
