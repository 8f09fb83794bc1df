//! Plans even out stored bytes and respect disks, and converge although every measurement is noisy.

use super::*;
use anabranch_types::Monotonic;

const GIB: u64 = 1 << 30;

impl Cluster {
    /// Sets the true sizes of the first groups and the capacities of the first nodes, in GiB. Others have no limit.
    fn fill(&mut self, sizes: &[u64], capacities: &[u64]) {
        let groups = (1..).map(GroupId).zip(sizes.iter().map(|size| GroupUsage { bytes: size * GIB, traffic: 0 }));
        let capacities = capacities.iter().map(|capacity| capacity * GIB).chain([u64::MAX; 8]);
        let capacities = (1..).map(NodeId).zip(capacities).collect();
        let mut all: BTreeMap<_, _> = self.map().data_groups().map(|group| (group.id, GroupUsage::default())).collect();
        all.extend(groups);
        self.usage = Usage { groups: all, capacities, ..Usage::default() };
    }

    /// The usage with an error of up to 3% in each group, which changes with every random event.
    pub(super) fn measured(&self) -> Usage {
        let mut usage = self.usage.clone();
        for (id, group) in &mut usage.groups {
            group.bytes = group.bytes / 100 * (97 + self.chance.rotate_left(7 * id.0) % 7);
        }
        Usage { weights: usage.groups.clone(), ..usage }
    }

    /// The true GiB of each node.
    fn stored(&self) -> Vec<u64> {
        let map = self.map();
        let on = |node: NodeId| {
            let held = self.usage.groups.iter().filter(|(id, _)| self.is_member(**id, node));
            held.map(|(_, group)| group.bytes / GIB).sum::<u64>()
        };
        map.nodes().map(|node| on(node.id)).collect()
    }

    fn is_member(&self, group: GroupId, node: NodeId) -> bool {
        self.world.state_on(group.0, node.0) == Some(ReplicaState::Member)
    }

    /// Settles under many different measurements. Returns the number of replicas that were copied.
    fn settle_repeatedly(&mut self) -> usize {
        let mut balancer = Balancer::new(PlacementOptions { groups_per_node: 0, groups_min: u32::MAX, ..OPTIONS });
        let leaders = self.map().data_groups().map(|group| (group.id, NodeId(1))).collect();
        self.added = 0;
        for round in 0..120 {
            self.one_in(2);
            let time = PlanTime { monotonic: Monotonic::from_secs(300 * round), wall: START };
            let steps =
                balancer.plan(&self.map(), &BTreeMap::new(), &self.measured(), &Diagnosis::default(), &leaders, time);
            steps.into_iter().for_each(|step| self.propose(step));
            self.reports().into_iter().for_each(|(group, replica)| self.report(group.id, replica));
        }
        self.added
    }
}

/// Four nodes with six of eight groups each. Groups that node 4 lacks have `large` GiB, and the others `small`.
fn skewed(large: u64, small: u64, capacities: &[u64]) -> Cluster {
    let mut cluster = settled(4, 8);
    let size = |group| if cluster.is_member(GroupId(group), NodeId(4)) { small } else { large };
    let sizes: Vec<u64> = (1..=8).map(size).collect();
    cluster.fill(&sizes, capacities);
    cluster
}

#[test]
fn replicas_move_until_the_bytes_are_even() {
    let mut cluster = skewed(100, 1, &[]);
    assert_eq!(cluster.stored(), [204, 204, 204, 6]);
    assert!(cluster.settle_repeatedly() <= 3, "one large replica moves, and at most two small ones");
    assert!(cluster.stored().iter().all(|gib| (100..=204).contains(gib)), "{:?}", cluster.stored());
}

#[test]
fn large_replicas_do_not_move_for_a_small_gain() {
    assert_eq!(skewed(130, 100, &[]).settle_repeatedly(), 0);
}

#[test]
fn a_node_sheds_nothing_while_its_capacity_is_in_doubt() {
    let mut cluster = skewed(100, 100, &[620]);
    cluster.usage.unsteady.insert(NodeId(1));
    assert_eq!(cluster.plan(), []);
}

#[test]
fn a_small_disk_gets_no_large_replica() {
    assert_eq!(skewed(100, 1, &[1_000, 1_000, 1_000, 120]).settle_repeatedly(), 0);
}

#[test]
fn a_nearly_full_node_sheds_a_replica_and_does_not_get_it_back() {
    let mut cluster = skewed(100, 100, &[620]);
    assert_eq!(cluster.settle_repeatedly(), 1);
    assert_eq!(cluster.stored()[0], 500);
}

#[test]
fn the_retired_replicas_of_a_dead_node_do_not_stop_shedding() {
    let mut cluster = settled(5, 10);
    cluster.down.insert(NodeId(5));
    let map = cluster.map();
    for group in map.data_groups() {
        if let Some(own) = group.replica_on(NodeId(5)) {
            cluster.world.apply(RemoveReplica { group: group.id, replica: own.id }).expect("one of three members");
        }
    }
    cluster.settle();
    cluster.fill(&[100; 10], &[600]);
    assert!(matches!(cluster.plan()[..], [Step::MoveReplica { .. }]), "{:?}", cluster.plan());
}

#[test]
fn a_new_node_gets_its_share_of_the_large_replicas() {
    let mut cluster = settled(3, 8);
    cluster.fill(&[1, 1, 1, 1, 100, 100, 100, 100], &[]);
    cluster.meet(&Event::Join { zone: 0 }, false);
    cluster.settle_repeatedly();
    cluster.assert_balanced();
    assert_eq!(cluster.stored(), [303; 4]);
}

#[test]
fn a_lost_replica_is_replaced_on_a_node_where_it_fits() {
    for (capacities, expected) in [([50, 1_000], 5), ([1_000, 50], 4)] {
        let mut world = World::of_nodes_and_groups(5, 1);
        world.joined(1, 2);
        world.joined(1, 3);
        world.set_state(3, NodeState::Lost).expect("it was active");
        let mut cluster = Cluster::new(world, 7);
        cluster.fill(&[100], &[1_000, 1_000, 1_000, capacities[0], capacities[1]]);
        assert!(cluster.plan().contains(&Step::AddReplica { group: GroupId(1), node: NodeId(expected) }));
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, rng_seed: prop::test_runner::RngSeed::Fixed(28), ..ProptestConfig::default() })]

    #[test]
    fn noisy_measurements_cause_few_moves_and_fill_no_disk(
        nodes in 4..7u64, sizes in prop::collection::vec(prop_oneof![Just(0u64), 1..200u64], 8), zoned: bool, seed: u64,
        capacities in prop::collection::vec(200..1_500u64, 6),
    ) {
        let mut cluster = Cluster::new(World::of_nodes_and_groups(nodes, 8), seed);
        for node in (1..=nodes).filter(|_| zoned) {
            cluster.world.set_zone(node, ["a", "b", "c"][node as usize % 3]);
        }
        cluster.settle();
        cluster.fill(&sizes, &capacities);
        let before = cluster.stored();
        let copied = cluster.settle_repeatedly();
        prop_assert!(copied <= 6 * nodes as usize, "{} replicas were copied", copied);
        cluster.assert_zones_apart();
        for ((before, after), capacity) in before.into_iter().zip(cluster.stored()).zip(capacities) {
            prop_assert!(after <= before || after * 100 <= capacity * 83, "{} of {} GiB", after, capacity);
        }
    }
}
