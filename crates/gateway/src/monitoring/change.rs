//! How the metrics of a stream's shards are changed: one command to the catalog, seen here when it is
//! answered.

use crate::convert;
use crate::gateway::Gateway;
use crate::resolve::{self};
use anabranch_api::{ApiError, EnhancedMonitoringOutput, RequestContext, StreamSelector, messages};
use anabranch_catalog::{CommandKind, MetricsChange, SetShardMetrics, SetShardMetricsError};
use anabranch_types::ShardMetrics;

/// Changes what is measured of the stream that `selector` means, and returns once this node goes by it.
/// Other nodes do a moment later.
///
/// # Errors
/// Those of [`resolve::stream`]; `ResourceInUse` unless the stream is active; `ServiceUnavailable` while
/// some node does not know the command.
pub(super) async fn change(
    gateway: &Gateway,
    context: &RequestContext,
    selector: &StreamSelector,
    metrics: ShardMetrics,
    direction: MetricsChange,
) -> Result<EnhancedMonitoringOutput, ApiError> {
    let map = resolve::latest_stream(gateway, context, selector).await?;
    gateway.check_level(CommandKind::SetShardMetrics)?;
    let command = SetShardMetrics { uid: map.stream.uid, metrics, direction, request: context.request_id };
    let (stream, account) = (&map.stream.name, context.account);
    let outcome = gateway.propose(&command).await?;
    let set = outcome.map_err(|rejection| match rejection {
        SetShardMetricsError::NotBootstrapped | SetShardMetricsError::FeatureLevel { .. } => {
            messages::cluster_below_level()
        }
        SetShardMetricsError::NoStream { .. } => messages::stream_not_found(stream, account),
        SetShardMetricsError::Status { status } => {
            messages::stream_not_active(stream, account, convert::status(status).as_str())
        }
    })?;
    gateway.wait_for_version(set.version).await;
    Ok(EnhancedMonitoringOutput { arn: convert::arn(context, &map), before: set.before, after: set.after })
}
