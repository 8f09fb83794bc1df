//! The types that callers write to the log and read back.

use std::fmt;

use anabranch_types::{DATA_LOSS_REMEDY, GroupId};
use bytes::Bytes;

use crate::error::LogError;

/// Identifies an entry within a group. Ordered by term, then index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogId {
    /// The term of the leader that created the entry.
    pub term: u64,
    /// The position in the group's log. Consecutive entries differ by one.
    pub index: u64,
}

impl fmt::Display for LogId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.term, self.index)
    }
}

/// One entry of a group. The log does not interpret `kind` or `body`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    pub id: LogId,
    /// A tag defined by the caller.
    pub kind: u8,
    /// The payload, at most [`crate::Options::entry_bytes_max`] bytes.
    pub body: Bytes,
}

/// The completion callback of a request. `Ok` means that the request is durable.
///
/// It is called once, in the order of the group's requests, on the writer thread. A request that is rejected
/// immediately completes on the caller's thread. The callback must not block or call the log.
pub type Done = Box<dyn FnOnce(Result<(), LogError>) + Send>;

/// The state of a group's log. The log guarantees `purged <= last`. The caller must ensure `purged <= committed` and
/// must not truncate committed entries.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GroupLogState {
    pub purged: Option<LogId>,
    /// The last entry, or `purged` if none is left.
    pub last: Option<LogId>,
    /// The newest vote, as the caller encoded it.
    pub vote: Option<Bytes>,
    /// The newest saved commit mark. It may lag behind the actual commit index.
    pub committed: Option<LogId>,
}

/// An entry that recovery could not read. The entries after it keep their indexes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hole {
    pub id: LogId,
    pub finding: Quarantine,
    /// The first bytes of the corrupt body, which no checksum confirms. Empty if the whole frame is lost.
    pub remains: Bytes,
}

/// A group with corrupt frames on disk. The log serves none of its data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Quarantine {
    /// The group. `None` stands for all groups unknown to this log, because the corrupt bytes may have held their only
    /// frames.
    pub group: Option<GroupId>,
    /// The name of the corrupt file in the log's directory.
    pub file: String,
    /// The byte offset in the file.
    pub position: u64,
    pub reason: String,
}

impl fmt::Display for Quarantine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.group {
            Some(group) => write!(f, "group {group} is quarantined: ")?,
            None => write!(f, "groups unknown to this log are quarantined: ")?,
        }
        write!(
            f,
            "{} at byte {} of {}. The file is kept. To recover, {DATA_LOSS_REMEDY}. If this node has the only copy, \
             first save its intact records with `anabranch backup salvage LOCATION --data-dir DIR`. \
             `anabranch backup restore LOCATION --allow-gaps` loads them into a new node",
            self.reason, self.position, self.file
        )
    }
}
