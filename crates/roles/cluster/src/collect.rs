//! Queries that fan out to many nodes and combine the responses.

pub(crate) mod clocks;
pub(crate) mod loads;
pub(crate) mod metrics;
pub(crate) mod reports;
pub(crate) mod stored_bytes;
pub(crate) mod usage;
