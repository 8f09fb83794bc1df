//! The nodes of the cluster, with their addresses and states.

use crate::cluster::roles::NodeRoles;
use crate::codec::{DecodeError, Field, Reader, RowValue, fields, variants};
use crate::limits::{ADDRESS_BYTES_MAX, NODE_NAME_BYTES_MAX, ZONE_BYTES_MAX};
use anabranch_types::{Incarnation, NodeId, Timestamp};

/// A node's `host:port` addresses. An address is empty if the node has no such listener.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NodeAddresses {
    peer: String,
    client: String,
}

/// An address is at most 260 bytes of printable ASCII without spaces.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("an address has at most {ADDRESS_BYTES_MAX} printable ascii characters")]
pub struct InvalidAddress;

impl NodeAddresses {
    /// `peer` is the listener for other nodes, and `client` the public one. Neither is checked for reachability.
    ///
    /// # Errors
    /// [`InvalidAddress`] if one is too long or has invalid characters.
    pub fn new(peer: &str, client: &str) -> Result<Self, InvalidAddress> {
        for text in [peer, client] {
            if text.len() > ADDRESS_BYTES_MAX || !text.bytes().all(|b| b.is_ascii_graphic()) {
                return Err(InvalidAddress);
            }
        }
        Ok(NodeAddresses { peer: peer.to_owned(), client: client.to_owned() })
    }

    /// The listener for other nodes.
    pub fn peer(&self) -> &str {
        &self.peer
    }

    /// The public listener.
    pub fn client(&self) -> &str {
        &self.client
    }
}

impl Field for NodeAddresses {
    fn write(&self, out: &mut Vec<u8>) {
        self.peer.write(out);
        self.client.write(out);
    }

    fn read(input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let peer = String::read(input)?;
        let client = String::read(input)?;
        NodeAddresses::new(&peer, &client).map_err(|_| DecodeError::Invalid { what: "address" })
    }
}

/// A node's failure domain, such as a rack or a building. A node with an empty zone is its own failure domain.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Zone(String);

/// A zone is at most 64 bytes of printable ASCII without spaces.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("a zone has at most {ZONE_BYTES_MAX} printable ascii characters")]
pub struct InvalidZone;

impl Zone {
    /// Begins the zone of a node that knows only its machine. A configured zone has no colon.
    pub const MACHINE_PREFIX: &str = "machine:";

    /// An empty name means no zone.
    ///
    /// # Errors
    /// [`InvalidZone`] if the name is too long or has invalid characters.
    pub fn new(name: &str) -> Result<Self, InvalidZone> {
        if name.len() > ZONE_BYTES_MAX || !name.bytes().all(|b| b.is_ascii_graphic()) {
            return Err(InvalidZone);
        }
        Ok(Zone(name.to_owned()))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    pub fn is_machine(&self) -> bool {
        self.0.starts_with(Zone::MACHINE_PREFIX)
    }

    /// Whether no zone is set.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Field for Zone {
    fn write(&self, out: &mut Vec<u8>) {
        self.0.write(out);
    }

    fn read(input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Zone::new(&String::read(input)?).map_err(|_| DecodeError::Invalid { what: "zone" })
    }
}

/// A node's display name, usually its host name. It may be empty, and need not be unique.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NodeName(String);

/// A name is at most 253 bytes of printable ASCII without spaces.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("a node's name has at most {NODE_NAME_BYTES_MAX} printable ASCII characters and no spaces")]
pub struct InvalidNodeName;

impl NodeName {
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl std::str::FromStr for NodeName {
    type Err = InvalidNodeName;

    fn from_str(name: &str) -> Result<Self, InvalidNodeName> {
        let fits = name.len() <= NODE_NAME_BYTES_MAX && name.bytes().all(|b| b.is_ascii_graphic());
        fits.then(|| NodeName(name.to_owned())).ok_or(InvalidNodeName)
    }
}

impl Field for NodeName {
    fn write(&self, out: &mut Vec<u8>) {
        self.0.write(out);
    }

    fn read(input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        String::read(input)?.parse().map_err(|_| DecodeError::Invalid { what: "node name" })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum NodeState {
    /// Leads groups, holds replicas and receives new ones.
    Active,
    /// About to be stopped temporarily. It gives up leadership and keeps its replicas, but receives no new ones.
    Draining,
    /// Being removed: its replicas move away first. This can be cancelled until its replica of the metadata group
    /// leaves.
    Decommissioning,
    /// Its data directory is permanently gone, so its replicas are replaced without waiting for it. Only an
    /// `UpdateNode` from that directory reverses this.
    Lost,
    /// Decommissioning for a scale-in, which a later one may cancel. Never propose it below [`crate::SCALE_IN_LEVEL`].
    ScalingIn { was_draining: bool },
}

variants!(NodeState {
    1 => Active {},
    2 => Draining {},
    3 => Decommissioning {},
    4 => Lost {},
    5 => ScalingIn { was_draining },
});

impl NodeState {
    pub fn keeps_replicas(self) -> bool {
        match self {
            NodeState::Active | NodeState::Draining => true,
            NodeState::Decommissioning | NodeState::ScalingIn { .. } | NodeState::Lost => false,
        }
    }

    pub fn is_decommissioning(self) -> bool {
        matches!(self, NodeState::Decommissioning | NodeState::ScalingIn { .. })
    }
}

/// A member of the cluster. A different incarnation is a different node (D14).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    /// Never used again, not even after the node is gone.
    pub id: NodeId,
    /// Identifies its data directory. Unique in the cluster.
    pub incarnation: Incarnation,
    pub addresses: NodeAddresses,
    /// The highest feature level that its build supports. Never below the cluster's.
    pub feature_level: u16,
    /// When it joined.
    pub registered: Timestamp,
    pub state: NodeState,
    pub zone: Zone,
    pub roles: NodeRoles,
    /// What people call it.
    pub name: NodeName,
}

fields!(Node { id, incarnation, addresses, feature_level, registered, state, zone, roles, name });

impl RowValue for Node {
    const WHAT: &'static str = "node row";
    const VERSION: u8 = 3;

    fn version(&self) -> u8 {
        if self.roles != NodeRoles::ALL || !self.name.0.is_empty() {
            return 3;
        }
        if self.state == NodeState::Active && self.zone.is_empty() { 1 } else { 2 }
    }

    /// Each version adds two fields to the one before.
    fn write_row(&self, out: &mut Vec<u8>) {
        self.id.write(out);
        self.incarnation.write(out);
        self.addresses.write(out);
        self.feature_level.write(out);
        self.registered.write(out);
        if self.version() > 1 {
            self.state.write(out);
            self.zone.write(out);
        }
        if self.version() > 2 {
            self.roles.write(out);
            self.name.write(out);
        }
    }

    fn read_row(version: u8, input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        if version > 2 {
            return Node::read(input);
        }
        Ok(Node {
            id: Field::read(input)?,
            incarnation: Field::read(input)?,
            addresses: Field::read(input)?,
            feature_level: Field::read(input)?,
            registered: Field::read(input)?,
            state: if version > 1 { Field::read(input)? } else { NodeState::Active },
            zone: if version > 1 { Field::read(input)? } else { Zone::default() },
            roles: NodeRoles::ALL,
            name: NodeName::default(),
        })
    }
}
