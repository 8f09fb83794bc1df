//! The storage role: hosts replication groups and serves their shards.
//!
//! Routing and the texts of errors are the gateway's; which groups exist is the catalog's.

mod codec;
mod config;
mod coordination;
mod create_shards;
mod drop_stream;
mod error;
mod hosted_group;
mod hosting;
mod limits;
mod locate;
mod machine;
mod maintenance;
mod metrics;
mod put;
mod read;
mod seal;
mod set_retention;
mod shared_state;
mod storage;

pub use config::StorageOptions;
pub use error::{HostError, OpenError};
pub use hosted_group::{HostParts, HostedGroup};
pub use hosting::{FilesError, Hosting, HostingError, ReplicaFiles, ReplicaLost, initial_members};
pub use machine::ShardMachine;
pub use metrics::describe;
pub use storage::Storage;
