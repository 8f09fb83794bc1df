//! Consumer groups: workers, fenced leases and checkpoints (I7).
//!
//! [`Leases`] is the replicated state and applies each [`Command`]. [`Coordinator`] is the leader's volatile state: it
//! tracks renewals and decides which leases to grant, revoke and expire. Neither reads a clock or does I/O, and neither
//! reads records.
//!
//! Start reading at [`Group`], then [`Command`].
//!
//! Commands and rows are stored in the `postcard` encoding (docs/internals/formats/coordination.md). Never reorder or add
//! fields. Add a variant at the end of its enum instead.

mod assignment;
mod command;
mod coordinator;
mod group;
mod leases;
pub mod limits;
mod lineage;
mod query;
mod rows;

pub use command::{Change, Command, LeaseError, Release};
pub use coordinator::{Coordinator, Expiring};
pub use group::{Checkpoint, Epoch, Group, GroupKey, Lease, Position, Start, WorkerId};
pub use leases::Leases;
pub use lineage::ShardInfo;
pub use query::{Assignment, GroupSummary};
pub use rows::{CorruptRow, RowChange, RowKey};

#[cfg(test)]
mod tests;
