//! Creates the cluster: its identity, first node, groups and first token key.

use crate::apply::Apply;
use crate::catalog::Catalog;
use crate::cluster::Cluster;
use crate::cluster::group::{Group, Replica, ReplicaState};
use crate::cluster::node::{Node, NodeAddresses, NodeName, NodeState, Zone};
use crate::cluster::roles::NodeRoles;
use crate::cluster::token_key::{TokenKey, TokenKeys, TokenSecret};
use crate::codec::{DecodeError, Field, Reader};
use crate::commands::declare::{command, encoded};
use crate::edit::Edit;
use crate::limits::BOOTSTRAP_GROUPS_MAX;
use anabranch_types::{ClusterId, GroupId, Incarnation, NodeId, Timestamp};

command! {
    /// Proposed by the node that bootstraps, as the metadata group's first command (D14).
    pub struct Bootstrap -> Result<Bootstrapped, BootstrapError> {
        /// The new cluster's id, from the node's random source.
        pub cluster: ClusterId,
        /// The first node's id, at least 1.
        pub node: NodeId,
        /// Identifies the node's data directory.
        pub incarnation: Incarnation,
        /// Where the first node listens.
        pub addresses: NodeAddresses,
        /// The first node's feature level, at least 1. The cluster starts at this level.
        pub feature_level: u16,
        /// The number of data groups, 1 to 4,096. Each gets one replica on the first node.
        pub data_groups: u32,
        /// The first token key, from the node's random source.
        pub token_secret: TokenSecret,
        /// The proposer's time.
        pub now: Timestamp,
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bootstrapped {
    /// The data groups, each with its one replica, for the node to start.
    pub groups: Vec<Group>,
}

/// Uses version 1 of the group row, since every replica of a new cluster is a member.
impl Field for Bootstrapped {
    fn write(&self, out: &mut Vec<u8>) {
        u32::try_from(self.groups.len()).expect("at most BOOTSTRAP_GROUPS_MAX").write(out);
        for group in &self.groups {
            group.write_version_1(out);
        }
    }

    fn read(input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let count = u32::read(input)?;
        let groups = (0..count).map(|_| Group::read_version_1(input)).collect::<Result<_, _>>()?;
        Ok(Bootstrapped { groups })
    }
}

encoded! {
    #[derive(thiserror::Error)]
    pub enum BootstrapError {
        #[error("this catalog belongs to cluster {cluster} already")]
        1 => AlreadyBootstrapped { cluster: ClusterId },
        /// Too few or too many data groups.
        #[error("{requested} data groups requested, but the number must be 1 to {max}")]
        2 => GroupCount { requested: u32, max: u32 },
        /// The node id is not between 1 and 2^63, or the feature level is 0.
        #[error("node {node} with feature level {feature_level} cannot be the first node")]
        3 => Node { node: NodeId, feature_level: u16 },
    }
}

impl Bootstrap {
    fn validate(&self, catalog: &Catalog) -> Result<(), BootstrapError> {
        if let Some(cluster) = catalog.cluster() {
            return Err(BootstrapError::AlreadyBootstrapped { cluster: cluster.id });
        }
        if !(1..=BOOTSTRAP_GROUPS_MAX).contains(&self.data_groups) {
            return Err(BootstrapError::GroupCount { requested: self.data_groups, max: BOOTSTRAP_GROUPS_MAX });
        }
        if !(1..=1 << 63).contains(&self.node.0) || self.feature_level == 0 {
            return Err(BootstrapError::Node { node: self.node, feature_level: self.feature_level });
        }
        Ok(())
    }
}

impl Apply for Bootstrap {
    fn apply(self, edit: &mut Edit<'_>) -> Result<Bootstrapped, BootstrapError> {
        self.validate(edit.catalog())?;

        edit.put_cluster(Cluster { id: self.cluster, bootstrapped: self.now, feature_level: self.feature_level });
        let current = TokenKey { id: 1, secret: self.token_secret, created: self.now };
        edit.put_token_keys(TokenKeys { current, previous: None });

        edit.reserve_node_id(self.node);
        edit.put_node(Node {
            id: self.node,
            incarnation: self.incarnation,
            addresses: self.addresses,
            feature_level: self.feature_level,
            registered: self.now,
            state: NodeState::Active,
            zone: Zone::default(),
            roles: NodeRoles::ALL,
            name: NodeName::default(),
        });

        let groups: Vec<Group> = (0..=self.data_groups)
            .map(|_| {
                let replica = Replica { id: edit.take_replica_id(), node: self.node, state: ReplicaState::Member };
                Group { id: edit.take_group_id(), replicas: vec![replica], replacement: None }
            })
            .collect();
        for group in &groups {
            edit.put_group(group.clone());
        }

        let first = groups[0].replicas[0].id;
        assert_eq!(first, Catalog::FIRST_METADATA_REPLICA, "the metadata group comes first");
        Ok(Bootstrapped { groups: groups.into_iter().filter(|group| group.id != GroupId::METADATA).collect() })
    }
}
