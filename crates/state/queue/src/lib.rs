//! The state machine of a data group's queues: a cursor per shard, and the records that were delivered but not
//! acknowledged. It is a pure function of the group's log (D5), and holds no record data.
//!
//! Start with [`Queue`], which applies a [`Batch`]. The layouts are in docs/internals/formats/shard.md#queues, and the
//! reasons in docs/internals/design/consumers.md#queues.

mod call;
mod codec;
mod entry;
pub mod limits;
mod pending;
mod queue;
mod rows;
mod state;

pub use call::{Call, Counts, Delivered, Receive};
pub use codec::{Malformed, decode, encode};
pub use entry::{Action, Batch, Claim, Delivery, Entry, Outcome, Settled, Settlement, is_entry};
pub use pending::{Kind, Pending, RecordKey};
pub use queue::{Queue, ShardProgress};
pub use rows::{ROWS_FROM, ROWS_TO, RowChange};
pub use state::{QueueKey, Queues};

#[cfg(test)]
mod tests;
