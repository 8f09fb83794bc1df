//! Messages about shard counts, capacity modes and warm throughput. They are ours unless marked as recorded from AWS.

use crate::{ApiError, ErrorCode};
use anabranch_types::{AccountId, Region, StreamName};

/// Clients cannot reshard an on-demand stream. Recorded.
pub fn shards_on_demand(stream: &StreamName, account: AccountId) -> ApiError {
    let message = format!("Request is invalid. Stream {stream} under account {account} is in On-Demand mode.");
    ApiError::new(ErrorCode::Validation, message)
}

/// The target is more than `times` the open shards. Recorded for double.
pub fn scaled_up_too_far(current: u32, target: u32, times: u32) -> ApiError {
    let max = if times == 2 { "double".to_owned() } else { format!("{times} times") };
    scaled_too_far(&format!("up over {max}"), current, target)
}

/// The target is less than 1/`times` of the open shards. Recorded for half.
pub fn scaled_down_too_far(current: u32, target: u32, times: u32) -> ApiError {
    let min = if times == 2 { "half".to_owned() } else { format!("1/{times} of") };
    scaled_too_far(&format!("down below {min}"), current, target)
}

fn scaled_too_far(bound: &str, current: u32, target: u32) -> ApiError {
    let message = format!(
        "UpdateShardCount cannot scale {bound} your current open shard count. Current open shard count: {current} \
         Target shard count: {target}"
    );
    ApiError::new(ErrorCode::InvalidArgument, message)
}

/// Warm throughput requires a minimum throughput commitment. Recorded.
pub fn not_committed(account: AccountId) -> ApiError {
    let message = format!("Account {account} is not enabled for minimum throughput billing commitment");
    ApiError::new(ErrorCode::Validation, message)
}

pub fn on_demand_stream_limit(account: AccountId, region: &Region, current: u32, limit: u32) -> ApiError {
    let message = format!(
        "This request would exceed the limit of on-demand streams for the account {account} in {region}. Current \
         count: {current}. Limit: {limit}."
    );
    ApiError::new(ErrorCode::LimitExceeded, message)
}

/// Only on-demand streams have warm throughput.
pub fn warm_throughput_of_provisioned() -> ApiError {
    let message =
        "WarmThroughputMiBps is for streams in ON_DEMAND mode. Set ShardCount for a stream in PROVISIONED mode.";
    ApiError::new(ErrorCode::InvalidArgument, message)
}

/// The warm throughput is above the maximum.
pub fn warm_throughput_too_high(max: u32) -> ApiError {
    ApiError::new(ErrorCode::InvalidArgument, format!("WarmThroughputMiBps can be at most {max}."))
}

/// A request would leave a provisioned stream with `AUTO` record distribution.
pub fn auto_needs_on_demand() -> ApiError {
    let message = "RecordDistributionStrategy AUTO is for streams in ON_DEMAND mode. A stream in PROVISIONED mode \
                   needs RecordDistributionStrategy USER_PARTITION_KEY.";
    ApiError::new(ErrorCode::InvalidArgument, message)
}

/// A record has no partition key, and its stream routes by key. `position` is its index in a PutRecords call.
pub fn partition_key_missing(position: Option<usize>) -> ApiError {
    let entry = position.map(|position| format!("records.{}.member.", position + 1)).unwrap_or_default();
    let message = format!(
        "1 validation error detected: Value null at '{entry}partitionKey' failed to satisfy constraint: Member must \
         not be null"
    );
    ApiError::new(ErrorCode::Validation, message)
}

/// An aggregated record for an `AUTO` stream has nothing to be routed by.
pub fn aggregate_without_key() -> ApiError {
    let message = "An aggregated record needs the PartitionKey or ExplicitHashKey of one of its parts, even with \
                   RecordDistributionStrategy AUTO. Consumers would drop its parts in any other shard.";
    ApiError::new(ErrorCode::InvalidArgument, message)
}
