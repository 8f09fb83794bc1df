//! The metrics of streams and shards, and the operations of enhanced monitoring.

mod change;
mod disable_enhanced_monitoring;
mod enable_enhanced_monitoring;
mod shard_meters;
mod traffic;

pub(crate) use disable_enhanced_monitoring::disable_enhanced_monitoring;
pub(crate) use enable_enhanced_monitoring::enable_enhanced_monitoring;
pub(crate) use shard_meters::ShardMeters;
pub(crate) use traffic::{PutMeter, record_event, record_read, record_subscribe};
