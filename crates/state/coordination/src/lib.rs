//! The state machine of the coordination group: DynamoDB tables, consumer groups, the progress of channels, and
//! deduplication for all of them (I12).
//!
//! It defines the messages between gateways and the group's leader, the log entry, and the stored rows
//! (docs/internals/formats/coordination.md). The rules of tables and leases are in their own crates. Replication, batching
//! and timers are in `anabranch-storage`.
//!
//! Start reading at [`Command`], then [`State`].

pub mod memory;
mod message;
mod requests;
mod snapshot_row;
mod state;
mod unapplied;

pub use message::{
    Command, DecodeError, Entry, EntryVersion, Executed, Query, Reply, Request, Snapshot, decode, encode, is_entry,
};
pub use snapshot_row::{Identity, SnapshotRow};
pub use state::{CHANNEL_ROWS, ROWS_FROM, ROWS_TO, State};
pub use unapplied::{Claim, Unapplied};

#[cfg(test)]
mod tests;
