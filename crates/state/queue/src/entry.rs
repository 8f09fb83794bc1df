//! The log entries of queues, and their outcomes. A changed layout needs a new version.

use crate::codec::encode;
use crate::pending::{Kind, RecordKey};
use crate::queue::ShardProgress;
use crate::state::QueueKey;
use anabranch_types::{MapVersion, ShardId, Timestamp};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub(crate) const ENTRY_KIND: &[u8] = b"Q";

/// Whether a command of a data group's log belongs to this state machine.
pub fn is_entry(command: &[u8]) -> bool {
    command.starts_with(ENTRY_KIND)
}

/// A change of one queue. A map version is that of a catalog that has the queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Entry {
    /// Its outcome is an `Option<Outcome>`, which is `None` if the batch was stale and changed nothing.
    Batch(MapVersion, Batch),
    /// Adds a shard's progress from a backup, unless the shard has some. No record stays in flight.
    Import(MapVersion, ShardId, ShardProgress),
    Drop,
}

impl Entry {
    /// Whether it delivers, settles or imports a record of a shard that `matches`.
    pub(crate) fn names_shard(&self, matches: impl Fn(ShardId) -> bool) -> bool {
        match self {
            Entry::Batch(_, batch) => {
                let claimed = batch.claims.iter().map(|claim| claim.record.0);
                claimed.chain(batch.settlements.iter().map(|settlement| settlement.record.0)).any(matches)
            }
            Entry::Import(_, shard, _) => matches(*shard),
            Entry::Drop => false,
        }
    }

    pub fn encode(&self, queue: QueueKey) -> Bytes {
        [ENTRY_KIND, &encode(&(queue, self))].concat().into()
    }
}

/// The calls that a leader has collected. Passed deadlines take effect first, and then the lists in their order.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Batch {
    /// The queue's previous entry, or 0. After any other, the leader's clock and its reads would be outdated.
    pub after: u64,
    /// The queue's own clock, which the leaders advance by the time that they measure.
    pub clock_ms: u64,
    /// The leader's wall clock. It is only reported, and decides nothing.
    pub now: Timestamp,
    pub max_receive_count: Option<u32>,
    pub dead_letters_max: usize,
    /// Records that the stream no longer has.
    pub forgotten: Vec<RecordKey>,
    pub settlements: Vec<Settlement>,
    pub claims: Vec<Claim>,
}

/// Delivers a record. A shard's new records must be claimed in order, because the cursor moves past each.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    pub record: RecordKey,
    pub arrival: Timestamp,
    pub kind: Kind,
    pub timeout_ms: u32,
}

/// Acts on a delivery.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settlement {
    pub record: RecordKey,
    /// [`Delivery::id`].
    pub delivery: u64,
    /// What the record was delivered as.
    pub kind: Kind,
    pub action: Action,
}

/// Each is safe to repeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    Acknowledge,
    Hide {
        timeout_ms: u32,
    },
    Restore,
    /// Undoes a delivery that reached no worker, so that it does not count.
    Undo,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Settled {
    Done,
    /// The delivery has ended.
    Outdated,
    /// The record was acknowledged, or has expired.
    Gone,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivery {
    /// The index of the entry that claimed the record.
    pub id: u64,
    pub first_receive: Timestamp,
    pub receive_count: u32,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outcome {
    /// The next batch's `after`.
    pub applied: u64,
    /// One per settlement.
    pub settled: Vec<Settled>,
    /// One per claim. `None` if the record was not visible.
    pub deliveries: Vec<Option<Delivery>>,
}
