//! The methods of `anabranch.v1.Streams` that change a stream's settings.

use crate::call::Call;
use crate::errors::CallError;
use crate::wire;
use anabranch_proto::v1::*;
use anabranch_service::{
    DecreaseStreamRetentionPeriod, DisableEnhancedMonitoring, EnableEnhancedMonitoring, IncreaseStreamRetentionPeriod,
    StartStreamEncryption, StopStreamEncryption, UpdateMaxRecordSize, UpdateStreamLimits, UpdateStreamMode,
    UpdateStreamRecordDistributionStrategy, UpdateStreamWarmThroughput,
};

pub(super) async fn increase_stream_retention_period(
    call: &Call,
    request: IncreaseStreamRetentionPeriodRequest,
) -> Result<IncreaseStreamRetentionPeriodResponse, CallError> {
    let stream = wire::stream_in(request.stream)?;
    let hours = wire::hours_in(request.retention)?;
    let input = IncreaseStreamRetentionPeriod { stream, hours };
    call.service.increase_stream_retention_period(&call.context(), input).await?;
    Ok(IncreaseStreamRetentionPeriodResponse {})
}

pub(super) async fn decrease_stream_retention_period(
    call: &Call,
    request: DecreaseStreamRetentionPeriodRequest,
) -> Result<DecreaseStreamRetentionPeriodResponse, CallError> {
    let stream = wire::stream_in(request.stream)?;
    let hours = wire::hours_in(request.retention)?;
    let input = DecreaseStreamRetentionPeriod { stream, hours };
    call.service.decrease_stream_retention_period(&call.context(), input).await?;
    Ok(DecreaseStreamRetentionPeriodResponse {})
}

pub(super) async fn update_max_record_size(
    call: &Call,
    request: UpdateMaxRecordSizeRequest,
) -> Result<UpdateMaxRecordSizeResponse, CallError> {
    let stream = wire::stream_in(request.stream)?;
    let max_record_kib = wire::record_kib_in(request.max_record_bytes)?;
    let input = UpdateMaxRecordSize { stream, max_record_kib };
    call.service.update_max_record_size(&call.context(), input).await?;
    Ok(UpdateMaxRecordSizeResponse {})
}

pub(super) async fn update_stream_limits(
    call: &Call,
    request: UpdateStreamLimitsRequest,
) -> Result<UpdateStreamLimitsResponse, CallError> {
    let stream = wire::stream_in(request.stream)?;
    let limits = wire::stream_limits_in(request.limits)?;
    call.service.update_stream_limits(&call.context(), UpdateStreamLimits { stream, limits }).await?;
    Ok(UpdateStreamLimitsResponse {})
}

pub(super) async fn update_stream_mode(
    call: &Call,
    request: UpdateStreamModeRequest,
) -> Result<UpdateStreamModeResponse, CallError> {
    let stream = wire::stream_in(request.stream)?;
    let mode = wire::mode_in(request.mode)?.ok_or_else(|| CallError::field("mode", "must be set"))?;
    let input = UpdateStreamMode { stream, mode, warm_throughput_mibps: request.warm_throughput_mibps };
    call.service.update_stream_mode(&call.context(), input).await?;
    Ok(UpdateStreamModeResponse {})
}

pub(super) async fn update_stream_record_distribution_strategy(
    call: &Call,
    request: UpdateStreamRecordDistributionStrategyRequest,
) -> Result<UpdateStreamRecordDistributionStrategyResponse, CallError> {
    let stream = wire::stream_in(request.stream)?;
    let distribution = wire::distribution_in(request.record_distribution_strategy)?
        .ok_or_else(|| CallError::field("record_distribution_strategy", "must be set"))?;
    let input = UpdateStreamRecordDistributionStrategy { stream, distribution };
    call.service.update_stream_record_distribution_strategy(&call.context(), input).await?;
    Ok(UpdateStreamRecordDistributionStrategyResponse {})
}

pub(super) async fn update_stream_warm_throughput(
    call: &Call,
    request: UpdateStreamWarmThroughputRequest,
) -> Result<UpdateStreamWarmThroughputResponse, CallError> {
    let stream = wire::stream_in(request.stream)?;
    let input = UpdateStreamWarmThroughput { stream, warm_throughput_mibps: request.warm_throughput_mibps };
    let begun = call.service.update_stream_warm_throughput(&call.context(), input).await?;
    let warm_throughput = Some(wire::warm_throughput_out(begun.warm_throughput));
    Ok(UpdateStreamWarmThroughputResponse { warm_throughput })
}

pub(super) async fn start_stream_encryption(
    call: &Call,
    request: StartStreamEncryptionRequest,
) -> Result<StartStreamEncryptionResponse, CallError> {
    let stream = wire::stream_in(request.stream)?;
    let key = wire::kms_key_in(&request.key_id)?;
    call.service.start_stream_encryption(&call.context(), StartStreamEncryption { stream, key }).await?;
    Ok(StartStreamEncryptionResponse {})
}

pub(super) async fn stop_stream_encryption(
    call: &Call,
    request: StopStreamEncryptionRequest,
) -> Result<StopStreamEncryptionResponse, CallError> {
    let stream = wire::stream_in(request.stream)?;
    let key = wire::kms_key_in(&request.key_id)?;
    call.service.stop_stream_encryption(&call.context(), StopStreamEncryption { stream, key }).await?;
    Ok(StopStreamEncryptionResponse {})
}

pub(super) async fn enable_enhanced_monitoring(
    call: &Call,
    request: EnableEnhancedMonitoringRequest,
) -> Result<EnableEnhancedMonitoringResponse, CallError> {
    let stream = wire::stream_in(request.stream)?;
    let metrics = wire::metrics_in(&request.metrics)?;
    let input = EnableEnhancedMonitoring { stream, metrics };
    let changed = call.service.enable_enhanced_monitoring(&call.context(), input).await?;
    let before = wire::metrics_out(changed.before);
    let after = wire::metrics_out(changed.after);
    Ok(EnableEnhancedMonitoringResponse { before, after })
}

pub(super) async fn disable_enhanced_monitoring(
    call: &Call,
    request: DisableEnhancedMonitoringRequest,
) -> Result<DisableEnhancedMonitoringResponse, CallError> {
    let stream = wire::stream_in(request.stream)?;
    let metrics = wire::metrics_in(&request.metrics)?;
    let input = DisableEnhancedMonitoring { stream, metrics };
    let changed = call.service.disable_enhanced_monitoring(&call.context(), input).await?;
    let before = wire::metrics_out(changed.before);
    let after = wire::metrics_out(changed.after);
    Ok(DisableEnhancedMonitoringResponse { before, after })
}
