//! In-memory state with which a group's leader enforces and measures per-shard throughput.

pub(crate) mod budgets;
pub(crate) mod consumption;
pub(crate) mod loads;
pub(crate) mod subscriptions;
