//! Keeps a group available while syncs take longer than openraft's timeouts.

mod appends;
mod votes;

pub(crate) use appends::AppendSyncs;
pub(crate) use votes::VoteSyncs;
