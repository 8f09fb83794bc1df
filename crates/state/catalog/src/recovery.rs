//! The state of the recovery of groups that have lost their majority
//! (docs/internals/design/recovery.md#recovery-in-place).

use crate::catalog::Catalog;
use crate::cluster::group::Replica;
use crate::cluster::node::NodeState;
use crate::cluster::roles::NodeRole;
use crate::codec::{DecodeError, Field, Reader, RowValue, fields, variants};
use crate::feature_level::CATALOG_RECOVERY_LEVEL;
use crate::placement::{PlacementOptions, has_pairs, members_wanted};
use crate::rows::{RowKey, encode_value};
use crate::shard_map::ShardMap;
use anabranch_types::{GroupId, NodeId, ReplicaId, StreamUid, Timestamp};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The latest recovery, and what earlier ones have left unfinished. The default has no row.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Recovery {
    pub generation: u8,
    pub fenced_nodes: BTreeSet<NodeId>,
    pub groups: BTreeMap<GroupId, GroupRecovery>,
    pub catalog: Option<CatalogRecovery>,
}
fields!(Recovery { generation, fenced_nodes, groups, catalog });

impl RowValue for Recovery {
    const WHAT: &'static str = "recovery row";
    const VERSION: u8 = 2;

    fn version(&self) -> u8 {
        if self.catalog.is_none() { 1 } else { 2 }
    }

    /// Version 1 is version 2 without its last field.
    fn write_row(&self, out: &mut Vec<u8>) {
        self.generation.write(out);
        self.fenced_nodes.write(out);
        self.groups.write(out);
        if self.version() > 1 {
            self.catalog.write(out);
        }
    }

    fn read_row(version: u8, input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Recovery {
            generation: Field::read(input)?,
            fenced_nodes: Field::read(input)?,
            groups: Field::read(input)?,
            catalog: if version > 1 { Field::read(input)? } else { None },
        })
    }
}

/// A recovery of the catalog itself (docs/internals/design/recovery.md#the-catalog).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CatalogRecovery {
    pub generation: u8,
    pub began: Timestamp,
    /// The marks of the restored directories that it releases. Empty unless the disks were restored.
    pub marks: BTreeSet<u128>,
    /// The log indexes that each of its data groups skips.
    pub skipped_entries: u64,
    /// The time of the latest recovery of restored disks, or else of the bootstrap.
    pub counted_from: Timestamp,
}
fields!(CatalogRecovery { generation, began, marks, skipped_entries, counted_from });

impl CatalogRecovery {
    /// Whether the operator still has time to repeat a lost increase of a retention. The lower bound limits the pause
    /// if a clock that was ahead has dated the recovery.
    pub fn pauses_expiry(&self, now: Timestamp) -> bool {
        (self.began.minus(EXPIRY_PAUSE)..self.began.plus(EXPIRY_PAUSE)).contains(&now)
    }
}

/// Short, because the disks keep filling meanwhile.
const EXPIRY_PAUSE: Duration = Duration::from_secs(3600);
/// How far a recovery of the catalog raises the generation. The lost entries may have used the next two generations. A
/// restore of a backup skips three, so its generation is higher still.
const GENERATION_STEP: u64 = 3;
/// More than a group logs on average between two restores, which includes the time of the second.
const ENTRIES_PER_MILLI: u64 = 32;
/// About 99 days. A skip then takes less than half of the indexes that age a group.
const MILLIS_PER_GENERATION: u64 = 1 << 33;

/// The bounds of the ids that a catalog has assigned.
#[derive(Debug, Clone, Copy)]
pub struct IssuedIds {
    pub next_group: GroupId,
    pub next_replica: ReplicaId,
    pub next_stream: StreamUid,
    /// No shard has a later creation second.
    pub created_s: u64,
}

impl Catalog {
    /// Restored disks cannot show whether they were restored before. With `marks`, the generation and the skipped
    /// entries therefore count time, so that a later restore issues higher sequence numbers.
    pub fn next_recovery(&self, marks: BTreeSet<u128>, now: Timestamp) -> CatalogRecovery {
        let earlier = self.map.catalog_recovery().map(|earlier| earlier.counted_from);
        let since = earlier.or(self.cluster().map(|cluster| cluster.bootstrapped)).unwrap_or(now);
        let counted_from = if marks.is_empty() { since } else { now };
        let millis = counted_from.as_millis().saturating_sub(since.as_millis());
        let generation = u64::from(self.map.generation()) + GENERATION_STEP + millis / MILLIS_PER_GENERATION;
        CatalogRecovery {
            generation: generation.try_into().unwrap_or(u8::MAX),
            began: now,
            marks,
            skipped_entries: millis % MILLIS_PER_GENERATION * ENTRIES_PER_MILLI,
            counted_from,
        }
    }

    /// Takes time proportional to the number of shards.
    pub fn issued_ids(&self) -> IssuedIds {
        let children = self.map.streams().filter_map(|stream| stream.round()).flat_map(|round| &round.children);
        let shards = self.map.streams().flat_map(|stream| stream.shards()).chain(children);
        let deleted = self.floors.values().map(|floor| floor.created_s);
        // The catalog was current at its last daily rotation, whatever it has forgotten since.
        let rotated = self.token_keys().map_or(0, |keys| keys.current.created.as_secs());
        IssuedIds {
            next_group: self.counters.next_group,
            next_replica: self.counters.next_replica,
            next_stream: self.counters.next_stream,
            created_s: shards.map(|shard| shard.epoch().created_s).chain(deleted).fold(rotated, u64::max),
        }
    }
}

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

    /// The group's recovery, in any stage. A finished one is forgotten when the next begins, unless it has a fallback.
    pub fn recovery(&self, group: GroupId) -> Option<&GroupRecovery> {
        self.recovery.groups.get(&group)
    }

    /// The survivor with the second latest log, while the best one is the group's only member. It is retired, but its
    /// node keeps its data, and another recovery can continue from it. There is none if only that node could
    /// receive the copy that the group needs.
    pub fn fallback(&self, group: GroupId) -> Option<&Replica> {
        let recovery = self.recovery(group)?;
        let row = self.group(group)?;
        let best = row.replica(recovery.replica).filter(|best| row.members().eq([*best]))?;
        let ends: BTreeSet<_> = recovery.survivors.iter().map(|(replica, end)| (*end, *replica)).collect();
        let (_, second) = ends.into_iter().nth_back(1).filter(|(end, _)| *end > Some(LogEnd::default()))?;
        let fallback = row.replica(second)?;

        // An older build would neither place the copy nor accept the second recovery.
        let is_supported = self.nodes().all(|node| node.feature_level >= CATALOG_RECOVERY_LEVEL);
        let is_leaving =
            matches!(self.node(best.node)?.state, NodeState::Decommissioning | NodeState::ScalingIn { .. });
        let blocks_copy = (is_leaving || has_pairs(self))
            && self.active_nodes(NodeRole::Storage).all(|node| [best.node, fallback.node].contains(&node.id));
        (is_supported && !blocks_copy && self.node(fallback.node)?.state.keeps_replicas()).then_some(fallback)
    }

    /// The latest one.
    pub fn catalog_recovery(&self) -> Option<&CatalogRecovery> {
        self.recovery.catalog.as_ref()
    }

    /// Whether a recovery has included the restored directory with this `mark`.
    pub fn has_recovered(&self, mark: u128) -> bool {
        self.catalog_recovery().is_some_and(|recovery| recovery.marks.contains(&mark))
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
