//! Judges what clients saw of Anabranch against its invariants. It shares no code with the broker, so
//! that a mistake in one is not made in the other as well.
//!
//! A history is a file of JSON lines ([`Event`]); [`Checker`] reads it once, and keeps some hundred
//! bytes for each record. What it does not judge: leases, and limits of reads. No history lasts as long as a
//! retention, so a record that expires early (I11) is told as lost (I1).

mod catalog;
mod checker;
mod digest;
mod event;
mod limits;
mod progress;
mod puts;
mod reads;
mod sequence;
mod shard;
mod tiling;
mod violation;

pub use catalog::OPEN_CALLS_MAX;
pub use checker::{Checker, Report, Unreadable};
pub use event::{Event, FORMAT, Limit, OpenShard, Operation, Record, Verdict};
pub use progress::WAIT_MS_MAX;
pub use sequence::{NoSequence, Sequence};
pub use violation::{FINDINGS_MAX, Findings, Invariant, Violation};
