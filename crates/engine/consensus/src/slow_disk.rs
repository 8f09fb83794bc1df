//! Workarounds that keep a group available while syncs take longer than openraft's timeouts.
//!
//! The two modules are independent. openraft 0.10.2 makes `heartbeats` unnecessary. `votes` is needed as long as
//! openraft limits a vote request to the election timeout.

mod heartbeats;
mod votes;

pub(crate) use heartbeats::EarlyHeartbeats;
pub(crate) use votes::VoteSyncs;
