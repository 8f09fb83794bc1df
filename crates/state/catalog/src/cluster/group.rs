//! Replication groups and their replicas.

use crate::codec::{DecodeError, Field, Reader, RowValue, fields, variants};
use anabranch_types::{GroupId, NodeId, ReplicaId};

/// A replica's membership state. The group's leader and the replica's node act on it, and can repeat their steps after
/// a crash.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ReplicaState {
    /// Applies the log but never votes. Only the metadata group has observers, which give every node a local copy of
    /// the catalog.
    Observer,
    /// Being added. Its node starts it empty, and the leader makes it a voter once it has caught up. It may already
    /// vote.
    Joining,
    /// A voter.
    Member,
    /// Being removed by the leader. Its node still runs it, and it may still vote.
    Leaving,
    /// Permanently removed. Its node deletes its data and reports that. No other state lets a node delete a replica
    /// (D8). The node keeps the data while the replica is the [fallback](crate::ShardMap::fallback) of a recovery.
    Retired,
}

variants!(ReplicaState {
    1 => Observer {},
    2 => Joining {},
    3 => Member {},
    4 => Leaving {},
    5 => Retired {},
});

impl ReplicaState {
    /// Whether a membership change is in progress for this replica. A group has at most one at a time.
    pub fn is_changing(self) -> bool {
        match self {
            ReplicaState::Joining | ReplicaState::Leaving => true,
            ReplicaState::Observer | ReplicaState::Member | ReplicaState::Retired => false,
        }
    }

    /// Whether the replica may be a voter, and thus the leader.
    pub fn may_vote(self) -> bool {
        match self {
            ReplicaState::Joining | ReplicaState::Member | ReplicaState::Leaving => true,
            ReplicaState::Observer | ReplicaState::Retired => false,
        }
    }

    /// Whether the replica's node runs it.
    pub fn is_running(self) -> bool {
        self != ReplicaState::Retired
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Replica {
    /// Unique in the cluster and never used again.
    pub id: ReplicaId,
    pub node: NodeId,
    pub state: ReplicaState,
}

fields!(Replica { id, node, state });

/// A replica move that names the replica to remove.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Replacement {
    /// A [`ReplicaState::Member`]. It is removed once the new replica is a member and the group has one too many.
    pub old: ReplicaId,
    /// Joining, or a member already.
    pub new: ReplicaId,
}

fields!(Replacement { old, new });

/// A replication group. Group 0 replicates the catalog, and all others hold shards.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Group {
    /// Never used again.
    pub id: GroupId,
    /// In order of addition, each on a different node. At least one is a [`ReplicaState::Member`], and at most one is
    /// changing.
    pub replicas: Vec<Replica>,
    /// The move in progress. It is cleared when any replica starts to leave, normally the old one.
    pub replacement: Option<Replacement>,
}

fields!(Group { id, replicas, replacement });

impl Group {
    /// Finds a replica in any state.
    pub fn replica(&self, id: ReplicaId) -> Option<&Replica> {
        self.replicas.iter().find(|replica| replica.id == id)
    }

    /// The replica that `node` runs. A retired replica does not count.
    pub fn replica_on(&self, node: NodeId) -> Option<&Replica> {
        self.replicas.iter().find(|replica| replica.node == node && replica.state.is_running())
    }

    /// The voters that are neither joining nor leaving.
    pub fn members(&self) -> impl Iterator<Item = &Replica> {
        self.replicas.iter().filter(|replica| replica.state == ReplicaState::Member)
    }

    /// The replicas that may be voters, including a joining or leaving one. The leader is among them.
    pub fn voters(&self) -> impl Iterator<Item = &Replica> {
        self.replicas.iter().filter(|replica| replica.state.may_vote())
    }

    /// The replica that is joining or leaving.
    pub fn changing(&self) -> Option<&Replica> {
        self.replicas.iter().find(|replica| replica.state.is_changing())
    }

    /// Writes the layout of version 1, which has no states: all replicas are members.
    pub(crate) fn write_version_1(&self, out: &mut Vec<u8>) {
        self.id.write(out);
        let replicas: Vec<Placed> =
            self.replicas.iter().map(|replica| Placed { id: replica.id, node: replica.node }).collect();
        replicas.write(out);
    }

    /// Reads what [`Group::write_version_1`] wrote.
    pub(crate) fn read_version_1(input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let id = GroupId::read(input)?;
        let placed = Vec::<Placed>::read(input)?;
        let member = |Placed { id, node }| Replica { id, node, state: ReplicaState::Member };
        Ok(Group { id, replicas: placed.into_iter().map(member).collect(), replacement: None })
    }
}

/// A replica in version 1.
struct Placed {
    id: ReplicaId,
    node: NodeId,
}

fields!(Placed { id, node });

impl RowValue for Group {
    const WHAT: &'static str = "group row";
    const VERSION: u8 = 3;

    fn version(&self) -> u8 {
        let all_members = self.replicas.iter().all(|replica| replica.state == ReplicaState::Member);
        match self.replacement {
            Some(_) => 3,
            None if all_members => 1,
            None => 2,
        }
    }

    /// Version 2 is version 3 without its last field.
    fn write_row(&self, out: &mut Vec<u8>) {
        match self.version() {
            1 => self.write_version_1(out),
            2 => {
                self.id.write(out);
                self.replicas.write(out);
            }
            _ => self.write(out),
        }
    }

    fn read_row(version: u8, input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        match version {
            1 => Group::read_version_1(input),
            2 => Ok(Group { id: Field::read(input)?, replicas: Field::read(input)?, replacement: None }),
            _ => Group::read(input),
        }
    }
}
