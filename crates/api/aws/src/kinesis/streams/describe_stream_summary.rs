//! DescribeStreamSummary. It never returns StreamId, because an SDK that has one stops using its configured endpoint
//! (D13).

use crate::encoding::Encoding;
use crate::kinesis::Call;
use crate::kinesis::input::stream;
use crate::kinesis::monitoring::EnhancedMetrics;
use crate::kinesis::output::{self, StreamModeDetails, WireWarmThroughput};
use crate::model::Fields;
use anabranch_service::{ApiError, DescribeStreamSummary, StreamDescriptionSummary};
use anabranch_types::{KmsKeyId, StreamArn, StreamMode, StreamName, Timestamp};
use bytes::Bytes;
use serde::Serialize;

pub(crate) async fn describe_stream_summary(call: Call<'_>, mut fields: Fields) -> Result<Bytes, ApiError> {
    let request = DescribeStreamSummary { stream: stream(&mut fields)? };
    let summary = call.service.describe_stream_summary(call.context, request).await?;
    Ok(encode(summary, call.encoding))
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Output {
    stream_description_summary: Summary,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Summary {
    #[serde(serialize_with = "output::text")]
    stream_name: StreamName,
    #[serde(rename = "StreamARN", serialize_with = "output::text")]
    stream_arn: StreamArn,
    stream_status: &'static str,
    stream_mode_details: StreamModeDetails,
    retention_period_hours: u64,
    #[serde(serialize_with = "output::timestamp")]
    stream_creation_timestamp: Timestamp,
    enhanced_monitoring: [EnhancedMetrics; 1],
    encryption_type: &'static str,
    #[serde(serialize_with = "output::optional_text", skip_serializing_if = "Option::is_none")]
    key_id: Option<KmsKeyId>,
    open_shard_count: u32,
    consumer_count: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    warm_throughput: Option<WireWarmThroughput>,
    #[serde(rename = "MaxRecordSizeInKiB")]
    max_record_size_in_kib: u32,
    channel_count: u32,
    queue_count: u32,
    /// Only on-demand streams have one.
    #[serde(skip_serializing_if = "Option::is_none")]
    record_distribution_strategy: Option<&'static str>,
}

fn encode(summary: StreamDescriptionSummary, encoding: Encoding) -> Bytes {
    output::encode(
        encoding,
        &Output {
            stream_description_summary: Summary {
                stream_name: summary.arn.name.clone(),
                stream_arn: summary.arn,
                stream_status: summary.status.as_str(),
                stream_mode_details: summary.mode.into(),
                retention_period_hours: output::hours(summary.retention),
                stream_creation_timestamp: summary.created,
                enhanced_monitoring: [EnhancedMetrics { shard_level_metrics: summary.shard_metrics }],
                encryption_type: output::encryption_type(summary.encryption_key.as_ref()),
                key_id: summary.encryption_key,
                open_shard_count: summary.open_shard_count,
                consumer_count: summary.consumer_count,
                warm_throughput: summary.warm_throughput.map(WireWarmThroughput::from),
                max_record_size_in_kib: summary.max_record_kib,
                channel_count: summary.channel_count,
                queue_count: summary.queue_count,
                record_distribution_strategy: (summary.mode == StreamMode::OnDemand)
                    .then_some(summary.distribution.as_str()),
            },
        },
    )
}
