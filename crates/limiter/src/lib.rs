//! Token buckets that hold a shard's traffic within its limits (D6, I8); what shards are asked to take,
//! and how many of them an on-demand stream needs for it.
//!
//! Pure: the caller passes `now`, the monotonic time since its node started. Nothing here
//! knows who leads a shard; only its leader asks, so one budget per shard is exact.

mod key_sample;
mod load_meter;
mod on_demand;
mod shard_budget;
mod shard_limits;
mod shard_load;
mod token_bucket;

pub use load_meter::LoadMeter;
pub use on_demand::{HotKey, OpenShard, Plan, ShardBounds, ShardChange, plan};
pub use shard_budget::{Bucket, Consumed, Exceeded, ShardBudget};
pub use shard_limits::ShardLimits;
pub use shard_load::{Cut, HeaviestKey, LoadRate, ShardLoad};
pub use token_bucket::{RateExceeded, TokenBucket};
