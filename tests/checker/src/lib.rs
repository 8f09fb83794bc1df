//! Checks what clients observed against Anabranch's invariants. It shares no code with the broker, so that the two do
//! not share bugs.
//!
//! A history is a file of JSON lines. Start reading at [`Event`] for its format, and at [`Checker`], which reads it in
//! one pass and keeps a few hundred bytes per record.
//!
//! It does not check read limits. A record that expires before [`Event::Expired`] allows it (I11) is reported as
//! lost (I1).

mod catalog;
mod checker;
mod counter;
mod digest;
mod event;
mod leases;
mod limits;
mod progress;
mod puts;
mod queue;
mod reads;
mod sequence;
mod shard;
mod tiling;
mod violation;

pub use catalog::OPEN_CALLS_MAX;
pub use checker::{Checker, HistoryError, Report};
pub use event::{
    CallOutcome, CounterOperation, Event, FORMAT, Limit, OpenShard, Operation, QueueRecord, Receive, Record, Settlement,
};
pub use progress::WAIT_MS_MAX;
pub use sequence::{InvalidSequence, Sequence};
pub use violation::{FINDINGS_MAX, Findings, Invariant, Violation};
