//! Converts catalog types to API types.

use anabranch_catalog::{StreamMap, StreamStatus as CatalogStatus};
use anabranch_service::{
    ApiError, Consumer, ConsumerStatus, RequestContext, Shard, StreamStatus, WarmThroughput, messages,
};
use anabranch_types::{AccountId, ConsumerArn, StreamArn, StreamName};

pub(crate) fn status(status: CatalogStatus) -> StreamStatus {
    match status {
        CatalogStatus::Creating => StreamStatus::Creating,
        CatalogStatus::Active => StreamStatus::Active,
        CatalogStatus::Updating => StreamStatus::Updating,
        CatalogStatus::Deleting => StreamStatus::Deleting,
    }
}

/// The error for a change that the catalog rejected because of the stream's status.
pub(crate) fn not_active(stream: &StreamName, account: AccountId, current: CatalogStatus) -> ApiError {
    messages::stream_not_active(stream, account, status(current).as_str())
}

pub(crate) fn shard(shard: &anabranch_catalog::Shard) -> Shard {
    Shard {
        id: shard.id,
        parent: shard.parents.parent(),
        adjacent_parent: shard.parents.adjacent(),
        range: shard.range,
        starting: shard.starting(),
        ending: shard.ending(),
    }
}

/// The stream's ARN, in the region of the caller's signature.
pub(crate) fn arn(context: &RequestContext, map: &StreamMap) -> StreamArn {
    StreamArn { region: context.region.clone(), account: map.stream.account, name: map.stream.name.clone() }
}

/// Each open shard provides its write limit of the target.
pub(crate) fn warm_throughput(target_mibps: u32, map: &StreamMap) -> WarmThroughput {
    let bytes = map.stream.limits.nominal().write_bytes_per_second.get().saturating_mul(u64::from(map.open_count()));
    WarmThroughput { target_mibps, current_mibps: target_mibps.min(u32::try_from(bytes >> 20).unwrap_or(u32::MAX)) }
}

pub(crate) fn consumer(context: &RequestContext, map: &StreamMap, consumer: &anabranch_catalog::Consumer) -> Consumer {
    let created_s = consumer.created.as_secs();
    let arn = ConsumerArn { stream: arn(context, map), name: consumer.name.clone(), created_s };
    Consumer { arn, status: ConsumerStatus::Active, created: consumer.created }
}
