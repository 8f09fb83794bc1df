//! A record of a Produce stream, and its result.

use crate::errors::CallError;
use anabranch_service::{PutEntry, PutRecordOutput};
use anabranch_types::{HashKey, HashKeyRange, Monotonic, RecordId, WriterId};

/// The charge for a record in its queue, besides its data and key.
pub(crate) const PENDING_RECORD_BYTES: usize = 256;

/// A record without a result yet.
#[derive(Debug, Clone)]
pub(super) struct QueuedRecord {
    /// The client's number for the record.
    pub number: u64,
    pub batch: u64,
    /// The hash of its partition key. It stands for the key, which can be long or invalid.
    pub key: HashKey,
    /// The hash key that selects its shard.
    pub route: HashKey,
    /// The record, or the reason that it can never be written.
    pub entry: Result<PutEntry, Box<CallError>>,
    /// When retries stop.
    pub deadline: Monotonic,
    /// Set on all records of a call that has a writer.
    pub id: Option<RecordId>,
    /// The hash keys that its shard must have. Boxed, because few records have them.
    pub span: Option<Box<HashKeyRange>>,
}

impl QueuedRecord {
    pub fn new(number: u64, batch: u64, key: HashKey, entry: Result<PutEntry, CallError>, deadline: Monotonic) -> Self {
        let route = entry.as_ref().ok().and_then(|entry| entry.explicit_hash_key).unwrap_or(key);
        // The backend then need not hash the key again.
        let entry = entry.map(|entry| PutEntry { explicit_hash_key: Some(route), ..entry }).map_err(Box::new);
        QueuedRecord { number, batch, key, route, entry, deadline, id: None, span: None }
    }

    /// Queues it for the shard that `AUTO` will choose, in no order with other records. Without an identity, that shard
    /// is unknown, and any queue will do. The entry keeps its own hash key, because the strategy can still change.
    pub fn spread(&mut self) {
        if self.entry.as_ref().is_ok_and(PutEntry::can_spread) {
            self.route = self.id.map_or(WriterId(0).spread(self.number), |id| id.writer.spread(id.number));
            self.key = self.route;
        }
    }

    /// Whether it is valid, and goes to the shard of its partition key.
    pub fn is_regular(&self) -> bool {
        self.route == self.key && self.entry.is_ok()
    }

    /// Data and key bytes.
    pub fn bytes(&self) -> u64 {
        self.entry.as_ref().map_or(0, PutEntry::bytes)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RecordResult {
    /// The client's number for the record.
    pub number: u64,
    pub batch: u64,
    pub outcome: Outcome,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The record is durable.
    Stored(PutRecordOutput),
    /// It was not written, or the outcome is unknown. Its key is blocked until the client acknowledges this.
    Failed(Box<CallError>),
    /// It was not written, because the given earlier record with the same key failed.
    Blocked(u64),
}
