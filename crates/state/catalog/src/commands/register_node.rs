//! Adds a node to the cluster.

use crate::apply::Apply;
use crate::cluster::group::{Group, ReplicaState};
use crate::cluster::node::{Node, NodeAddresses, NodeName, NodeState, Zone};
use crate::cluster::roles::NodeRoles;
use crate::commands::declare::{command, command_errors, encoded};
use crate::edit::Edit;
use crate::feature_level::MEMBERSHIP_LEVEL;
use crate::shard_map::ShardMap;
use anabranch_types::{GroupId, Incarnation, NodeId, Timestamp, is_majority};

command! {
    /// Sent by a node whose data directory has no node id yet. A directory that is already a member keeps its id, so
    /// the command is idempotent.
    ///
    /// The node gets an observer replica of the metadata group. A member with the same peer address becomes
    /// [`NodeState::Lost`], because another directory now serves that address. The proposer has been called from that
    /// address, so this is more than a claim.
    pub struct RegisterNode -> Result<NodeRegistered, RegisterNodeError> {
        /// Identifies the node's data directory.
        pub incarnation: Incarnation,
        pub addresses: NodeAddresses,
        /// The highest feature level of the node's build.
        pub feature_level: u16,
        /// The proposer's time.
        pub now: Timestamp,
    }
}

encoded! {
    pub struct NodeRegistered {
        /// Its new or existing id.
        pub node: NodeId,
    }
}

command_errors! {
    RegisterNodeError {
        1 => NotBootstrapped,
        /// The node's build is too old for the cluster's feature level (D15).
        #[error("the cluster is at feature level {cluster}, but the node supports only {node}")]
        2 => FeatureLevel {
            cluster: u16,
            node: u16,
        },
        /// A member does not support multi-node clusters (D15).
        #[error("the cluster is at feature level {cluster}, nodes join from level {needed}")]
        3 => ClusterLevel {
            cluster: u16,
            /// The lowest level at which nodes join.
            needed: u16,
        },
        /// The address belongs to a node without which the metadata group has no quorum. Since this command was
        /// committed, that node is alive and the address is wrong.
        #[error("node {node} has this peer address and is still running")]
        4 => AddressTaken {
            /// The node that has the address.
            node: NodeId,
        },
    }
}

impl Apply for RegisterNode {
    fn apply(self, edit: &mut Edit<'_>) -> Result<NodeRegistered, RegisterNodeError> {
        self.register(edit, NodeRoles::ALL, MEMBERSHIP_LEVEL)
    }
}

impl RegisterNode {
    /// Registers the node with `roles`, if the cluster has the feature level `needed`.
    pub(crate) fn register(
        self,
        edit: &mut Edit<'_>,
        roles: NodeRoles,
        needed: u16,
    ) -> Result<NodeRegistered, RegisterNodeError> {
        let cluster = edit.catalog().cluster().ok_or(RegisterNodeError::NotBootstrapped)?.feature_level;
        if let Some(node) = edit.catalog().node_of(self.incarnation) {
            return Ok(NodeRegistered { node });
        }
        if self.feature_level < cluster {
            return Err(RegisterNodeError::FeatureLevel { cluster, node: self.feature_level });
        }
        if cluster < needed {
            return Err(RegisterNodeError::ClusterLevel { cluster, needed });
        }

        let map = edit.catalog().shard_map();
        let metadata = map.group(GroupId::METADATA).expect("check(): a cluster has the metadata group");
        let predecessors = self.predecessors(&map);
        if let Some(node) = indispensable(metadata, &predecessors) {
            return Err(RegisterNodeError::AddressTaken { node });
        }

        for lost in predecessors {
            edit.put_node(Node { state: NodeState::Lost, ..lost });
        }

        let node = edit.take_node_id();
        edit.put_node(Node {
            id: node,
            incarnation: self.incarnation,
            addresses: self.addresses,
            feature_level: self.feature_level,
            registered: self.now,
            state: NodeState::Active,
            zone: Zone::default(),
            roles,
            name: NodeName::default(),
        });
        edit.add_replica(metadata, node, ReplicaState::Observer);
        Ok(NodeRegistered { node })
    }

    /// The members that have this node's peer address.
    fn predecessors(&self, map: &ShardMap) -> Vec<Node> {
        let peer = self.addresses.peer();
        let nodes = map.nodes().filter(|node| node.state != NodeState::Lost && !peer.is_empty());
        nodes.filter(|node| node.addresses.peer() == peer).cloned().collect()
    }
}

/// Returns one of `nodes` if the other members are not a majority, which means that one of `nodes` voted for this
/// command.
fn indispensable(metadata: &Group, nodes: &[Node]) -> Option<NodeId> {
    let is_among = |node: NodeId| nodes.iter().any(|among| among.id == node);
    let has_majority_elsewhere = is_majority(metadata.members(), |member| !is_among(member.node));
    metadata.members().map(|member| member.node).find(|node| is_among(*node)).filter(|_| !has_majority_elsewhere)
}
