//! The calls from a backup command to a node. They are encoded with [`anabranch_cluster::pack`].
//!
//! Add variants at the end, and never add a field.

use anabranch_cluster::{ReadablePage, TierRead};
use anabranch_queue::QueueKey;
use anabranch_types::{Counter, ShardId, StreamUid, Timestamp};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;

/// A request. All are idempotent. The reply is `()` unless another is stated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Call {
    /// The reply is a [`ClusterInfo`], with the image of the accounts as its payload.
    Describe,
    /// As [`anabranch_cluster::BackupCall::ExportCoordination`].
    ExportCoordination { snapshot: u128, offset: u64 },
    /// The reply is whether the stream is active or updating, with its image as the payload.
    ExportStream(StreamUid),
    /// Keeps the positions of the next variants.
    RetiredExport,
    /// The payload is the image of the accounts.
    BeginRestore { backup: String, generation: u8 },
    /// The payload is a list of rows of a coordination snapshot.
    ImportCoordination,
    /// Keeps the positions of the next variants.
    RetiredRestore,
    /// As [`anabranch_cluster::BackupCall::ImportChunks`].
    ImportChunks(StreamUid, ShardId),
    /// Seals the closed shards of a restored stream, once they have their records.
    SealShards(StreamUid),
    /// Publishes the restored streams and tables.
    FinishRestore { backup: String },
    /// Unwraps the data keys of the image in the payload. The reply is an `Option<String>`: why one of them failed.
    CheckKeys,
    /// The reply is a [`RestoreInfo`]. Its payload is the feature level, as a `u16`, and then the
    /// request id of a hidden stream, as an `Option<u128>`.
    DescribeRestore,
    /// Fails unless the cluster can take streams of these names, with so many open shards and on-demand streams.
    CheckStreams { names: BTreeSet<String>, shards: u32, on_demand: u32 },
    /// Begins a restore of chosen streams.
    BeginStreamRestore { backup: String, generation: u8, names: BTreeSet<String> },
    /// Serves the call in the payload, unless the restore of this generation has ended.
    During(u8),
    /// Creates a stream and its shards from the image in the payload. It may give the stream a new uid,
    /// and the reply is the uid in this cluster.
    AdoptStream { retention_min: Duration },
    /// Undoes the restore of this generation. The reply is a `u64`: how many of its streams are still being deleted.
    CancelRestore(u8),
    /// Reports a backup without gaps that began so long ago. The node dates it, because the command's clock may be off.
    /// The payload is the interval of its series in seconds, as a `u32`, if it has one.
    RecordBackup(Duration),
    /// The reply is a [`ReadablePage`] with its chunks, and is a gap only if no replica can read that range. A shard
    /// that is gone counts as expired.
    ExportReadable(StreamUid, ShardId, Counter),
    /// The payload of the reply is that of [`anabranch_queue::Call::Export`].
    ExportQueue(QueueKey, ShardId),
    /// The payload is an encoded [`anabranch_queue::ShardProgress`].
    ImportQueue(QueueKey, ShardId),
    /// The reply is an `Option<(Timestamp, Duration)>`: the time of [`anabranch_cluster::BackupCall::ExportTier`], and the
    /// tier's grace period, or what is left of the owner's. The payload is the shard's row. `None` if it has none.
    ExportTier(StreamUid, ShardId),
    /// As [`anabranch_cluster::BackupCall::CheckTier`]. The reply is whether the cluster has a tier, with the row as its
    /// payload.
    CheckTier(ShardId),
    /// As [`anabranch_catalog::BorrowTier`].
    BorrowTier(StreamUid, BTreeSet<(u128, StreamUid)>),
    /// As [`anabranch_cluster::BackupCall::ImportTier`].
    ImportTier(StreamUid, ShardId),
    /// As [`anabranch_cluster::BackupCall::AdoptTier`].
    AdoptTier,
    /// As [`anabranch_cluster::BackupCall::ReadTier`].
    ReadTier(ShardId, TierRead),
    /// Serves the export in the payload, but does not wait for a group without a majority. The reply is whether it was
    /// served, with its reply as the payload. `ExportStream` has that payload in either case.
    UnlessDown,
    /// The part of `AdoptStream` that assigns the uid.
    ReserveStream { retention_min: Duration },
    /// Fails unless streams were never used, and have the names of a backup's streams. Then deletes them, unless
    /// `is_check`. The payload is their uids, those names, and the uids with consumer groups. Returns their names.
    RemoveEmptyStreams { is_check: bool },
    /// As [`anabranch_cluster::BackupCall::ReserveTier`].
    ReserveTier,
    /// The reply is a `BTreeSet<u128>`: the other clusters whose folders this one reads. It is empty for a drill.
    ListLenders,
    /// As [`anabranch_cluster::BackupCall::ExportAges`], without the streams of a group that does not respond. The
    /// feature level follows, as a `u16`.
    ExportAges,
    /// As [`anabranch_cluster::BackupCall::PauseExpiry`]. `FinishRestore` ends the pause.
    PauseExpiry(StreamUid, Timestamp),
    /// Fails if the copy of a stream would escape a `Deny` of reads in an identity policy.
    CheckCopy { original: String, copy: String },
}

/// Chooses among the replicas' pages from one counter: the first with chunks, or else the shortest gap.
pub(crate) fn best_page(from: Counter, pages: Vec<(ReadablePage, Bytes)>) -> Option<(ReadablePage, Bytes)> {
    let advancing = pages.into_iter().filter(|(read, _)| read.page.next > from);
    advancing.min_by_key(|(read, _)| read.is_gap.then_some(read.page.next))
}

/// A cluster, including every change that was acknowledged before the call.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClusterInfo {
    pub id: u128,
    pub account: String,
    /// The recovery generation. 0 unless the cluster was restored.
    pub generation: u8,
    /// The backup of its latest restore, unless that was of the whole cluster and was cancelled.
    pub restored_from: Option<String>,
    /// Whether that restore is of the whole cluster and is pending.
    pub is_restoring: bool,
    /// In any status.
    pub streams: Vec<StreamUid>,
}

/// The response to a call of a restore that is no longer pending.
pub(crate) const RESTORE_ENDED: &str = "another command has finished or cancelled this restore";

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RestoreInfo {
    /// Always true. The command of 0.7.0 needs it.
    pub restores_streams: bool,
    pub latest: Option<LatestRestore>,
}

/// As [`anabranch_catalog::Restore`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LatestRestore {
    pub backup: String,
    pub generation: u8,
    /// Empty in a restore of the whole cluster.
    pub streams: BTreeSet<String>,
    pub is_pending: bool,
    /// If it is also pending, its cancellation is unfinished.
    pub is_cancelled: bool,
}
