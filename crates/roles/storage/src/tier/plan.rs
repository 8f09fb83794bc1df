//! Decides which records leave the disks, which objects a shard takes over, and which ones it deletes.
//!
//! Nothing here sends a request, takes a lock or reads a clock. No plan may drop the last intact copy of a record that
//! has neither expired nor been trimmed.

pub(super) mod chain;
pub(super) mod release;
pub(super) mod removal;
pub(super) mod takeover;

#[cfg(test)]
mod tests;
