//! Votes and replicas spread over zones in any order of joining, and the health check agrees with the planner.

use super::*;

impl Cluster {
    fn reported(&self) -> BTreeSet<GroupId> {
        avoidable_zone_majorities(&self.map(), &OPTIONS, &self.down).into_iter().map(|(group, _)| group).collect()
    }

    fn with_zone_majority(&self) -> BTreeSet<GroupId> {
        let has_majority =
            |group: &&Group| self.zones_of(group).values().any(|count| *count * 2 > group.members().count());
        self.map().groups().filter(has_majority).map(|group| group.id).collect()
    }

    fn voters(&self) -> Vec<u64> {
        self.world.group(0).voters().map(|voter| voter.node.0).collect()
    }
}

/// Nodes in `zones`, of which the first three hold every vote and replica. Nothing has moved to the others yet.
fn grown(zones: &[&str]) -> Cluster {
    let mut cluster = settled(3, 1);
    cluster.world.apply(CreateCoordinationGroup { node: NodeId(1) }).expect("an active node");
    cluster.settle();
    for (node, zone) in (1..).zip(zones) {
        if node > 3 {
            cluster.meet(&Event::Join { zone: 0 }, false);
        }
        cluster.world.set_zone(node, zone);
    }
    cluster
}

#[test]
fn groups_leave_a_shared_machine_one_at_a_time() {
    let mut cluster = settled(6, 12);
    for (node, machine) in (1..).zip(["a", "a", "b", "b", "c", "c"]) {
        cluster.world.set_zone(node, &format!("{}{machine}", Zone::MACHINE_PREFIX));
    }
    assert!(cluster.with_zone_majority().len() > 3);
    for _ in 0..1_000 {
        let crowded = cluster.with_zone_majority();
        let (steps, reports) = (cluster.plan(), cluster.reports());
        cluster.advance(steps, reports);
        let map = cluster.map();
        let moving = map.data_groups().filter(|group| crowded.contains(&group.id) && group.changing().is_some());
        assert!(moving.count() <= 1);
    }
    assert_eq!(cluster.with_zone_majority(), BTreeSet::new());
}

#[test]
fn a_vote_moves_to_a_third_zone_by_a_promotion_and_then_a_demotion() {
    let mut cluster = grown(&["a", "a", "b", "a", "c"]);
    let (group, catalog) = (GroupId::METADATA, cluster.world.group(0));
    let on = |node| catalog.replica_on(NodeId(node)).expect("each node has one").id;
    let promote = Step::PromoteReplica { group, replica: on(5) };
    assert_eq!(cluster.plan()[0], promote);
    cluster.propose(promote);
    assert!(cluster.reported().contains(&group), "the new vote does not count yet");
    cluster.world.apply(ReplicaJoined { group, replica: on(5) }).expect("it was joining");
    assert_eq!(cluster.plan()[0], Step::DemoteReplica { replica: on(2) });
    cluster.down = BTreeSet::from([NodeId(5)]);
    assert_eq!(cluster.plan()[0], Step::DemoteReplica { replica: on(5) }, "three healthy voters stay");
}

#[test]
fn no_vote_moves_while_a_voter_is_down_or_to_a_node_that_is_unfit() {
    let obstacles: [fn(&mut Cluster); 6] = [
        |cluster| cluster.down = BTreeSet::from([NodeId(3)]),
        |cluster| cluster.down = BTreeSet::from([NodeId(4)]),
        |cluster| cluster.meet(&Event::State { node: 4, state: NodeState::Draining }, true),
        |cluster| cluster.world.set_roles(4, roles(&[NodeRole::Storage])),
        |cluster| cluster.world.set_zone(4, ""),
        |cluster| cluster.world.set_zone(4, "b"),
    ];
    for (nth, obstacle) in obstacles.into_iter().enumerate() {
        let mut cluster = grown(&["a", "a", "b", "c"]);
        obstacle(&mut cluster);
        assert!(!cluster.reported().contains(&GroupId::METADATA), "obstacle {nth}");
        cluster.settle();
        assert_eq!(cluster.voters(), [1, 2, 3], "obstacle {nth}");
    }
}

#[test]
fn a_large_cluster_keeps_three_voters_if_five_would_have_a_majority_in_one_zone() {
    for (zones, expected) in
        [("abcaaaa", vec![1, 1, 1]), ("abcaaab", vec![2, 2, 1]), ("aaaaaaa", vec![5]), ("aaabbcc", vec![1, 2, 2])]
    {
        let mut cluster = grown(&zones.matches(char::is_alphabetic).collect::<Vec<_>>());
        cluster.settle();
        let spread = cluster.zones_of(&cluster.world.group(0));
        assert_eq!(spread.values().sum::<usize>(), expected.iter().sum(), "{zones}: {spread:?}");
        assert_eq!(spread.values().max(), expected.iter().max(), "{zones}: {spread:?}");
        assert_eq!(cluster.reported(), BTreeSet::new());
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, rng_seed: prop::test_runner::RngSeed::Fixed(11), ..ProptestConfig::default() })]

    #[test]
    fn every_group_reaches_the_best_spread_and_is_reported_exactly_until_then(
        first in prop::array::uniform3(0..2usize),
        joining in prop::collection::vec((0..4usize, prop_oneof![Just(7u8), 1..8u8], any::<bool>()), 1..4),
        seed: u64,
    ) {
        const ZONES: [&str; 4] = ["a", "b", "c", "d"];
        let mut cluster = grown(&first.map(|zone| ZONES[zone]));
        cluster.chance = seed | 1;
        for (node, (zone, bits, is_zone_late)) in (4..).zip(joining) {
            let (voters, roles) = (cluster.voters(), NodeRoles::from_bits(bits).expect("in range"));
            let registration = RegisterNodeWithRoles { node: register(u128::from(node) + 10), roles };
            cluster.world.apply(registration).expect("a new node");
            // The fifth node adds votes, and so does more than move one.
            let is_large = cluster.map().active_nodes(NodeRole::Metadata).count() >= 5;
            if is_zone_late {
                cluster.settle();
                prop_assert!(is_large || cluster.voters() == voters, "the zone is not known yet");
            }
            cluster.world.set_zone(node, ZONES[zone]);
            let (reported, before) = (cluster.reported(), cluster.with_zone_majority());
            let zones_before = cluster.zones_of(&cluster.world.group(0)).len();
            cluster.settle();
            let resized = BTreeSet::from_iter(is_large.then_some(GroupId::METADATA));
            prop_assert_eq!(&reported - &resized, &(&before - &cluster.with_zone_majority()) - &resized);
            prop_assert_eq!(cluster.reported(), BTreeSet::new());
            let map = cluster.map();
            for group in map.groups() {
                let zones: BTreeSet<_> = map.active_nodes(NodeRole::of_group(group.id)).map(|node| &node.zone).collect();
                let size = if resized.contains(&group.id) { members_wanted(&map, &OPTIONS, group) } else { 3 };
                prop_assert!(zones.len() < 3 || !cluster.with_zone_majority().contains(&group.id), "{:?}", group);
                prop_assert_eq!((group.voters().count(), cluster.kept(group)), (size, size), "{:?}", group);
                prop_assert_eq!(cluster.zones_of(group).len(), zones.len().min(size), "{:?}", group);
            }
            let moved = cluster.voters().iter().filter(|voter| !voters.contains(voter)).count();
            let zones_after = cluster.zones_of(&cluster.world.group(0)).len();
            prop_assert!(is_large || zones_before + moved == zones_after, "a move gains a zone");
        }
    }
}
