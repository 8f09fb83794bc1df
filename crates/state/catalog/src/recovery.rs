//! The state of the recovery of groups that have lost their majority (docs/internals/adr/0028-recovery.md).

use crate::codec::{fields, variants};
use crate::placement::{PlacementOptions, members_wanted};
use crate::rows::{RowKey, encode_value};
use crate::shard_map::ShardMap;
use anabranch_types::{GroupId, NodeId, ReplicaId, Timestamp};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};

/// The latest recovery, and what earlier ones have left unfinished. The default has no row.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Recovery {
    pub generation: u8,
    pub fenced_nodes: BTreeSet<NodeId>,
    pub groups: BTreeMap<GroupId, GroupRecovery>,
}
fields!(Recovery { generation, fenced_nodes, groups });

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupRecovery {
    /// The generation of new records. It also identifies this attempt.
    pub generation: u8,
    /// The id under which the best survivor continues.
    pub replica: ReplicaId,
    pub stage: RecoveryStage,
    /// The end of each survivor's log, once it has stopped.
    pub survivors: BTreeMap<ReplicaId, Option<LogEnd>>,
    /// When the newest surviving record arrived. Known once the group has resumed.
    pub newest_arrival: Option<Timestamp>,
}
fields!(GroupRecovery { generation, replica, stage, survivors, newest_arrival });

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecoveryStage {
    /// No replica serves. The survivors report their logs, and the best one prepares to continue.
    Halted,
    /// The group serves reads from its only replica.
    Copying,
    Finished,
}
variants!(RecoveryStage { 1 => Halted {}, 2 => Copying {}, 3 => Finished {} });

/// Ordered as Raft compares logs in an election. An empty log has the default.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogEnd {
    pub term: u64,
    pub index: u64,
}
fields!(LogEnd { term, index });

impl GroupRecovery {
    /// `None` until every survivor has reported.
    pub fn best_survivor(&self) -> Option<ReplicaId> {
        let ends: Option<Vec<_>> = self.survivors.iter().map(|(replica, end)| Some(((*end)?, *replica))).collect();
        ends?.into_iter().max().map(|(_, replica)| replica)
    }
}

impl ShardMap {
    /// The highest recovery generation that a restore or a recovery has taken.
    pub fn generation(&self) -> u8 {
        self.restore().map_or(0, |restore| restore.generation).max(self.recovery.generation)
    }

    /// Whether a recovery has given the node up. Its peers treat it as removed, even while its row remains.
    pub fn is_fenced(&self, node: NodeId) -> bool {
        self.recovery.fenced_nodes.contains(&node)
    }

    /// The group's recovery, in any stage. A finished one is forgotten when the next begins.
    pub fn recovery(&self, group: GroupId) -> Option<&GroupRecovery> {
        self.recovery.groups.get(&group)
    }

    pub fn is_halted(&self, group: GroupId) -> bool {
        self.recovery(group).is_some_and(|recovery| recovery.stage == RecoveryStage::Halted)
    }

    /// Whether a recovery keeps the group from accepting writes. It does not wait for a copy that no node will get.
    pub fn is_recovering(&self, group: GroupId) -> bool {
        let will_grow = |row| members_wanted(self, &PlacementOptions::default(), row) > 1;
        match self.recovery(group).map(|recovery| recovery.stage) {
            Some(RecoveryStage::Halted) => true,
            Some(RecoveryStage::Copying) => self.group(group).is_some_and(will_grow),
            Some(RecoveryStage::Finished) | None => false,
        }
    }

    pub(crate) fn recovery_row(&self) -> Option<(Bytes, Bytes)> {
        (self.recovery.generation > 0).then(|| (RowKey::Recovery.encode(), encode_value(&*self.recovery)))
    }
}
