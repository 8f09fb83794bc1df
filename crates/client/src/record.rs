//! The records that consumers receive, and positions in a shard.

use crate::aggregation;
use crate::proto::{self, group_start::At};
use anabranch_types::SequenceNumber;
use bytes::Bytes;
use std::cmp::Ordering;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Where reading starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    /// At the oldest retained record.
    Oldest,
    /// After the newest record.
    Latest,
    /// At the first record that arrived at or after this time. It must not be in the future.
    At(SystemTime),
}

impl Start {
    /// The start that a grant has instead of a checkpoint.
    pub(crate) fn of_grant(position: &proto::RecordPosition) -> Option<Self> {
        match position.sequence_number.as_str() {
            "TRIM_HORIZON" => Some(Start::Oldest),
            "LATEST" => Some(Start::Latest),
            "AT_TIMESTAMP" => Some(Start::At(UNIX_EPOCH + Duration::from_millis(position.sub_sequence_number()))),
            _ => None,
        }
    }
}

impl From<Start> for proto::GroupStart {
    fn from(start: Start) -> Self {
        let at = match start {
            Start::Oldest => At::Oldest(true),
            Start::Latest => At::Latest(true),
            Start::At(time) => At::Timestamp(time.into()),
        };
        proto::GroupStart { at: Some(at) }
    }
}

/// A record as its producer put it. An aggregated record yields several.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// The sequence number. The parts of an aggregated record share it.
    pub sequence_number: Arc<str>,
    /// The index within an aggregated record. 0 for any other record.
    pub sub_sequence_number: u64,
    /// The partition key. Empty if the record has none.
    pub partition_key: Arc<str>,
    /// The payload.
    pub data: Bytes,
    /// When the server received it.
    pub arrival: SystemTime,
    /// Whether no later record has the same sequence number.
    is_last_part: bool,
}

impl Record {
    /// A record as the server stores it, which may still be an aggregate.
    pub(crate) fn whole(sequence_number: Arc<str>, partition_key: Arc<str>, data: Bytes, arrival: SystemTime) -> Self {
        Record { sequence_number, sub_sequence_number: 0, partition_key, data, arrival, is_last_part: true }
    }

    /// The checkpoint after which the next record follows.
    pub fn position(&self) -> Position {
        let sub_sequence_number = (!self.is_last_part).then_some(self.sub_sequence_number);
        Position { sequence_number: Arc::clone(&self.sequence_number), sub_sequence_number }
    }
}

/// Consecutive records of one shard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Batch {
    /// The shard.
    pub shard_id: Arc<str>,
    /// At least one, in order.
    pub records: Vec<Record>,
    /// How far the last record is behind the shard's newest one.
    pub lag: Duration,
}

/// The last processed record of a shard. Positions of one shard are ordered.
///
/// ```
/// use anabranch_client::Position;
///
/// assert!(Position::new("9", None) < Position::new("10", Some(0)));
/// assert!(Position::new("10", Some(7)) < Position::new("10", None));
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Position {
    /// The record's sequence number.
    pub sequence_number: Arc<str>,
    /// The last processed part of an aggregated record. `None` means the whole record.
    pub sub_sequence_number: Option<u64>,
}

impl Position {
    /// A position from its parts.
    pub fn new(sequence_number: impl Into<Arc<str>>, sub_sequence_number: Option<u64>) -> Self {
        Position { sequence_number: sequence_number.into(), sub_sequence_number }
    }

    fn rank(&self) -> impl Ord {
        (numeric(&self.sequence_number), self.sub_sequence_number.is_none(), self.sub_sequence_number)
    }

    /// How many of `records` this checkpoint includes. One that arrived after it is new whatever its number, because a
    /// restored disk issues numbers again.
    pub(crate) fn count_processed(&self, records: &[Record], are_deaggregated: bool) -> usize {
        let end = SequenceNumber::parse(&self.sequence_number).ok().and_then(SequenceNumber::arrived_before);
        let end = end.map(|end| UNIX_EPOCH + Duration::from_millis(end.as_millis()));
        records.partition_point(|record| {
            let is_covered = if are_deaggregated { self.covers(record) } else { record.position() <= *self };
            is_covered && end.is_none_or(|end| record.arrival < end)
        })
    }

    /// Whether `record` is at or before this position.
    fn covers(&self, record: &Record) -> bool {
        let part = self.sub_sequence_number.unwrap_or(u64::MAX);
        (numeric(&record.sequence_number), record.sub_sequence_number) <= (numeric(&self.sequence_number), part)
    }
}

impl Ord for Position {
    fn cmp(&self, other: &Self) -> Ordering {
        self.rank().cmp(&other.rank())
    }
}

impl PartialOrd for Position {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Orders decimal numbers of any length.
pub(crate) fn numeric(number: &str) -> (usize, &str) {
    (number.len(), number)
}

/// Replaces each aggregate with its parts.
pub(crate) fn unpack(stored: Vec<Record>) -> Vec<Record> {
    if !stored.iter().any(|record| aggregation::has_magic(&record.data)) {
        return stored;
    }

    let mut records = Vec::with_capacity(stored.len());
    for whole in stored {
        let record = |sub_sequence_number, partition_key, data, is_last_part| {
            let sequence_number = Arc::clone(&whole.sequence_number);
            let arrival = whole.arrival;
            Record { sequence_number, sub_sequence_number, partition_key, data, arrival, is_last_part }
        };
        match aggregation::decode(&whole.data) {
            None => records.push(whole),
            Some(parts) => {
                let count = parts.len();
                let parts = parts.into_iter().enumerate();
                records
                    .extend(parts.map(|(at, part)| record(part.index, part.partition_key, part.data, at + 1 == count)));
            }
        }
    }
    records
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_types::{Counter, ShardEpoch, ShardId};

    fn record(index: u64, arrival_s: u64) -> Record {
        let epoch = ShardEpoch { created_s: 1, shard: ShardId(0) };
        let number = SequenceNumber { epoch, counter: Counter::new(0, index, 0), arrival_s };
        Record::whole(number.into(), "".into(), Bytes::new(), UNIX_EPOCH + Duration::from_secs(arrival_s))
    }

    #[test]
    fn a_checkpoint_includes_no_later_record_with_a_lower_number() {
        let checkpoint = record(9, 100).position();
        for are_deaggregated in [false, true] {
            assert_eq!(checkpoint.count_processed(&[record(9, 100), record(10, 100)], are_deaggregated), 1);
            assert_eq!(checkpoint.count_processed(&[record(5, 101), record(10, 101)], are_deaggregated), 0);
        }
    }
}
