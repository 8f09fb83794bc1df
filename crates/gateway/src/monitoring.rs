//! Enhanced monitoring: its operations and its shard-level metrics.

mod change;
mod disable_enhanced_monitoring;
mod enable_enhanced_monitoring;
mod shard_meters;

pub(crate) use disable_enhanced_monitoring::disable_enhanced_monitoring;
pub(crate) use enable_enhanced_monitoring::enable_enhanced_monitoring;
pub(crate) use shard_meters::ShardMeters;
