//! Plans for reading a shard. The caller runs them against the store.

pub(crate) mod plan;
pub(crate) mod time_search;
