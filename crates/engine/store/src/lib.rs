//! Stores the applied state of one replication group (D4).
//!
//! Durability comes from the shared log. A crash may lose everything since the last [`Store::flush`], consistently
//! across all column families, and replaying the log restores it. Records are removed by dropping or
//! rewriting a bucket, not by compaction.
//!
//! Start with [`Store`]. Two implementations pass the same contract tests: [`RocksStore`] on disk, and [`MemoryStore`]
//! for tests, simulation and ephemeral nodes.
//!
//! This crate does not interpret values (see `shard`) or decide when to flush or trim. Every call blocks, so
//! callers must choose a suitable thread.
//!
//! A label such as I12 names an invariant in docs/guarantees.md. One such as D5 names a design principle in
//! docs/internals/README.md.

#![cfg_attr(not(feature = "rocksdb"), allow(dead_code, reason = "shared types have parts that only `rocks` uses"))]

mod batch;
mod config;
mod error;
mod memory;
mod provider;
mod rewrite;
#[cfg(feature = "rocksdb")]
mod rocks;
mod state_dirs;
mod stats;
mod store;

pub use batch::{Batch, Family, Operation};
pub use config::{SharedOptions, StoreOptions};
pub use error::{OpenError, StoreError};
pub use memory::MemoryStore;
pub use provider::{MemoryProvider, ProviderError, StoreProvider};
pub use rewrite::{KeyRange, Rewrite};
#[cfg(feature = "rocksdb")]
pub use rocks::{RocksProvider, RocksStore, SharedResources, Witness};
pub use state_dirs::{StateDirs, StateDirsError};
pub use stats::StoreStats;
pub use store::{Direction, Found, FoundVisitor, Store, Visitor};

/// Version of the on-disk format this build writes and the newest it opens (D15).
/// The layout is described in docs/internals/formats/storage.md#the-store.
pub const FORMAT_VERSION: u32 = 1;
