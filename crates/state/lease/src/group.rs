//! One consumer group with its workers and leases.

use anabranch_types::{Counter, MapVersion, SequenceNumber, ShardId, StreamUid, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct GroupKey {
    /// The stream. A re-created stream has another uid, and so has no groups.
    pub stream: StreamUid,
    pub name: String,
}

/// One membership of a worker, from its join until it leaves, expires or joins again. Never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct WorkerId(pub u64);

/// The fencing token of a lease. Every grant in the cluster gets a higher epoch than all earlier ones.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Epoch(pub u64);

/// Where a generation of a group starts to read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Start {
    Oldest,
    /// At the first record that arrived at or after this time.
    Timestamp(Timestamp),
    /// At the tip of each open shard. The tips are fixed here, so a takeover before the first checkpoint skips nothing.
    Latest(Vec<(ShardId, Counter)>),
}

/// The last record that a worker has processed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    pub sequence_number: SequenceNumber,
    /// The last processed part of an aggregated record. `None` means the whole record.
    pub sub_sequence_number: Option<u64>,
}

/// How far a shard has been processed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Position {
    /// No checkpoint yet. Reading starts at this counter.
    Counter(Counter),
    /// No checkpoint yet. Reading starts at this time.
    Timestamp(Timestamp),
    /// Reading continues after the checkpoint.
    Checkpoint(Checkpoint),
    /// The shard is closed and all its records are processed.
    End,
}

impl Position {
    pub fn checkpoint(self) -> Option<Checkpoint> {
        if let Position::Checkpoint(checkpoint) = self { Some(checkpoint) } else { None }
    }

    /// Orders the positions of one shard.
    pub(crate) fn rank(self) -> (Counter, Option<u64>) {
        match self {
            Position::Timestamp(_) => (Counter::ZERO, None),
            Position::Counter(counter) => (counter, None),
            Position::Checkpoint(checkpoint) => {
                (checkpoint.sequence_number.counter, Some(checkpoint.sub_sequence_number.unwrap_or(u64::MAX)))
            }
            Position::End => (Counter::END, Some(u64::MAX)),
        }
    }
}

/// The state of one shard in a group. It exists only once all parents of the shard are finished.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    /// The worker that holds it.
    pub owner: Option<WorkerId>,
    /// The epoch of the latest grant.
    pub epoch: Epoch,
    /// Whether the owner has been asked to release it.
    pub is_revoked: bool,
    /// Never moves back within a generation.
    pub position: Position,
}

impl Lease {
    pub(crate) fn unowned(position: Position) -> Lease {
        Lease { owner: None, epoch: Epoch::default(), is_revoked: false, position }
    }

    pub(crate) fn released(self) -> Lease {
        Lease { owner: None, is_revoked: false, ..self }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// Unique in the cluster. Selects the group's read budget.
    pub id: u64,
    /// Starts at 1 and increases with each reset.
    pub generation: u64,
    /// The generation's start time, if it started at a timestamp.
    pub start_time: Option<Timestamp>,
    /// How long a worker keeps its leases without renewal, and how long a handover may take.
    pub lease_time: Duration,
    /// The workers and their unique names.
    pub workers: BTreeMap<WorkerId, String>,
    /// The newest catalog version that a change was based on. A leader with an older view must not plan: it could take a
    /// finished parent for an open shard.
    pub(crate) map_version: MapVersion,
    /// Changes with every plan and reset. A plan made before that is stale.
    pub(crate) plan: u64,
    /// Changes with everything that can call for a new plan.
    pub(crate) revision: u64,
    /// Stored in rows of their own.
    #[serde(skip)]
    pub(crate) leases: BTreeMap<ShardId, Lease>,
}

impl Group {
    /// The leases in shard order.
    pub fn leases(&self) -> impl Iterator<Item = (ShardId, Lease)> {
        self.leases.iter().map(|(shard, lease)| (*shard, *lease))
    }

    /// The lease of an unfinished shard, or the one that it would start with.
    pub fn lease(&self, shard: ShardId) -> Lease {
        let start = self.start_time.map_or(Position::Counter(Counter::ZERO), Position::Timestamp);
        self.leases.get(&shard).copied().unwrap_or(Lease::unowned(start))
    }

    /// The lease on `shard`, if a worker holds it under `epoch`.
    pub fn held(&self, shard: ShardId, epoch: Epoch) -> Option<Lease> {
        self.leases.get(&shard).copied().filter(|lease| lease.owner.is_some() && lease.epoch == epoch)
    }

    /// Attaches leases to a group that was serialized without them.
    pub fn with_leases(self, leases: Vec<(ShardId, Lease)>) -> Group {
        Group { leases: leases.into_iter().collect(), ..self }
    }

    pub(crate) fn leases_of(&self, worker: WorkerId) -> Vec<(ShardId, Lease)> {
        self.leases().filter(|(_, lease)| lease.owner == Some(worker)).collect()
    }
}
