//! Operations on streams and their shards.

mod create_on_demand_stream;
mod create_stream;
mod delete_stream;
mod describe_stream;
mod describe_stream_storage;
mod describe_stream_summary;
mod list_shards;
mod list_streams;
mod measure_shard_load;
mod rebalance_stream;
mod record_size;
mod reshard;
pub(crate) mod retention;
mod settings;
mod update_shard_count;

pub(crate) use create_stream::create_stream;
pub(crate) use delete_stream::delete_stream;
pub(crate) use describe_stream::describe_stream;
pub(crate) use describe_stream_storage::describe_stream_storage;
pub(crate) use describe_stream_summary::describe_stream_summary;
pub(crate) use list_shards::{list_shards, listing_time, shown_as_of};
pub(crate) use list_streams::list_streams;
pub(crate) use measure_shard_load::measure_shard_load;
pub(crate) use rebalance_stream::rebalance_stream;
pub(crate) use record_size::update_max_record_size;
pub(crate) use reshard::{merge_shards, split_shard};
pub(crate) use retention::{decrease_stream_retention_period, increase_stream_retention_period, set_short_retention};
pub(crate) use settings::*;
pub(crate) use update_shard_count::update_shard_count;
