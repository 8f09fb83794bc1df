//! The storage role: hosts the replicas of data groups and serves puts and reads for their shards.
//!
//! It does not route requests or word client errors (the gateway does), and it does not decide which groups exist (the
//! catalog does).
//!
//! Start with [`Storage`], which dispatches each call to a [`HostedGroup`]. `put.rs` and `read.rs` hold the two main
//! paths. [`Hosting`] starts and deletes replicas as the catalog changes. The tier and the queues use a group through
//! `tier/replica.rs` and `queues/replica.rs`.
//!
//! A label such as I12 names an invariant in docs/guarantees.md. One such as D5 names a design principle in
//! docs/internals/README.md.

mod backup;
mod codec;
mod config;
mod coordination;
mod create_shards;
mod digests;
mod drop_stream;
mod error;
mod expiry;
mod forget_shards;
mod hosted_group;
mod hosting;
mod limits;
mod local_replica;
mod locate;
mod machine;
mod maintenance;
mod metrics;
mod put;
mod queues;
mod read;
mod recovery;
mod scrub;
mod seal;
mod set_retention;
mod shared_state;
mod snapshot;
mod split;
mod stopped;
mod storage;
mod tier;
mod trim;
mod usage;

pub use backup::backup_time;
pub use backup::contents::Contents;
pub use config::{StorageAllowances, StorageOptions};
pub use error::{HostError, OpenError};
pub use hosted_group::{HostParts, HostedGroup};
pub use hosting::{FilesError, Hosting, HostingError, ReplicaFiles, ReplicaLost, initial_members};
pub use local_replica::LocalReplica;
pub use machine::ShardMachine;
pub use maintenance::erase::ErasureProgress;
pub use metrics::describe;
pub use queues::memory::QueueMemory;
pub use scrub::ScrubOptions;
pub use storage::Storage;
pub use tier::{Tier, TierObjects, TierOptions};
