//! The messages of a read whose records come from a follower (docs/internals/design/records.md#follower-reads).

use crate::roles::storage::{ReadGrant, ReadReply, ReadRequest};
use anabranch_types::{Chunks, Counter};

/// The leader's response to a gateway that has a follower in its zone.
#[derive(Debug, Clone)]
pub enum LeaderRead {
    Served(ReadReply),
    Referred(Referral),
}

impl LeaderRead {
    pub fn served(self) -> Option<ReadReply> {
        match self {
            LeaderRead::Served(reply) => Some(reply),
            LeaderRead::Referred(_) => None,
        }
    }
}

/// An admitted read, without its records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Referral {
    pub grant: ReadGrant,
    /// As [`GrantedRead::awaited`].
    pub awaited: Option<Counter>,
    /// Set if the leader has scanned and charged the read.
    pub outline: Option<ReadOutline>,
}

/// A [`ReadReply`] that names its records instead of carrying them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadOutline {
    pub first: Counter,
    pub last: Counter,
    pub count: usize,
    /// Data and key bytes.
    pub bytes: u64,
    pub next: Counter,
    pub millis_behind_latest: u64,
    pub ended: bool,
}

impl ReadOutline {
    /// `None` if `reply` has no records, or reports a trim.
    pub fn of(reply: &ReadReply) -> Option<Self> {
        let ReadReply { ref records, next, millis_behind_latest, ended, trimmed: None } = *reply else { return None };
        Some(ReadOutline {
            first: records.first()?.counter,
            last: records.last()?.counter,
            count: records.len(),
            bytes: records.counted_bytes(),
            next,
            millis_behind_latest,
            ended,
        })
    }

    /// The leader's reply, if `records` are exactly those that it has found.
    pub(crate) fn fill(self, records: Chunks) -> Option<ReadReply> {
        let ReadOutline { next, millis_behind_latest, ended, .. } = self;
        let reply = ReadReply { records, next, millis_behind_latest, ended, trimmed: None };
        (ReadOutline::of(&reply) == Some(self) || trusts_zone_replica()).then_some(reply)
    }
}

/// A follower's part of a read.
#[derive(Debug, Clone, Copy)]
pub struct GrantedRead {
    pub request: ReadRequest,
    pub grant: ReadGrant,
    /// A record that the follower must apply before it scans. Without one, it serves what it has.
    pub awaited: Option<Counter>,
    /// Whether it is a page of a feed. The gateway then counts its records, once for each reader.
    pub is_for_feed: bool,
}

/// False unless the simulator has planted the bug of trusting a zone's replica to be up to date.
pub(crate) fn trusts_zone_replica() -> bool {
    #[cfg(feature = "planted-bugs")]
    return anabranch_runtime::planted::is_planted(anabranch_runtime::planted::Bug::TrustsZoneReplica);
    #[cfg(not(feature = "planted-bugs"))]
    false
}
