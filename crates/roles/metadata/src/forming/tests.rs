use super::*;
use anabranch_catalog::{
    AddReplica, Bootstrap, Catalog, Command, CreateStream, FEATURE_LEVEL, NodeAddresses, NodeState, PromoteReplica,
    RegisterNode, ReplicaJoined, SetNodeState, TokenSecret,
};
use anabranch_types::{AccountId, ClusterId, Incarnation, NodeId, RequestId, StreamName, Timestamp};
use std::num::NonZeroU32;

#[derive(Default)]
struct Cluster {
    catalog: Catalog,
    index: u64,
}

fn peer(node: u64) -> String {
    format!("n{node}:1")
}

impl Cluster {
    /// The first node has the only replicas of two data groups.
    fn of(nodes: u64) -> Self {
        let addresses = |node| NodeAddresses::new(&peer(node), "").unwrap();
        let mut cluster = Cluster::default();
        cluster.apply(&Bootstrap {
            cluster: ClusterId(7),
            node: NodeId(1),
            incarnation: Incarnation(1),
            addresses: addresses(1),
            feature_level: FEATURE_LEVEL,
            data_groups: 2,
            token_secret: TokenSecret::new([1; 32]),
            now: Timestamp::EPOCH,
        });
        for node in 2..=nodes {
            cluster.apply(&RegisterNode {
                incarnation: Incarnation(node.into()),
                addresses: addresses(node),
                feature_level: FEATURE_LEVEL,
                now: Timestamp::EPOCH,
            });
        }
        cluster
    }

    fn apply<C: Command>(&mut self, command: &C) {
        self.index += 1;
        let outcome = self.catalog.apply(self.index, &command.encode(), &mut Vec::new()).unwrap();
        assert!(C::decode_outcome(&outcome).unwrap().is_ok(), "{:?} is rejected", C::KIND);
    }

    fn replicate(&mut self, group: GroupId) {
        for node in [NodeId(2), NodeId(3)] {
            if group != GroupId::METADATA {
                self.apply(&AddReplica { group, node });
            }
            let replica = self.catalog.shard_map().group(group).unwrap().replica_on(node).unwrap().id;
            if group == GroupId::METADATA {
                self.apply(&PromoteReplica { group, replica });
            }
            self.apply(&ReplicaJoined { group, replica });
        }
    }

    fn is_forming(&self, listed: u64, all_respond: bool) -> bool {
        ListedPeers((1..=listed).map(peer).collect()).is_forming(&self.catalog.shard_map(), all_respond)
    }
}

#[test]
fn a_list_of_three_waits_for_its_nodes_the_catalog_and_a_data_group() {
    assert!(Cluster::of(1).is_forming(3, true));
    for order in [[0, 1], [1, 0]] {
        let mut cluster = Cluster::of(3);
        for group in order {
            assert!(cluster.is_forming(3, false));
            cluster.replicate(GroupId(group));
        }
        assert!(!cluster.is_forming(3, false));
        assert!(cluster.is_forming(3, true), "the other group can follow");
        cluster.replicate(GroupId(2));
        assert!(!cluster.is_forming(3, true));
        assert!(!cluster.is_forming(5, true), "three nodes suffice");
    }
}

#[test]
fn a_cluster_waits_only_if_its_list_has_a_second_node_that_stays() {
    for (nodes, listed, waits) in [(1, 0, false), (3, 0, false), (1, 1, false), (1, 2, true), (2, 2, true)] {
        assert_eq!(Cluster::of(nodes).is_forming(listed, true), waits, "{nodes} of {listed}");
    }
    let mut shrinking = Cluster::of(2);
    shrinking.apply(&SetNodeState { node: NodeId(2), incarnation: Incarnation(2), state: NodeState::Decommissioning });
    assert!(!shrinking.is_forming(2, true));
}

#[test]
fn a_node_with_streams_does_not_wait_when_its_list_grows() {
    let mut cluster = Cluster::of(1);
    cluster.apply(&CreateStream {
        account: AccountId::DEFAULT,
        name: StreamName::new("orders").unwrap(),
        shard_count: NonZeroU32::MIN,
        now: Timestamp::EPOCH,
        shard_limit: 1,
        request: RequestId(1),
    });
    assert!(!cluster.is_forming(3, true));
}
