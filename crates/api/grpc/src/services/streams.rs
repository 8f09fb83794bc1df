//! `anabranch.v1.Streams`. The methods that change settings are in `stream_settings.rs`.

use crate::call::{Call, into_response};
use crate::errors::CallError;
use crate::wire;
use anabranch_api::{
    CreateStream, DeleteStream, DescribeStream, DescribeStreamSummary, ListShards, ListStreams, MergeShards, ShardPage,
    SplitShard, UpdateShardCount,
};
use anabranch_proto::v1::streams_server::Streams;
use anabranch_proto::v1::{
    CreateStreamRequest, CreateStreamResponse, DecreaseStreamRetentionPeriodRequest,
    DecreaseStreamRetentionPeriodResponse, DeleteStreamRequest, DeleteStreamResponse, DescribeStreamRequest,
    DescribeStreamResponse, DescribeStreamSummaryRequest, DescribeStreamSummaryResponse,
    DisableEnhancedMonitoringRequest, DisableEnhancedMonitoringResponse, EnableEnhancedMonitoringRequest,
    EnableEnhancedMonitoringResponse, IncreaseStreamRetentionPeriodRequest, IncreaseStreamRetentionPeriodResponse,
    ListShardsRequest, ListShardsResponse, ListStreamsRequest, ListStreamsResponse, MeasureShardLoadRequest,
    MeasureShardLoadResponse, MergeShardsRequest, MergeShardsResponse, RebalanceStreamRequest, RebalanceStreamResponse,
    SplitShardRequest, SplitShardResponse, StartStreamEncryptionRequest, StartStreamEncryptionResponse,
    StopStreamEncryptionRequest, StopStreamEncryptionResponse, UpdateMaxRecordSizeRequest, UpdateMaxRecordSizeResponse,
    UpdateShardCountRequest, UpdateShardCountResponse, UpdateStreamLimitsRequest, UpdateStreamLimitsResponse,
    UpdateStreamModeRequest, UpdateStreamModeResponse, UpdateStreamRecordDistributionStrategyRequest,
    UpdateStreamRecordDistributionStrategyResponse, UpdateStreamWarmThroughputRequest,
    UpdateStreamWarmThroughputResponse, measure_shard_load_response, rebalance_stream_response,
};
use anabranch_types::{HashKey, ShardId, StreamMode};
use std::num::NonZeroU32;
use tonic::{Request, Response, Status};

impl Call {
    async fn create(&self, request: CreateStreamRequest) -> Result<CreateStreamResponse, CallError> {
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
        self.service.create_stream(&self.context(), input).await?;
        Ok(CreateStreamResponse {})
    }

    async fn delete(&self, request: DeleteStreamRequest) -> Result<DeleteStreamResponse, CallError> {
        let (stream, enforce_consumer_deletion) = (wire::stream_in(request.stream)?, request.enforce_consumer_deletion);
        self.service.delete_stream(&self.context(), DeleteStream { stream, enforce_consumer_deletion }).await?;
        Ok(DeleteStreamResponse {})
    }

    async fn describe(&self, request: DescribeStreamRequest) -> Result<DescribeStreamResponse, CallError> {
        let stream = wire::stream_in(request.stream)?;
        let limit = wire::limit_in(request.limit, "limit")?;
        let invalid_field = |_| CallError::field("exclusive_start_shard_id", "must be a shard id");
        let after =
            request.exclusive_start_shard_id.map(|shard| ShardId::parse(&shard).map_err(invalid_field)).transpose()?;
        let found = self.service.describe_stream(&self.context(), DescribeStream { stream, limit, after }).await?;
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

    async fn summarize(
        &self,
        request: DescribeStreamSummaryRequest,
    ) -> Result<DescribeStreamSummaryResponse, CallError> {
        let stream = wire::stream_in(request.stream)?;
        let found = self.service.describe_stream_summary(&self.context(), DescribeStreamSummary { stream }).await?;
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

    async fn list(&self, request: ListStreamsRequest) -> Result<ListStreamsResponse, CallError> {
        let limit = wire::limit_in(request.limit, "limit")?;
        let after =
            request.exclusive_start_name.map(|name| wire::name_in(&name, "exclusive_start_name")).transpose()?;
        let input = ListStreams { limit, after, next_token: request.next_token };
        let page = self.service.list_streams(&self.context(), input).await?;
        let streams = page.streams.into_iter().map(wire::summary_out).collect();
        Ok(ListStreamsResponse { streams, next_token: page.next_token })
    }

    async fn shards(&self, request: ListShardsRequest) -> Result<ListShardsResponse, CallError> {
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
        let page = self.service.list_shards(&self.context(), ListShards { page, max_results }).await?;
        let shards = page.shards.into_iter().map(wire::shard_out).collect();
        Ok(ListShardsResponse { shards, next_token: page.next_token })
    }

    async fn split(&self, request: SplitShardRequest) -> Result<SplitShardResponse, CallError> {
        let stream = wire::stream_in(request.stream)?;
        if HashKey::parse(&request.new_starting_hash_key).is_err() {
            return Err(CallError::field("new_starting_hash_key", "must be a decimal number below 2^128"));
        }
        let request = SplitShard { stream, shard: request.shard_id, at: request.new_starting_hash_key };
        self.service.split_shard(&self.context(), request).await?;
        Ok(SplitShardResponse {})
    }

    async fn merge(&self, request: MergeShardsRequest) -> Result<MergeShardsResponse, CallError> {
        let stream = wire::stream_in(request.stream)?;
        let request = MergeShards { stream, shard: request.shard_id, adjacent: request.adjacent_shard_id };
        self.service.merge_shards(&self.context(), request).await?;
        Ok(MergeShardsResponse {})
    }

    async fn scale(&self, request: UpdateShardCountRequest) -> Result<UpdateShardCountResponse, CallError> {
        let stream = wire::stream_in(request.stream)?;
        let target = NonZeroU32::new(request.target_shard_count);
        let target = target.ok_or_else(|| CallError::field("target_shard_count", "must be at least 1"))?;
        let begun = self.service.update_shard_count(&self.context(), UpdateShardCount { stream, target }).await?;
        Ok(UpdateShardCountResponse { current_shard_count: begun.current, target_shard_count: begun.target })
    }
}

#[tonic::async_trait]
impl Streams for Call {
    async fn create_stream(
        &self,
        request: Request<CreateStreamRequest>,
    ) -> Result<Response<CreateStreamResponse>, Status> {
        into_response(self.create(request.into_inner()).await)
    }

    async fn delete_stream(
        &self,
        request: Request<DeleteStreamRequest>,
    ) -> Result<Response<DeleteStreamResponse>, Status> {
        into_response(self.delete(request.into_inner()).await)
    }

    async fn describe_stream(
        &self,
        request: Request<DescribeStreamRequest>,
    ) -> Result<Response<DescribeStreamResponse>, Status> {
        into_response(self.describe(request.into_inner()).await)
    }

    async fn describe_stream_summary(
        &self,
        request: Request<DescribeStreamSummaryRequest>,
    ) -> Result<Response<DescribeStreamSummaryResponse>, Status> {
        into_response(self.summarize(request.into_inner()).await)
    }

    async fn list_streams(
        &self,
        request: Request<ListStreamsRequest>,
    ) -> Result<Response<ListStreamsResponse>, Status> {
        into_response(self.list(request.into_inner()).await)
    }

    async fn list_shards(&self, request: Request<ListShardsRequest>) -> Result<Response<ListShardsResponse>, Status> {
        let mut response = into_response(self.shards(request.into_inner()).await)?;
        response.metadata_mut().insert("anabranch-time", self.env.now().as_millis().into());
        Ok(response)
    }

    async fn measure_shard_load(
        &self,
        request: Request<MeasureShardLoadRequest>,
    ) -> Result<Response<MeasureShardLoadResponse>, Status> {
        let load_out = |load: anabranch_api::ShardWriteLoad| measure_shard_load_response::ShardLoad {
            shard_id: load.shard.to_string(),
            bytes_per_second: load.bytes_per_second,
            records_per_second: load.records_per_second,
            throttled_per_second: load.throttled_per_second,
        };
        let measured = async {
            let stream = wire::stream_in(request.into_inner().stream)?;
            let loads = self.service.shard_loads(&self.context(), stream).await?;
            Ok(MeasureShardLoadResponse { shards: loads.into_iter().map(load_out).collect() })
        };
        into_response(measured.await)
    }

    async fn split_shard(&self, request: Request<SplitShardRequest>) -> Result<Response<SplitShardResponse>, Status> {
        into_response(self.split(request.into_inner()).await)
    }

    async fn merge_shards(
        &self,
        request: Request<MergeShardsRequest>,
    ) -> Result<Response<MergeShardsResponse>, Status> {
        into_response(self.merge(request.into_inner()).await)
    }

    async fn update_shard_count(
        &self,
        request: Request<UpdateShardCountRequest>,
    ) -> Result<Response<UpdateShardCountResponse>, Status> {
        into_response(self.scale(request.into_inner()).await)
    }

    async fn rebalance_stream(
        &self,
        request: Request<RebalanceStreamRequest>,
    ) -> Result<Response<RebalanceStreamResponse>, Status> {
        let move_out = |moving: anabranch_api::MovingShard| rebalance_stream_response::Move {
            shard_id: moving.shard.to_string(),
            from_group: moving.from.0,
            to_group: moving.to.0,
        };
        let started = async {
            let stream = wire::stream_in(request.into_inner().stream)?;
            let rebalance = self.service.rebalance_stream(&self.context(), stream).await?;
            let moves = rebalance.moves.into_iter().map(move_out).collect();
            Ok(RebalanceStreamResponse { moves, pending_group_count: rebalance.pending_groups })
        };
        into_response(started.await)
    }

    async fn increase_stream_retention_period(
        &self,
        request: Request<IncreaseStreamRetentionPeriodRequest>,
    ) -> Result<Response<IncreaseStreamRetentionPeriodResponse>, Status> {
        into_response(self.increase_retention(request.into_inner()).await)
    }

    async fn decrease_stream_retention_period(
        &self,
        request: Request<DecreaseStreamRetentionPeriodRequest>,
    ) -> Result<Response<DecreaseStreamRetentionPeriodResponse>, Status> {
        into_response(self.decrease_retention(request.into_inner()).await)
    }

    async fn update_max_record_size(
        &self,
        request: Request<UpdateMaxRecordSizeRequest>,
    ) -> Result<Response<UpdateMaxRecordSizeResponse>, Status> {
        into_response(self.set_record_size(request.into_inner()).await)
    }

    async fn update_stream_limits(
        &self,
        request: Request<UpdateStreamLimitsRequest>,
    ) -> Result<Response<UpdateStreamLimitsResponse>, Status> {
        into_response(self.set_stream_limits(request.into_inner()).await)
    }

    async fn update_stream_mode(
        &self,
        request: Request<UpdateStreamModeRequest>,
    ) -> Result<Response<UpdateStreamModeResponse>, Status> {
        into_response(self.change_mode(request.into_inner()).await)
    }

    async fn update_stream_record_distribution_strategy(
        &self,
        request: Request<UpdateStreamRecordDistributionStrategyRequest>,
    ) -> Result<Response<UpdateStreamRecordDistributionStrategyResponse>, Status> {
        into_response(self.set_distribution(request.into_inner()).await)
    }

    async fn update_stream_warm_throughput(
        &self,
        request: Request<UpdateStreamWarmThroughputRequest>,
    ) -> Result<Response<UpdateStreamWarmThroughputResponse>, Status> {
        into_response(self.set_warm_throughput(request.into_inner()).await)
    }

    async fn start_stream_encryption(
        &self,
        request: Request<StartStreamEncryptionRequest>,
    ) -> Result<Response<StartStreamEncryptionResponse>, Status> {
        into_response(self.encrypt(request.into_inner()).await)
    }

    async fn stop_stream_encryption(
        &self,
        request: Request<StopStreamEncryptionRequest>,
    ) -> Result<Response<StopStreamEncryptionResponse>, Status> {
        into_response(self.stop_encrypting(request.into_inner()).await)
    }

    async fn enable_enhanced_monitoring(
        &self,
        request: Request<EnableEnhancedMonitoringRequest>,
    ) -> Result<Response<EnableEnhancedMonitoringResponse>, Status> {
        into_response(self.enable_metrics(request.into_inner()).await)
    }

    async fn disable_enhanced_monitoring(
        &self,
        request: Request<DisableEnhancedMonitoringRequest>,
    ) -> Result<Response<DisableEnhancedMonitoringResponse>, Status> {
        into_response(self.disable_metrics(request.into_inner()).await)
    }
}
