//! The history format: one JSON object per line, in the order in which the events happened.
//!
//! The lines of all clients are merged by time before they are checked. Sequence numbers and hash keys are decimal
//! strings, because they do not fit in a JSON number.

use crate::sequence::Sequence;
use serde::{Deserialize, Serialize};

/// The version of the format that this build reads.
pub const FORMAT: u32 = 1;

/// One thing that a client did or saw.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "snake_case", deny_unknown_fields)]
pub enum Event {
    /// The first line.
    Begin {
        /// [`FORMAT`] of the writer.
        format: u32,
    },
    /// A put starts. Each record counts as one put.
    Put {
        /// A unique number for the put.
        op: u64,
        /// The client. Its puts are ordered per partition key (I4).
        client: u64,
        key: String,
        /// A hash of the record's data.
        digest: u64,
        /// The size of the data and partition key together. Required with [`Event::Limits`].
        #[serde(default)]
        bytes: u64,
    },
    /// The put is sent again with the same identity, which must not store it twice (I13). It still ends once.
    Resent {
        /// The operation's number.
        op: u64,
    },
    /// The put was acknowledged.
    Stored {
        /// The operation's number.
        op: u64,
        shard: u32,
        sequence: Sequence,
    },
    /// The put was rejected, and the record was definitely not written.
    Refused {
        /// The operation's number.
        op: u64,
    },
    /// The put's outcome is unknown.
    Unknown {
        /// The operation's number.
        op: u64,
    },
    /// A read begins.
    Read {
        /// A unique number for the read.
        op: u64,
        /// The reader. Its reads of a shard never go backwards (I5).
        reader: u64,
        shard: u32,
        /// The read starts after this record, or at the oldest record if absent.
        #[serde(default)]
        after: Option<Sequence>,
    },
    /// A read starts at a timestamp (AT_TIMESTAMP), which is the arrival time of a known record.
    ReadSince {
        /// A unique number for the read.
        op: u64,
        reader: u64,
        shard: u32,
        /// In milliseconds, as `arrival_ms` of records.
        since_ms: u64,
    },
    /// A read returned.
    Seen {
        /// The read's number.
        op: u64,
        /// In response order.
        records: Vec<Record>,
        /// The response reaches the shard's newest record.
        tip: bool,
        /// The shard is closed, and the response reaches its end.
        #[serde(default)]
        ended: bool,
    },
    /// A listing of a stream's open shards, in any order.
    Open {
        /// Their hash key ranges.
        shards: Vec<OpenShard>,
    },
    /// The write limits of every shard throughout the history (I8). Only records that were read are counted.
    Limits { records: Limit, bytes: Limit },
    /// A call that changes the catalog starts. The stream must not exist at the start of the history.
    Call {
        /// A unique number for the call.
        op: u64,
        stream: String,
        operation: Operation,
    },
    /// A catalog call ended.
    Answered {
        /// The operation's number.
        op: u64,
        verdict: CallOutcome,
    },
    /// A worker of the consumer group received a lease.
    Granted {
        shard: u32,
        epoch: u64,
        parents: Vec<u32>,
        /// The checkpoint that the lease starts after.
        after: Option<Sequence>,
        /// Required with [`Event::Confirmed`].
        #[serde(default)]
        now_ms: u64,
    },
    /// A checkpoint succeeded without `revoked`, so the worker may process the shard until this time.
    Confirmed {
        shard: u32,
        epoch: u64,
        /// A lease time after the checkpoint was sent.
        until_ms: u64,
    },
    /// A worker is about to release a lease or to join again, so the shard may move at once.
    Abandoned { shard: u32, epoch: u64, now_ms: u64 },
    /// A worker sends a checkpoint.
    Checkpoint {
        /// A unique number for the call.
        op: u64,
        shard: u32,
        epoch: u64,
        /// The last processed record.
        after: Option<Sequence>,
        /// The shard is processed to its end.
        finishes: bool,
    },
    /// A checkpoint was acknowledged. Other outcomes need no event.
    Checkpointed {
        /// The call's number.
        op: u64,
    },
    /// A call on the counter item starts.
    Count {
        /// A unique number for the call.
        op: u64,
        operation: CounterOperation,
    },
    /// A call on the counter item returned. An unknown outcome needs no event.
    Counted {
        /// The call's number.
        op: u64,
        /// The counter after the call.
        value: u64,
        /// Whether the call incremented it.
        wrote: bool,
    },
    /// The stream has a queue that starts at its oldest record. With [`Event::Final`], it ends empty.
    Queue { max_receive_count: u32 },
    /// A receive from the queue starts.
    Receive(Receive),
    /// A receive returned.
    Received { op: u64, at_ms: u64, records: Vec<QueueRecord> },
    /// A worker sends the receipt handle that `receive` returned for `put`. It sends each handle at most once.
    Settle { receive: u64, put: u64, at_ms: u64, settlement: Settlement },
    /// The handle was accepted or rejected. An unknown outcome needs no event.
    Settled { receive: u64, put: u64, accepted: bool },
    /// A client starts to try one node after another until one of its puts is acknowledged.
    Probe { client: u64 },
    /// The current time. Probe waits are measured at the resolution of these events.
    Clock {
        /// Milliseconds since an arbitrary origin that is fixed for the history.
        now_ms: u64,
        /// A majority of every group's replicas is running, connected and has working disks.
        majority_is_well: bool,
    },
    /// From here on, responses may lack the records that arrived before this time. A record that no read has returned
    /// has no known arrival time, so it must not be missing.
    Expired { before_ms: u64 },
    /// From here on, reads from the oldest record define the final contents of a shard.
    Final,
    /// A replica's applied index and the hash of its state (I9).
    Replica {
        group: u32,
        /// The index of the last applied command.
        applied: u64,
        /// A hash of its logical state.
        hash: u64,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Receive {
    /// A unique number for the call.
    pub op: u64,
    /// On one monotonic clock, as all times of the queue's events.
    pub at_ms: u64,
    /// The visibility timeout.
    pub timeout_ms: u64,
    pub dead_letters: bool,
}

/// A record as a queue delivered it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct QueueRecord {
    /// The number of the put that wrote it, taken from its data.
    pub put: u64,
    pub id: String,
    pub key: String,
    /// A hash of its data.
    pub digest: u64,
    pub receive_count: u32,
}

/// An operation on a receipt handle.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Settlement {
    Acknowledge,
    /// Sets a visibility timeout that counts from this call.
    Hide {
        timeout_ms: u64,
    },
    /// Turns a dead letter into an ordinary record.
    Restore,
}

/// A rate limit: any interval allows `per_second` for each of its seconds, plus `burst`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Limit {
    /// The steady rate.
    pub per_second: u64,
    /// The allowance beyond the steady rate.
    pub burst: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Operation {
    Create,
    /// SplitShard of the stream's first shard.
    Split,
    Delete,
}

/// An operation on a table item that holds a counter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CounterOperation {
    Read,
    /// Adds 1.
    Add,
    /// Adds 1 if it has this value.
    AddIf(u64),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CallOutcome {
    /// It was acknowledged.
    Done,
    /// CreateStream found the name taken.
    Exists,
    /// DeleteStream or SplitShard found no such stream.
    NotFound,
    /// It was rejected for another reason and had no effect.
    Refused,
    /// It may have taken effect, or may still.
    Unknown,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OpenShard {
    pub shard: u32,
    /// Its lowest hash key.
    #[serde(with = "decimal")]
    pub start: u128,
    /// Its highest hash key.
    #[serde(with = "decimal")]
    pub end: u128,
}

/// Serializes numbers as decimal strings.
mod decimal {
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    pub fn serialize<S: Serializer>(number: &u128, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(number)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u128, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
    }
}

/// A record as a reader saw it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Record {
    pub sequence: Sequence,
    /// The number of the put that wrote it, taken from its data.
    pub op: u64,
    pub key: String,
    /// A hash of its data.
    pub digest: u64,
    /// Approximate time of arrival in milliseconds.
    pub arrival_ms: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_read_as_documented() {
        let read = |line: &str| serde_json::from_str::<Event>(line).expect("a line");
        assert_eq!(read(r#"{"event":"begin","format":1}"#), Event::Begin { format: 1 });
        let sequence = "18446744073709551616".parse().expect("a number");
        let line = r#"{"event":"stored","op":7,"shard":2,"sequence":"18446744073709551616"}"#;
        assert_eq!(read(line), Event::Stored { op: 7, shard: 2, sequence });
        let line = r#"{"event":"read","op":8,"reader":1,"shard":2,"after":null}"#;
        assert_eq!(read(line), Event::Read { op: 8, reader: 1, shard: 2, after: None });
    }

    #[test]
    fn events_round_trip() {
        let sequence = "18446744073709551616".parse().expect("a number");
        let record = Record { sequence, op: 7, key: "k".to_owned(), digest: 3, arrival_ms: 4 };
        let read = |after| Event::Read { op: 8, reader: 1, shard: 2, after };
        let seen = Event::Seen { op: 8, records: vec![record], tip: true, ended: true };
        let open = Event::Open { shards: vec![OpenShard { shard: 2, start: 0, end: u128::MAX }] };
        let stored = Event::Stored { op: 7, shard: 2, sequence };
        let since = Event::ReadSince { op: 9, reader: 1, shard: 2, since_ms: 4 };
        for event in [read(None), read(Some(sequence)), since, seen, open, stored, Event::Final] {
            let line = serde_json::to_string(&event).expect("a line");
            assert_eq!(serde_json::from_str::<Event>(&line).expect("an event"), event, "{line}");
        }
    }

    #[test]
    fn a_line_with_an_unknown_field_is_rejected() {
        assert!(serde_json::from_str::<Event>(r#"{"event":"refused","op":7,"why":"?"}"#).is_err());
    }
}
