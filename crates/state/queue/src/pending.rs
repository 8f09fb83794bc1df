//! The records that were delivered and not acknowledged.

use crate::entry::Delivery;
use crate::rows::page_of;
use anabranch_types::{Counter, ShardId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

pub type RecordKey = (ShardId, Counter);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Kind {
    Ordinary,
    DeadLetter,
}

impl Kind {
    pub const ALL: [Kind; 2] = [Kind::Ordinary, Kind::DeadLetter];
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pending {
    pub(crate) arrival: Timestamp,
    pub(crate) latest: Delivery,
    pub(crate) kind: Kind,
    pub(crate) is_in_flight: bool,
    /// On the queue's clock. For a visible record, it is the time at which it became visible.
    pub(crate) deadline_ms: u64,
}

type ByDeadline = BTreeSet<(u64, RecordKey)>;

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct PendingTable {
    records: BTreeMap<RecordKey, Pending>,
    /// By kind, and then by whether they are in flight.
    indexes: [[ByDeadline; 2]; 2],
    /// The pages whose rows must be written.
    pub changed: BTreeSet<RecordKey>,
}

impl PendingTable {
    pub fn records(&self) -> &BTreeMap<RecordKey, Pending> {
        &self.records
    }

    /// In the order of counters, which is also that of arrivals.
    pub fn of_shard(&self, shard: ShardId) -> impl Iterator<Item = (&RecordKey, &Pending)> {
        self.records.range((shard, Counter::ZERO)..=(shard, Counter::END))
    }

    pub fn visible(&self, kind: Kind) -> &ByDeadline {
        &self.indexes[kind as usize][0]
    }

    pub fn in_flight(&self, kind: Kind) -> &ByDeadline {
        &self.indexes[kind as usize][1]
    }

    /// Stores or removes a record.
    pub fn set(&mut self, key: RecordKey, new: Option<Pending>) {
        let old = match new {
            Some(new) => self.records.insert(key, new),
            None => self.records.remove(&key),
        };
        if let Some(old) = old {
            self.index_of(&old).remove(&(old.deadline_ms, key));
        }
        if let Some(new) = new {
            self.index_of(&new).insert((new.deadline_ms, key));
        }
        self.changed.insert(page_of(key));
        debug_assert_eq!(
            self.indexes.iter().flatten().map(ByDeadline::len).sum::<usize>(),
            self.records.len(),
            "each record is in exactly one index"
        );
    }

    fn index_of(&mut self, record: &Pending) -> &mut ByDeadline {
        &mut self.indexes[record.kind as usize][usize::from(record.is_in_flight)]
    }
}
