//! The messages of [`StorageNode::backup`](crate::StorageNode::backup).
//!
//! A message is a header in the `postcard` encoding, followed by a payload. Add variants at the end, and never add a
//! field. Payloads are described in docs/internals/formats/backup.md.

use crate::error::NodeError;
use anabranch_types::{Counter, ShardId, StreamUid, Timestamp};
use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// A request to a group's leader. All are idempotent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupCall {
    /// Reads a shard's chunks, from the one that holds a counter. Sees everything acknowledged before the call. The
    /// reply is a [`ChunkPage`] with the chunks as its payload.
    ExportChunks(StreamUid, ShardId, Counter),
    /// Reads a page of a snapshot of the coordination group. The reply is an `Option<u64>` with the page as its
    /// payload: the snapshot's size, or `None` if the leader no longer has it.
    ExportCoordination {
        /// Chosen by the caller.
        snapshot: u128,
        /// The first byte. 0 creates the snapshot.
        offset: u64,
    },
    /// Raises the group's recovery generation, before the stream's shards are created. The reply is `()`.
    PrepareImport(StreamUid, u8),
    /// Appends the chunks in the payload that the shard lacks. The reply is an `Option<Counter>`: the shard's newest
    /// record before the call.
    ImportChunks(StreamUid, ShardId),
    /// Like `ExportChunks`, but any replica serves it from the entries that it has applied, and corruption is not an
    /// error. The reply is a [`ReadablePage`] with the chunks as its payload.
    ExportReadable(StreamUid, ShardId, Counter),
    /// The reply is the time before which the shard's records have expired. Its payload is the shard's row of the tier,
    /// if it has one. This and the following calls need feature level 22.
    ExportTier(StreamUid, ShardId),
    /// The payload is a row from a backup. The reply is that row without the objects that are gone.
    CheckTier(ShardId),
    /// Gives an empty shard its objects. The payload is the time of `ExportTier`, the optional counter and arrival of the
    /// last trimmed record, and the result of `CheckTier`.
    ImportTier(StreamUid, ShardId),
    /// The reply is a list of `(u128, Adoption)`, for the clusters whose objects this one has borrowed.
    AdoptTier,
    /// The payload is a row from a backup.
    ReadTier(ShardId, TierRead),
    /// Stops the deletions in borrowed folders. The reply is a `Result<Vec<u128>, String>`: their clusters, or why this
    /// cluster may not.
    ReserveTier,
    /// The reply is a `BTreeMap<StreamUid, Timestamp>`: the time to which the records of each stream have aged.
    /// Version 0.7.0 does not know this call.
    ExportAges,
    /// Stops the ageing of a restored stream's records, at their time from `ExportAges`. The reply is `()`. This and the
    /// next call need feature level 30.
    PauseExpiry(StreamUid, Timestamp),
    /// Lets the records of all restored streams age again. The reply is `()`.
    ResumeExpiry,
}

/// A read of the objects that a backup refers to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum TierRead {
    /// Reads the headers of `count` objects. The reply is an ascending list of [`TierSpan`].
    Headers { first: u64, count: u8 },
    /// Reads an object, from the page that holds a counter. The reply is an `Option<TierPart>` with the chunks as its
    /// payload. `None` if the header is missing or corrupt.
    Pages { number: u64, from: Counter },
    /// Keeps the position of the next variant.
    Retired,
    /// Lists the objects that were uploaded after the row and have a record after this one. The reply is a `Vec<String>`
    /// with their ranges, for people.
    Beyond(Counter),
}

impl TierRead {
    /// One call has at most so many requests to the store in flight.
    pub const HEADERS_AT_ONCE: usize = 32;
}

/// Consecutive records that the tier has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TierSpan {
    /// The object in which they start.
    pub number: u64,
    /// The counter and the arrival of the record before them.
    pub previous: Option<(Counter, Timestamp)>,
    pub last: Counter,
}

/// Adjacent pages of one object.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TierPart {
    pub span: TierSpan,
    /// Otherwise it has no chunks.
    pub is_intact: bool,
    /// The bytes of its chunks before compression.
    pub plain_bytes: u64,
    /// The object's size in the store, which changes when trimmed records are erased from it.
    pub object_bytes: u64,
    /// Set in the object's last part: the `plain_bytes` of all parts at its upload, or 0 if that is unknown.
    pub uploaded_bytes: Option<u64>,
}

/// How far a cluster is in taking over the objects of another one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Adoption {
    /// It is waiting for objections.
    Pending,
    Done,
    /// A running cluster has objected.
    InUse,
}

/// Describes the chunks that one call exported.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChunkPage {
    /// Where the next page starts.
    pub next: Counter,
    /// Above every record that was acknowledged before the call.
    pub tip: Counter,
    /// The shard's records that arrived before this have expired.
    pub visible_from: Timestamp,
}

/// A page of chunks, or a range that cannot be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadablePage {
    pub page: ChunkPage,
    /// Whether the records up to the next page are unreadable. The page then has no chunks.
    pub is_gap: bool,
}

impl From<ChunkPage> for ReadablePage {
    fn from(page: ChunkPage) -> Self {
        ReadablePage { page, is_gap: false }
    }
}

/// Encodes a message.
pub fn pack(header: &impl Serialize, payload: &[u8]) -> Bytes {
    let mut message = postcard::to_vec(header).expect("serializing into a vector cannot fail");
    message.extend_from_slice(payload);
    message.into()
}

/// Decodes a message into its header and its payload.
///
/// # Errors
/// [`NodeError::Corrupt`] if it does not start with such a header.
pub fn unpack<T: DeserializeOwned>(message: &Bytes) -> Result<(T, Bytes), NodeError> {
    match postcard::take_from_bytes(message) {
        Ok((header, payload)) => Ok((header, message.slice(message.len() - payload.len()..))),
        Err(error) => Err(NodeError::Corrupt { reason: format!("a backup message is malformed or too new: {error}") }),
    }
}
