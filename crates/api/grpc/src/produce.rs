//! Produce: a streaming write with per-key order, credits and a result for each record.
//!
//! `sequencer.rs` decides what to write next and how to handle failures. `credits.rs` limits what a client may send.
//! `session.rs` drives both and calls the backend.

mod batches;
mod credits;
mod intake;
mod keys;
mod outages;
mod record;
mod results;
mod sequencer;
mod session;
mod shards;
#[cfg(test)]
mod tests;
mod writers;

pub(crate) use intake::count_packed;
pub(crate) use record::PENDING_RECORD_BYTES;
pub(crate) use session::run;
