//! `anabranch.v1.Streams`. The methods that change settings are in `stream_settings.rs`.

pub(super) use super::stream_settings::*;
pub(super) use super::stream_storage::*;
pub(super) use super::tier::*;
pub(super) use super::trim::*;

use crate::call::Call;
use crate::errors::CallError;
use crate::wire;
use anabranch_proto::v1::*;
use anabranch_service::{
    CreateStream, DeleteStream, DescribeStream, DescribeStreamSummary, ListShards, ListStreams, ListTopKeys,
    MeasureShardLoad, MergeShards, RebalanceStream, ShardPage, SplitShard, Traffic, UpdateShardCount,
};
use anabranch_types::{HashKey, ShardId, StreamMode};
use std::num::NonZeroU32;
use tonic::Response;

pub(super) async fn create_stream(
    call: &Call,
    request: CreateStreamRequest,
) -> Result<CreateStreamResponse, CallError> {
    let name = wire::name_in(&request.name, "name")?;
    let mode = wire::mode_in(request.mode)?.unwrap_or_default();
    let shard_count = match (NonZeroU32::new(request.shard_count), mode) {
        (Some(count), _) => count,
        (None, StreamMode::Provisioned) => return Err(CallError::field("shard_count", "must be at least 1")),
        // An on-demand stream ignores the count.
        (None, StreamMode::OnDemand) => NonZeroU32::MIN,
    };
    let max_record_kib = request.max_record_bytes.map(wire::record_kib_in).transpose()?;
    let input = CreateStream {
        name,
        shard_count,
        mode,
        warm_throughput_mibps: request.warm_throughput_mibps,
        max_record_kib: max_record_kib.unwrap_or(CreateStream::MAX_RECORD_KIB_DEFAULT),
        tags: wire::tags_in(request.tags)?,
        distribution: wire::distribution_in(request.record_distribution_strategy)?.unwrap_or_default(),
    };
    call.service.create_stream(&call.context(), input).await?;
    Ok(CreateStreamResponse {})
}

pub(super) async fn delete_stream(
    call: &Call,
    request: DeleteStreamRequest,
) -> Result<DeleteStreamResponse, CallError> {
    let stream = wire::stream_in(request.stream)?;
    let enforce_consumer_deletion = request.enforce_consumer_deletion;
    call.service.delete_stream(&call.context(), DeleteStream { stream, enforce_consumer_deletion }).await?;
    Ok(DeleteStreamResponse {})
}

pub(super) async fn describe_stream(
    call: &Call,
    request: DescribeStreamRequest,
) -> Result<DescribeStreamResponse, CallError> {
    let stream = wire::stream_in(request.stream)?;
    let limit = wire::limit_in(request.limit, "limit")?;
    let invalid_field = |_| CallError::field("exclusive_start_shard_id", "must be a shard id");
    let after =
        request.exclusive_start_shard_id.map(|shard| ShardId::parse(&shard).map_err(invalid_field)).transpose()?;
    let found = call.service.describe_stream(&call.context(), DescribeStream { stream, limit, after }).await?;
    Ok(DescribeStreamResponse {
        name: found.arn.name.to_string(),
        arn: found.arn.to_string(),
        status: wire::status_out(found.status),
        shards: found.shards.into_iter().map(wire::shard_out).collect(),
        has_more_shards: found.has_more_shards,
        retention: wire::duration_out(found.retention),
        created: wire::time_out(found.created),
        mode: wire::mode_out(found.mode),
        encryption_key_id: found.encryption_key.map(|key| key.to_string()),
        shard_metrics: wire::metrics_out(found.shard_metrics),
    })
}

pub(super) async fn describe_stream_summary(
    call: &Call,
    request: DescribeStreamSummaryRequest,
) -> Result<DescribeStreamSummaryResponse, CallError> {
    let stream = wire::stream_in(request.stream)?;
    let found = call.service.describe_stream_summary(&call.context(), DescribeStreamSummary { stream }).await?;
    Ok(DescribeStreamSummaryResponse {
        name: found.arn.name.to_string(),
        arn: found.arn.to_string(),
        status: wire::status_out(found.status),
        retention: wire::duration_out(found.retention),
        created: wire::time_out(found.created),
        open_shard_count: found.open_shard_count,
        max_record_bytes: u64::from(found.max_record_kib) << 10,
        mode: wire::mode_out(found.mode),
        encryption_key_id: found.encryption_key.map(|key| key.to_string()),
        shard_metrics: wire::metrics_out(found.shard_metrics),
        consumer_count: found.consumer_count,
        queue_count: found.queue_count,
        channel_count: found.channel_count,
        warm_throughput: found.warm_throughput.map(wire::warm_throughput_out),
        limits: Some(wire::stream_limits_out(found.limits)),
        record_distribution_strategy: wire::distribution_out(found.distribution),
    })
}

pub(super) async fn list_streams(call: &Call, request: ListStreamsRequest) -> Result<ListStreamsResponse, CallError> {
    let limit = wire::limit_in(request.limit, "limit")?;
    let after = request.exclusive_start_name.map(|name| wire::name_in(&name, "exclusive_start_name")).transpose()?;
    let input = ListStreams { limit, after, next_token: request.next_token };
    let page = call.service.list_streams(&call.context(), input).await?;
    let streams = page.streams.into_iter().map(wire::summary_out).collect();
    Ok(ListStreamsResponse { streams, next_token: page.next_token })
}

pub(super) async fn list_shards(
    call: &Call,
    request: ListShardsRequest,
) -> Result<Response<ListShardsResponse>, CallError> {
    let max_results = wire::limit_in(request.max_results, "max_results")?;
    let page = match request.next_token {
        Some(token) => {
            let decided = [("stream", request.stream.is_some()), ("filter", request.filter.is_some())];
            if let Some((field, _)) = decided.into_iter().find(|(_, given)| *given) {
                return Err(CallError::field(field, "must not be set together with next_token"));
            }
            ShardPage::Next { token, stream_name: None, stream_arn: None }
        }
        None => ShardPage::First {
            stream: wire::stream_in(request.stream)?,
            after: None,
            filter: wire::filter_in(request.filter)?,
            created: None,
        },
    };
    let page = call.service.list_shards(&call.context(), ListShards { page, max_results }).await?;
    let shards = page.shards.into_iter().map(wire::shard_out).collect();
    let mut response = Response::new(ListShardsResponse { shards, next_token: page.next_token });
    response.metadata_mut().insert("anabranch-time", call.env.now().as_millis().into());
    Ok(response)
}

pub(super) async fn split_shard(call: &Call, request: SplitShardRequest) -> Result<SplitShardResponse, CallError> {
    let stream = wire::stream_in(request.stream)?;
    if HashKey::parse(&request.new_starting_hash_key).is_err() {
        return Err(CallError::field("new_starting_hash_key", "must be a decimal number below 2^128"));
    }
    let request = SplitShard { stream, shard: request.shard_id, at: request.new_starting_hash_key };
    call.service.split_shard(&call.context(), request).await?;
    Ok(SplitShardResponse {})
}

pub(super) async fn merge_shards(call: &Call, request: MergeShardsRequest) -> Result<MergeShardsResponse, CallError> {
    let stream = wire::stream_in(request.stream)?;
    let request = MergeShards { stream, shard: request.shard_id, adjacent: request.adjacent_shard_id };
    call.service.merge_shards(&call.context(), request).await?;
    Ok(MergeShardsResponse {})
}

pub(super) async fn update_shard_count(
    call: &Call,
    request: UpdateShardCountRequest,
) -> Result<UpdateShardCountResponse, CallError> {
    let stream = wire::stream_in(request.stream)?;
    let target = NonZeroU32::new(request.target_shard_count);
    let target = target.ok_or_else(|| CallError::field("target_shard_count", "must be at least 1"))?;
    let begun = call.service.update_shard_count(&call.context(), UpdateShardCount { stream, target }).await?;
    Ok(UpdateShardCountResponse { current_shard_count: begun.current, target_shard_count: begun.target })
}

pub(super) async fn measure_shard_load(
    call: &Call,
    request: MeasureShardLoadRequest,
) -> Result<MeasureShardLoadResponse, CallError> {
    let stream = wire::stream_in(request.stream)?;
    let loads = call.service.measure_shard_load(&call.context(), MeasureShardLoad { stream }).await?;
    let shards = loads.into_iter().map(|load| measure_shard_load_response::ShardLoad {
        shard_id: load.shard.to_string(),
        bytes_per_second: load.bytes_per_second,
        records_per_second: load.records_per_second,
        throttled_per_second: load.throttled_per_second,
    });
    Ok(MeasureShardLoadResponse { shards: shards.collect() })
}

pub(super) async fn list_top_keys(call: &Call, request: ListTopKeysRequest) -> Result<ListTopKeysResponse, CallError> {
    let stream = wire::stream_in(request.stream)?;
    let start = request.start.map(|time| wire::time_in(&time, "start")).transpose()?;
    let top = call.service.list_top_keys(&call.context(), ListTopKeys { stream, start }).await?;
    let traffic_out = |Traffic { records, bytes }| Some(list_top_keys_response::Traffic { records, bytes });
    let keys = top.keys.into_iter().map(|key| list_top_keys_response::Key {
        partition_key: key.partition_key,
        shard_id: key.shard.to_string(),
        of_key: traffic_out(key.of_key),
        of_shard: traffic_out(key.of_shard),
        in_shard: traffic_out(key.in_shard),
    });
    Ok(ListTopKeysResponse {
        start: top.period.and_then(|(start, _)| wire::time_out(start)),
        end: top.period.and_then(|(_, end)| wire::time_out(end)),
        total: traffic_out(top.total),
        is_estimate: top.is_estimate,
        keys: keys.collect(),
    })
}

pub(super) async fn rebalance_stream(
    call: &Call,
    request: RebalanceStreamRequest,
) -> Result<RebalanceStreamResponse, CallError> {
    let stream = wire::stream_in(request.stream)?;
    let rebalance = call.service.rebalance_stream(&call.context(), RebalanceStream { stream }).await?;
    let moves = rebalance.moves.into_iter().map(|moving| rebalance_stream_response::Move {
        shard_id: moving.shard.to_string(),
        from_group: moving.from.0,
        to_group: moving.to.0,
    });
    Ok(RebalanceStreamResponse { moves: moves.collect(), pending_group_count: rebalance.pending_groups })
}
