//! The messages of [`StorageNode::expiry`](crate::StorageNode::expiry), in the `postcard` encoding. Add variants at the
//! end.

use anabranch_types::{StreamUid, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;

/// Each call is safe to repeat.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExpiryCall {
    /// To any replica: its running time since the tick with this number, once it has seen the puts up to `applied`.
    Elapsed { ticks: u64, applied: u64 },
    /// To the leader: the horizon of a stream, once the group has run for `ahead` after its last tick.
    Horizon { stream: StreamUid, retention: Duration, ahead: Duration },
    /// To any node, whatever the group: follow the wall clock if it shows `now`.
    AcceptClock { now: Timestamp, confirms_shutdowns: bool },
    /// To the leader: count the shutdowns before `until` for these streams.
    Confirm { until: Timestamp, streams: BTreeSet<StreamUid>, is_dry_run: bool },
    /// To the leader: the running time until a record with this arrival expires.
    TimeLeft { stream: StreamUid, arrival: Timestamp },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExpiryReply {
    /// `reached` is the furthest that the elapsed time may advance the trim clock. Any further, and a record would age
    /// by time that passed before its put.
    Elapsed {
        elapsed: Duration,
        reached: Timestamp,
    },
    Horizon(Timestamp),
    Accepted,
    Confirmed(Vec<Overdue>),
    TimeLeft(Duration),
}

/// The records of one shard that have expired if the clock is right.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overdue {
    pub stream: StreamUid,
    pub before: Timestamp,
    /// An upper bound on their bytes on disk, before compression.
    pub bytes: u64,
    pub is_spared: bool,
}
