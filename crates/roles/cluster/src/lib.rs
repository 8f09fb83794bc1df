//! Connects the gateway, storage and metadata roles, within a node and across nodes.
//!
//! A role calls another through a trait ([`StorageNode`], [`MetadataNode`]) and does not know where it runs. This crate
//! defines those traits, finds each group's leader, retries calls, and carries them over gRPC. It is the only layer
//! that retries calls between roles. It does not implement the roles or Raft.
//!
//! Start with `roles/storage.rs` and `roles/calls.rs` for the calls, [`LeaderCalls`] for retries, and `wire.rs` for
//! the network.
//!
//! A label such as I12 names an invariant in docs/guarantees.md. One such as D5 names a design principle in
//! docs/internals/README.md.

mod call_deadline;
mod collect;
mod epochs;
mod error;
mod lineage;
mod membership;
pub mod metrics;
mod node_identity;
mod rate_window;
mod roles;
mod router;
mod timekeeper;
mod view;
mod vitals;
mod wire;
mod writable;

pub use anabranch_shard::{Bundle, PutChunks};
pub use anabranch_types::RecordOut;
pub use call_deadline::call_within;
pub use collect::clocks::AgreedTime;
pub use collect::loads::{Loads, collect_loads, shards_with_loads};
pub use collect::metrics::collect_metrics;
pub use collect::reports::{ReportPoll, collect_reports, confirmed_leader, leaders_of};
pub use collect::stored_bytes::{StreamSize, measure_stream};
pub use collect::usage::{collect_usage, combine_usage};
pub use epochs::{EPOCHS_FILE, EpochError, Epochs};
pub use error::{Cause, NodeError};
pub use lineage::lineage;
pub use membership::reconcile_members;
pub use node_identity::NodeIdentity;
pub use rate_window::RateWindow;
pub use roles::backlog::ShardBacklog;
pub use roles::backup::{Adoption, BackupCall, ChunkPage, ReadablePage, TierPart, TierRead, TierSpan, pack, unpack};
pub use roles::feed::{FeedId, FeedPage, FeedPoll, FeedReply, LEADER_CHECK_INTERVAL, MemberId, QUICK_REPLY_BYTES};
pub use roles::joining::{JoinNode, JoinReply, JoinRequest, Welcome};
pub use roles::metadata::{CreateStreamReply, MetadataNode, propose};
pub use roles::recovery::{CatalogPosition, Fact, RecoveryNode, ReplicaFacts, Survivor, UnknownFolder};
pub use roles::referral::{GrantedRead, LeaderRead, ReadOutline, Referral};
pub use roles::reports::{
    GroupReport, MemberReport, NodeUsage, ReplicaUsage, StoredShards, StreamLoad, UsageDetail, WallTimes,
};
pub use roles::running_time::{ExpiryCall, ExpiryReply, Overdue};
pub use roles::split::{SplitCall, SplitVerdict};
pub use roles::storage::{
    Attempt, NewRetention, NewShards, PutItem, PutRecordIn, PutReply, PutRequest, ReadGrant, ReadReply, ReadRequest,
    ReadStart, RecordResult, RoutedBy, ShardKey, StateHash, StorageNode, SubscriptionRead,
};
pub use roles::tier::{TierCall, TierReply, UnreadableRange};
pub use roles::trim::{TrimCall, TrimStep};
pub use roles::upgrade::{UpgradeCall, UpgradeNode, UpgradeReport};
pub use router::follower_reads::{Follower, FollowerReads};
pub use router::leader_calls::{LeaderCalls, Nodes};
pub use router::{MetadataRouter, Router};
pub use timekeeper::{ClockFile, keep_time};
pub use view::{ClusterView, ViewWatch};
pub use vitals::{
    LargePackets, NodeCondition, NodeProfile, NodeVitals, PeerPath, PoolShortage, SurveySummary, TierAccess,
    UsersFileState, Vitals,
};
pub use wire::{
    ChannelBinding, JoinFailed, KnownPeers, PeerAddress, PeerLinks, PeerListener, PeerNetwork, PeerOptions, PeerServer,
    PeerServices, PeerStream, Peers, Protection, RejectedField, Rejection, RemoteMetadata, RemoteStorage, Replicas,
    Role, SecretTooShort, Secured, SharedSecret, SourceAddresses, TcpNetwork, join,
};
pub use writable::{Hold, Writable};
