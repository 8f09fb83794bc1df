//! A group's Raft log, stored in the node's shared log.

pub(crate) mod codec;
pub(crate) mod forced;
pub(crate) mod in_flight;
pub(crate) mod pending_purge;
pub(crate) mod retention;
pub(crate) mod storage;
