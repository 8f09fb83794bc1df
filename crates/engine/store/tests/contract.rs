//! Contract tests for every [`Store`]. Each runs on disk and in memory.
//!
//! The disk store is crashed in two ways, which must agree: by dropping it, and by copying its directory while it is
//! open, as a kill would leave it. `kill`, `memory`, `opening` and `provider` test only the disk store.

mod contract {
    pub mod subject;

    mod buckets;
    mod checkpoint;
    mod durability;
    mod kill;
    mod manifest;
    mod memory;
    mod model;
    mod opening;
    mod provider;
    mod reading;
    mod rewriting;
    mod writing;
}
