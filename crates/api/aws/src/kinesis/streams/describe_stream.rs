//! DescribeStream.

use crate::encoding::Encoding;
use crate::kinesis::Call;
use crate::kinesis::input::{count, shard_of, stream};
use crate::kinesis::monitoring::EnhancedMetrics;
use crate::kinesis::output::{self, StreamModeDetails};
use crate::kinesis::shard::WireShard;
use crate::model::Fields;
use anabranch_service::{ApiError, DescribeStream, RequestContext, StreamDescription};
use anabranch_types::{KmsKeyId, StreamArn, StreamName, Timestamp};
use bytes::Bytes;
use serde::Serialize;

pub(crate) async fn describe_stream(call: Call<'_>, fields: Fields) -> Result<Bytes, ApiError> {
    let description = call.service.describe_stream(call.context, read(call.context, fields)?).await?;
    Ok(encode(description, call.encoding))
}

fn read(context: &RequestContext, mut fields: Fields) -> Result<DescribeStream, ApiError> {
    let stream = stream(&mut fields)?;
    let limit = count(&mut fields, "Limit");
    let after = shard_of(&mut fields, "ExclusiveStartShardId", &stream, context.account)?;
    Ok(DescribeStream { stream, limit, after })
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Output {
    stream_description: Description,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Description {
    #[serde(serialize_with = "output::text")]
    stream_name: StreamName,
    #[serde(rename = "StreamARN", serialize_with = "output::text")]
    stream_arn: StreamArn,
    stream_status: &'static str,
    stream_mode_details: StreamModeDetails,
    shards: Vec<WireShard>,
    has_more_shards: bool,
    retention_period_hours: u64,
    #[serde(serialize_with = "output::timestamp")]
    stream_creation_timestamp: Timestamp,
    enhanced_monitoring: [EnhancedMetrics; 1],
    encryption_type: &'static str,
    #[serde(serialize_with = "output::optional_text", skip_serializing_if = "Option::is_none")]
    key_id: Option<KmsKeyId>,
}

fn encode(description: StreamDescription, encoding: Encoding) -> Bytes {
    output::encode(
        encoding,
        &Output {
            stream_description: Description {
                stream_name: description.arn.name.clone(),
                stream_arn: description.arn,
                stream_status: description.status.as_str(),
                stream_mode_details: description.mode.into(),
                shards: description.shards.into_iter().map(WireShard::from).collect(),
                has_more_shards: description.has_more_shards,
                retention_period_hours: output::hours(description.retention),
                stream_creation_timestamp: description.created,
                enhanced_monitoring: [EnhancedMetrics { shard_level_metrics: description.shard_metrics }],
                encryption_type: output::encryption_type(description.encryption_key.as_ref()),
                key_id: description.encryption_key,
            },
        },
    )
}
