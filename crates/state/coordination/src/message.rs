//! Requests, replies and log entries, in the `postcard` encoding. Add variants at the end, and never add a field.

use anabranch_channel::{ChannelKey, Progress};
use anabranch_lease::{Assignment, Group, GroupKey, GroupSummary, Lease, LeaseError, WorkerId};
use anabranch_table::TableError;
use anabranch_types::{MapVersion, ShardId, StreamUid, Timestamp};
use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The first byte of a log entry: a kind that no shard command has.
const ENTRY_KIND: u8 = b'C';

/// The second byte of a log entry. It selects the rules by which the entry is applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EntryVersion {
    Unbounded = 1,
    /// The [`Work`](anabranch_table::Work) of each request is bounded. Needs feature level 12.
    Bounded = 2,
    /// The memory of items, definitions and the entry's changes is bounded too. Needs feature level 13.
    BoundedMemory = 3,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    Table(anabranch_table::Command),
    /// Changes a consumer group.
    Lease(GroupKey, anabranch_lease::Command),
    /// Removes the items and transaction tokens that expired before this time.
    Expire(Timestamp),
    /// Adds rows of a backup. Repeating it changes nothing. Needs feature level 11.
    Import {
        /// The restore's recovery generation. It fences the workers of earlier generations.
        generation: u8,
        /// A version of the catalog in which the restore has begun.
        map_version: MapVersion,
        /// Consecutive rows of a [`Snapshot`].
        rows: Vec<(Vec<u8>, Vec<u8>)>,
    },
    /// Removes the tables of a cancelled restore: those created up to this time. Needs feature level 13.
    RemoveTables(Timestamp),
    /// Changes the progress of a channel. Needs feature level 16.
    Channel(ChannelKey, Box<anabranch_channel::Command>),
    /// Fences the workers from before this recovery generation. Needs feature level 18.
    FenceWorkers(u8),
}

/// All tables, consumer groups and progress of channels at one log index.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot {
    pub tables: u64,
    /// The number of consumer groups.
    pub groups: u64,
    /// Their stored rows, in the order in which they must be imported.
    pub rows: Vec<(Vec<u8>, Vec<u8>)>,
}

/// A write with what deduplicates its retries.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// The same in every attempt.
    pub id: u128,
    /// An [`Executed::sequence`] that the sender saw before its first attempt. It bounds how long ago an earlier attempt
    /// can have been applied, without a clock.
    pub after: u64,
    pub command: Command,
}

impl Request {
    /// Returns the bytes of a request, given its encoded command.
    pub fn encode(id: u128, after: u64, command: &[u8]) -> Bytes {
        [&encode(&(id, after))[..], command].concat().into()
    }

    /// Whether `encoded` holds a [`Command::Table`], which can be costly to decode.
    pub fn is_table(encoded: &[u8]) -> bool {
        matches!(postcard::take_from_bytes::<(u128, u64, u8)>(encoded), Ok(((_, _, 0), _)))
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Executed {
    /// How many requests the group has applied.
    pub sequence: u64,
    /// `None` if this attempt was not applied, because [`Request::after`] is too old to rule out a duplicate, or
    /// because earlier requests of its entry changed too much.
    pub reply: Option<Reply>,
}

/// A linearizable read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Query {
    /// Whether any request has been applied. The reply is [`Reply::IsUsed`].
    IsUsed,
    Table(Box<anabranch_table::Query>),
    /// Lists the groups of one stream, or of all.
    ListGroups(Option<StreamUid>),
    DescribeGroup(GroupKey),
    /// Extends a worker's leases in the leader's memory.
    Renew(GroupKey, WorkerId),
    /// Returns a worker's assignment once it differs from the known one, or after `wait`.
    Watch {
        key: GroupKey,
        worker: WorkerId,
        /// [`Assignment::fingerprint`] of the known assignment.
        known: Vec<u64>,
        /// How long the leader may hold the query.
        wait: Duration,
    },
    /// Lists the channels that have progress. Needs feature level 16.
    Channels,
    /// Needs feature level 16.
    Progress(ChannelKey),
    /// Like `Renew`, and raises the limit of the handovers that wait for the worker. A leader of 0.7.0 rejects it.
    ProlongHandovers(GroupKey, WorkerId, Duration),
}

impl Query {
    /// Whether `encoded` is a [`Query::Table`], which can be costly to decode.
    pub fn is_table(encoded: &[u8]) -> bool {
        encoded.first() == Some(&1)
    }
}

/// The result of a [`Command`] or a [`Query`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// Success, with the worker that the request proved alive.
    Done(Option<WorkerId>),
    /// Of a table command or query.
    Table(Result<anabranch_table::Response, TableError>),
    /// A request about a consumer group was rejected.
    Rejected(LeaseError),
    IsUsed(bool),
    /// Of [`Query::ListGroups`].
    Groups(Vec<GroupSummary>),
    /// Of [`Query::DescribeGroup`]. [`Group::with_leases`] joins the parts.
    Group(Group, Vec<(ShardId, Lease)>),
    /// Of [`Query::Watch`].
    Assignment(Assignment),
    /// A checkpoint is stored, and this worker has been asked to hand its lease over.
    Revoked(WorkerId),
    /// A row of [`Command::Import`] was rejected for this reason. The rows before it were added.
    NotImported(String),
    /// Whether a [`Command::Channel`] took effect.
    Changed(bool),
    Channels(Vec<ChannelKey>),
    Progress(Box<Progress>),
}

/// One log entry: a batch of requests. Its outcome is an encoded `Vec<Executed>` in the same order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The leader's wall clock. It dates new tables and transaction tokens.
    pub now: Timestamp,
    /// Applied in order.
    pub requests: Vec<Request>,
}

/// Bytes that this version cannot read.
#[derive(Debug, thiserror::Error)]
#[error("coordination data is corrupt or from a newer version: {0}")]
pub struct DecodeError(pub(crate) String);

/// Whether a logged command belongs to this state machine.
pub fn is_entry(command: &[u8]) -> bool {
    command.first() == Some(&ENTRY_KIND)
}

impl Entry {
    /// Returns the logged bytes of an entry, given its encoded requests.
    pub fn encode(version: EntryVersion, now: Timestamp, requests: &[Bytes]) -> Bytes {
        let mut bytes = Vec::from(encode(&(ENTRY_KIND, version as u8, now, requests.len())));
        requests.iter().for_each(|request| bytes.extend_from_slice(request));
        bytes.into()
    }

    /// The leader's time in a logged command, if that is an entry of this state machine.
    pub fn time_of(command: &[u8]) -> Option<Timestamp> {
        Entry::split(command).ok().map(|(_, now, _)| now)
    }

    /// Checks an entry, and returns its version, its time and its encoded requests. All requests together could take
    /// hundreds of MiB if they were decoded.
    pub(crate) fn split(bytes: &[u8]) -> Result<(EntryVersion, Timestamp, Vec<&[u8]>), DecodeError> {
        let (version, entry) = match bytes {
            [ENTRY_KIND, 1, entry @ ..] => (EntryVersion::Unbounded, entry),
            [ENTRY_KIND, 2, entry @ ..] => (EntryVersion::Bounded, entry),
            [ENTRY_KIND, 3, entry @ ..] => (EntryVersion::BoundedMemory, entry),
            _ => return Err(DecodeError("unknown entry version".to_owned())),
        };
        let invalid = |error: postcard::DeserializerError<_, _>| DecodeError(error.to_string());
        let ((now, count), mut rest) = postcard::take_from_bytes::<(Timestamp, usize)>(entry).map_err(invalid)?;
        let mut requests = Vec::new();
        for _ in 0..count {
            let (_, after) = postcard::take_from_bytes::<Request>(rest).map_err(invalid)?;
            requests.push(&rest[..rest.len() - after.len()]);
            rest = after;
        }
        decode(rest).map(|()| (version, now, requests))
    }
}

pub fn encode(message: &impl Serialize) -> Bytes {
    postcard::to_vec(message).expect("serializing into a vector cannot fail").into()
}

/// Decodes a message.
///
/// # Errors
/// When the bytes are not exactly one message of this type.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    match postcard::take_from_bytes(bytes) {
        Ok((message, [])) => Ok(message),
        Ok((_, rest)) => Err(DecodeError(format!("{} bytes follow the message", rest.len()))),
        Err(error) => Err(DecodeError(error.to_string())),
    }
}
