//! The shared write-ahead log: all replicas on a disk append to one segmented, checksummed log (D3).
//!
//! A single writer makes all pending requests durable with one write and one sync, then completes them in order.
//! Completed requests survive crashes and torn writes. Corrupt data is detected, quarantined and never served. The log
//! knows nothing about consensus, and entries are opaque.
//!
//! A *frame* is one change to one group, and a *batch* is the frames of one write. A *roster* at the start of each
//! segment repeats the state of every group. A batch is *confirmed* once a later batch shows that it was synced, and a
//! *witness* is an empty batch written for that purpose. A *hole* is an entry whose body is lost.
//!
//! Start with [`Walog`] and [`GroupLog`], then read `state.rs`, `writer.rs` and `recovery.rs`. The design is in
//! docs/internals/design/storage.md#the-shared-log and the format in docs/internals/formats/storage.md#the-shared-log.
//!
//! A label such as I12 names an invariant in docs/guarantees.md. One such as D5 names a design principle in
//! docs/internals/README.md.

mod aligned;
mod cache;
mod config;
mod cursor;
mod disk;
mod entry;
mod erase;
mod error;
mod format;
mod group;
mod group_log;
#[cfg(feature = "planted-bugs")]
mod planted;
mod read_only;
mod recovery;
mod shared;
mod stall;
mod state;
mod stats;
mod walog;
mod writer;
mod zero_ahead;

pub use config::{OnPoison, OnSync, Options};
pub use entry::{Done, Entry, GroupLogState, Hole, LogId, Quarantine};
pub use error::{LogError, OpenError};
pub use group_log::{GroupLog, VOTE_BYTES_MAX};
#[cfg(feature = "planted-bugs")]
pub use planted::Bug;
pub use stats::{Counters, Space, Stats};
pub use walog::Walog;
pub use writer::{Driver, Step};
