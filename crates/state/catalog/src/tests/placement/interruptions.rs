//! Operators and failures interrupt steps that have begun.

use super::*;

impl Cluster {
    /// Whether `node` may still lead a data group. A leader without the catalog never changes its group's members.
    pub(super) fn needs_catalog(&self, node: NodeId) -> bool {
        self.world.node(node.0).state != NodeState::Lost
            && self.map().groups().any(|group| group.id != GroupId::METADATA && group.replica_on(node).is_some())
    }

    /// Turns `event` on a node whose replica joins or leaves, because a random node rarely has one.
    fn aim(&self, event: &mut Event) {
        if let Event::State { node, .. } | Event::Down { node } = event
            && let Some(changing) = self.map().groups().find_map(Group::changing)
        {
            *node = changing.node.0;
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn a_cluster_settles_safely_after_events_in_quick_succession(
        nodes in 3..9u64, groups in 1..6u32, seed in any::<u64>(),
        events in proptest::collection::vec((event(), 0..4usize), 2..12),
    ) {
        let mut cluster = Cluster::new(settled(nodes, groups).world, seed);
        for (mut event, rounds) in events {
            if !cluster.one_in(3) {
                cluster.aim(&mut event);
            }
            cluster.meet(&event, false);
            for _ in 0..rounds {
                cluster.advance(cluster.plan(), cluster.reports());
            }
        }
        cluster.meet(&Event::Up, false);
        cluster.settle();
        cluster.assert_settled();
    }
}

/// Returns a cluster with an observer of the catalog whose promotion has begun.
fn promoting(mut cluster: Cluster) -> (Cluster, Replica) {
    let observer = cluster.world.group(0).replica_on(NodeId(4)).copied().expect("each node has one");
    cluster.propose(Step::PromoteReplica { group: GroupId::METADATA, replica: observer.id });
    assert_eq!(cluster.world.state_on(0, 4), Some(ReplicaState::Joining));
    (cluster, observer)
}

fn with_empty_fourth_node() -> Cluster {
    let mut cluster = settled(3, 8);
    cluster.meet(&Event::Join { zone: 0 }, false);
    cluster
}

#[test]
fn a_node_that_is_decommissioned_during_its_promotion_keeps_the_catalog() {
    for is_down in [false, true] {
        let mut cluster = with_empty_fourth_node();
        cluster.settle();
        let (mut cluster, own) = promoting(cluster);
        cluster.world.set_state(4, NodeState::Decommissioning).expect("it was active");
        cluster.down.extend(is_down.then_some(own.node));
        assert_eq!(cluster.plan()[0], Step::DemoteReplica { replica: own.id });
        cluster.settle();
        assert_eq!(cluster.map().node(own.node), None);
    }
}

#[test]
fn an_empty_node_that_is_decommissioned_during_its_promotion_gives_notice() {
    let (mut cluster, own) = promoting(with_empty_fourth_node());
    cluster.world.set_state(4, NodeState::Decommissioning).expect("it was active");
    let step = cluster.plan().remove(0).demoting_first(&cluster.map(), &BTreeMap::new());
    cluster.propose(step);
    assert!(cluster.map().is_about_to_leave(own.node));
}
