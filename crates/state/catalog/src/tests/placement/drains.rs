//! A drain delays a decommission, and costs no copy.

use super::*;

impl Cluster {
    /// Whether `group` has a departing member, and would get more members if the drained nodes were active.
    pub(super) fn awaits_undrain(&self, group: &Group) -> bool {
        let mut undrained = ShardMap::clone(&self.map());
        let mut has_drained = false;
        for node in std::sync::Arc::make_mut(&mut undrained.nodes).values_mut() {
            if node.state == NodeState::Draining {
                node.state = NodeState::Active;
                has_drained = true;
            }
        }
        let kept = self.kept(group);
        has_drained && kept < group.members().count() && kept < members_wanted(&undrained, &OPTIONS, group)
    }
}

#[test]
fn a_decommission_waits_for_the_drained_nodes_that_must_take_its_copies() {
    for (nodes, drained, leaving) in [(4, 1..=1, 4..=4), (4, 4..=4, 1..=1), (5, 1..=2, 4..=5)] {
        let mut cluster = settled(nodes, 10);
        for node in drained.clone() {
            cluster.world.set_state(node, NodeState::Draining).expect("node 3 is active");
        }
        for node in leaving {
            cluster.world.set_state(node, NodeState::Decommissioning).expect("node 3 is active");
        }
        cluster.settle();
        assert!(cluster.map().groups().all(|group| group.members().count() >= 3));
        assert!(cluster.map().nodes().count() > 3);

        for node in drained {
            cluster.world.set_state(node, NodeState::Active).expect("it was drained");
        }
        cluster.settle();
        assert!(cluster.map().groups().all(|group| group.members().count() == 3));
        assert_eq!(cluster.map().nodes().count(), 3);
    }
}

#[test]
fn a_decommission_does_not_wait_for_a_drained_node_that_no_group_needs() {
    for nodes in [3, 5] {
        let mut cluster = settled(nodes, 10);
        cluster.world.set_state(1, NodeState::Draining).expect("node 2 is active");
        cluster.world.set_state(nodes, NodeState::Decommissioning).expect("node 2 is active");
        cluster.settle();
        assert_eq!(cluster.map().node(NodeId(nodes)), None);
    }
}
