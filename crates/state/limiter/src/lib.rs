//! Per-shard rate limits (D6, I8), load measurement, and the scaling rules for on-demand streams.
//!
//! This crate is pure: the caller passes `now` as monotonic time. It does not know which node leads a shard. Only the
//! leader uses a shard's budget, so the limit is exact.
//!
//! Start with [`ShardBudget`] for limits, [`LoadMeter`] for measurement and [`plan`] for scaling.

mod key_sample;
mod load_meter;
mod on_demand;
mod shard_budget;
mod shard_load;
mod token_bucket;

pub use anabranch_types::ShardLimits;
pub use load_meter::LoadMeter;
pub use on_demand::{HotKey, OpenShard, Plan, ShardBounds, ShardChange, plan};
pub use shard_budget::{Bucket, Consumed, Exceeded, Following, ShardBudget};
pub use shard_load::{Cut, HeaviestKey, LoadRate, ShardLoad};
pub use token_bucket::{RateExceeded, TokenBucket};
