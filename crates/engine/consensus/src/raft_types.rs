//! The types openraft is configured with.

use crate::log::in_flight::Admission;
use crate::trace::{Spans, TracingResponder};
use anabranch_types::NodeId;
use bytes::Bytes;
use openraft::impls::leader_id_std;
use std::fmt;

/// An opaque command of the group's machine.
#[derive(Clone)]
pub(crate) struct Command {
    pub bytes: Bytes,
    /// Its share of the in-flight limit. `None` if it was read from the log.
    pub admission: Option<Admission>,
    /// The spans of its proposal, on the leader.
    pub proposal: Spans,
}

impl From<Bytes> for Command {
    fn from(bytes: Bytes) -> Self {
        Command { bytes, admission: None, proposal: Spans::default() }
    }
}

impl fmt::Debug for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for Command {
    /// Prints only the length, because commands contain user records.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.bytes.len())
    }
}

/// The node of a replica, as stored in the membership. Addresses are in the catalog (D14).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Member {
    pub node: NodeId,
}

openraft::declare_raft_types!(
    pub(crate) RaftTypes:
        D = Command,
        R = Bytes,
        NodeId = u64,
        Node = Member,
        LeaderId = leader_id_std::LeaderId<u64, u64>,
        Responder<T> = TracingResponder<T>,
);

pub(crate) type RaftEntry = openraft::alias::EntryOf<RaftTypes>;
pub(crate) type RaftLogId = openraft::alias::LogIdOf<RaftTypes>;
pub(crate) type RaftVote = openraft::alias::VoteOf<RaftTypes>;
pub(crate) type CommittedLeader = openraft::alias::CommittedLeaderIdOf<RaftTypes>;
pub(crate) type RaftMembership = openraft::Membership<u64, Member>;
pub(crate) type RaftStoredMembership = openraft::alias::StoredMembershipOf<RaftTypes>;
