//! What a node does in the cluster.

use crate::codec::{DecodeError, Field, Reader};
use anabranch_types::GroupId;
use std::fmt;
use std::str::FromStr;

/// One of a node's jobs. Every node has a replica of the catalog, whatever its roles.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeRole {
    /// Serves the client APIs.
    Gateway = 1,
    /// May vote in the metadata group.
    Metadata = 2,
    /// Holds replicas of data groups and of the coordination group.
    Storage = 4,
}

/// The text names no role.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("unknown role {0:?}: the roles are gateway, metadata and storage")]
pub struct UnknownRole(String);

impl NodeRole {
    const ALL: [NodeRole; 3] = [NodeRole::Gateway, NodeRole::Metadata, NodeRole::Storage];

    /// The role of the nodes on which `group` has its voters.
    pub fn of_group(group: GroupId) -> Self {
        if group == GroupId::METADATA { NodeRole::Metadata } else { NodeRole::Storage }
    }

    /// Its name in the configuration.
    pub fn name(self) -> &'static str {
        match self {
            NodeRole::Gateway => "gateway",
            NodeRole::Metadata => "metadata",
            NodeRole::Storage => "storage",
        }
    }
}

impl fmt::Display for NodeRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for NodeRole {
    type Err = UnknownRole;

    fn from_str(text: &str) -> Result<Self, UnknownRole> {
        let role = NodeRole::ALL.into_iter().find(|role| role.name().eq_ignore_ascii_case(text.trim()));
        role.ok_or_else(|| UnknownRole(text.to_owned()))
    }
}

/// A node's roles: at least one, and all by default.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NodeRoles(u8);

impl NodeRoles {
    /// Gateway, metadata and storage.
    pub const ALL: NodeRoles = NodeRoles(7);

    /// `None` if there is no role.
    pub fn new(roles: impl IntoIterator<Item = NodeRole>) -> Option<Self> {
        NodeRoles::from_bits(roles.into_iter().fold(0, |bits, role| bits | role as u8))
    }

    /// The inverse of [`NodeRoles::bits`]. `None` for no role or an unknown one.
    pub fn from_bits(bits: u8) -> Option<Self> {
        (1..=NodeRoles::ALL.0).contains(&bits).then_some(NodeRoles(bits))
    }

    /// The sum of the roles' values.
    pub fn bits(self) -> u8 {
        self.0
    }

    /// Whether `role` is among them.
    pub fn has(self, role: NodeRole) -> bool {
        self.0 & role as u8 != 0
    }

    /// The roles, in alphabetical order.
    pub fn iter(self) -> impl Iterator<Item = NodeRole> {
        NodeRole::ALL.into_iter().filter(move |role| self.has(*role))
    }

    /// Whether the node is only a gateway, and so needs no persistent disk.
    pub fn is_gateway_only(self) -> bool {
        self.0 == NodeRole::Gateway as u8
    }
}

impl Default for NodeRoles {
    fn default() -> Self {
        NodeRoles::ALL
    }
}

impl Field for NodeRoles {
    fn write(&self, out: &mut Vec<u8>) {
        self.0.write(out);
    }

    fn read(input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        NodeRoles::from_bits(u8::read(input)?).ok_or(DecodeError::Invalid { what: "roles" })
    }
}
