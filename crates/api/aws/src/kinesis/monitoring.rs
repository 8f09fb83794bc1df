//! The operations of enhanced monitoring, and the wire form of shard-level metrics.

use super::input::stream;
use super::{Call, output};
use crate::encoding::Encoding;
use crate::model::Fields;
use anabranch_service::{ApiError, DisableEnhancedMonitoring, EnableEnhancedMonitoring, EnhancedMonitoringOutput};
use anabranch_types::{ShardMetric, ShardMetrics, StreamArn, StreamName};
use bytes::Bytes;
use serde::{Serialize, Serializer};

pub(super) async fn enable_enhanced_monitoring(call: Call<'_>, mut fields: Fields) -> Result<Bytes, ApiError> {
    let request = EnableEnhancedMonitoring { stream: stream(&mut fields)?, metrics: read(&mut fields) };
    let changed = call.service.enable_enhanced_monitoring(call.context, request).await?;
    Ok(encode_change(changed, call.encoding))
}

pub(super) async fn disable_enhanced_monitoring(call: Call<'_>, mut fields: Fields) -> Result<Bytes, ApiError> {
    let request = DisableEnhancedMonitoring { stream: stream(&mut fields)?, metrics: read(&mut fields) };
    let changed = call.service.disable_enhanced_monitoring(call.context, request).await?;
    Ok(encode_change(changed, call.encoding))
}

/// Takes `ShardLevelMetrics`, which the model requires. `ALL` stands for every one.
fn read(fields: &mut Fields) -> ShardMetrics {
    let names = fields.texts("ShardLevelMetrics").expect("the model requires them");
    let metrics = |name: &String| match name.as_str() {
        "ALL" => ShardMetrics::ALL,
        name => ShardMetric::parse(name).into_iter().collect(),
    };
    names.iter().map(metrics).fold(ShardMetrics::NONE, |all, some| all | some)
}

/// Serializes a list of names, even an empty one.
fn names<S: Serializer>(metrics: &ShardMetrics, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(metrics.iter().map(ShardMetric::as_str))
}

/// The metrics in a stream description: `{"ShardLevelMetrics":[]}`.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct EnhancedMetrics {
    #[serde(serialize_with = "names")]
    pub(super) shard_level_metrics: ShardMetrics,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Change {
    #[serde(serialize_with = "output::text")]
    stream_name: StreamName,
    #[serde(serialize_with = "names")]
    current_shard_level_metrics: ShardMetrics,
    #[serde(serialize_with = "names")]
    desired_shard_level_metrics: ShardMetrics,
    #[serde(rename = "StreamARN", serialize_with = "output::text")]
    stream_arn: StreamArn,
}

/// The response of EnableEnhancedMonitoring and DisableEnhancedMonitoring.
fn encode_change(changed: EnhancedMonitoringOutput, encoding: Encoding) -> Bytes {
    let change = Change {
        stream_name: changed.arn.name.clone(),
        current_shard_level_metrics: changed.before,
        desired_shard_level_metrics: changed.after,
        stream_arn: changed.arn,
    };
    output::encode(encoding, &change)
}
