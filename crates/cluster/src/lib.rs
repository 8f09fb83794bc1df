//! How roles reach each other: internal traits, the shard map as gateways see it, finding a
//! group's leader, and the only retries of the house.
//!
//! A role never asks where another one runs: it calls a trait through the [`Router`].

mod call_deadline;
mod collect;
mod error;
mod lineage;
mod membership;
mod node_identity;
mod roles;
mod router;
mod view;
mod wire;
mod writable;

pub use collect::loads::{Loads, collect_loads, shards_with_loads};
pub use collect::reports::{collect_reports, leaders_of};
pub use error::NodeError;
pub use lineage::lineage;
pub use membership::reconcile_members;
pub use node_identity::NodeIdentity;
pub use roles::joining::{JoinNode, JoinReply, JoinRequest, Welcome};
pub use roles::metadata::{CreateStreamReply, MetadataNode, propose};
pub use roles::reports::{GroupReport, MemberReport, StreamLoad, WallTimes};
pub use roles::storage::{
    Attempt, NewRetention, NewShards, PutItem, PutRecordIn, PutReply, PutRequest, ReadReply, ReadRequest, ReadStart,
    RecordOut, RecordResult, ShardKey, StateHash, StorageNode, SubscriptionRead,
};
pub use router::leader_calls::{LeaderCalls, Nodes};
pub use router::{MetadataRouter, Router};
pub use view::{ClusterView, ViewWatch};
pub use wire::{
    JoinFailed, KnownPeers, PeerAddress, PeerLinks, PeerListener, PeerNetwork, PeerOptions, PeerServer, PeerServices,
    PeerStream, Peers, RejectedField, Rejection, RemoteMetadata, RemoteStorage, Replicas, Role, SecretTooShort,
    SharedSecret, TcpNetwork, join,
};
pub use writable::Writable;
