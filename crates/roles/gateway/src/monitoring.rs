//! The metrics of streams and shards, and the operations of enhanced monitoring.

mod catalog_gauges;
mod shard_meters;
mod traffic;

pub(crate) use catalog_gauges::Gauge;
pub(crate) use shard_meters::ShardMeters;
pub(crate) use traffic::{PutMeter, record_event, record_read, record_rejected_put, record_subscribe};

use crate::gateway::Gateway;
use crate::{convert, resolve};
use anabranch_catalog::{MetricsChange, SetShardMetrics, SetShardMetricsError, ShardMap, StreamMap};
use anabranch_metric_store::{Exists, Scope, Source};
use anabranch_service::{
    ApiError, DisableEnhancedMonitoring, EnableEnhancedMonitoring, EnhancedMonitoringOutput, RequestContext,
    StreamSelector, messages,
};
use anabranch_types::ShardMetrics;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Finds the sources of metrics in `map`. A series names no account, so a stream of any account counts.
pub(crate) fn sources_in(map: Arc<ShardMap>) -> Exists {
    let accounts: BTreeSet<_> = map.streams().map(|own| own.stream.account).collect();
    let has = |stream: &StreamMap, scope: &Scope| match scope {
        Scope::Stream => true,
        Scope::Consumer(name) => stream.consumer(name).is_some(),
        Scope::Shard(id) => stream.shard(*id).is_some(),
    };
    Box::new(move |source| match source {
        Source::Queue(id, _) => map.attachment(*id).is_some(),
        Source::Stream(name, scope) => {
            accounts.iter().filter_map(|account| map.stream_named(*account, name)).any(|stream| has(stream, scope))
        }
    })
}

pub(crate) async fn enable_enhanced_monitoring(
    gateway: &Gateway,
    context: &RequestContext,
    request: EnableEnhancedMonitoring,
) -> Result<EnhancedMonitoringOutput, ApiError> {
    change(gateway, context, &request.stream, request.metrics, MetricsChange::Enable).await
}

pub(crate) async fn disable_enhanced_monitoring(
    gateway: &Gateway,
    context: &RequestContext,
    request: DisableEnhancedMonitoring,
) -> Result<EnhancedMonitoringOutput, ApiError> {
    change(gateway, context, &request.stream, request.metrics, MetricsChange::Disable).await
}

/// Changes a stream's enabled metrics, and waits until this node uses them. Other nodes follow shortly.
///
/// # Errors
/// Those of [`resolve::stream`]. `ResourceInUse` unless the stream is active. `ServiceUnavailable` until every node
/// supports the command.
async fn change(
    gateway: &Gateway,
    context: &RequestContext,
    selector: &StreamSelector,
    metrics: ShardMetrics,
    direction: MetricsChange,
) -> Result<EnhancedMonitoringOutput, ApiError> {
    let map = resolve::latest_stream(gateway, context, selector).await?;

    let command = SetShardMetrics { uid: map.stream.uid, metrics, direction, request: context.request_id };
    let stream = &map.stream.name;
    let account = context.account;
    let outcome = gateway.propose(&command).await?;
    let set = outcome.map_err(|rejection| match rejection {
        SetShardMetricsError::NotBootstrapped | SetShardMetricsError::FeatureLevel { .. } => {
            messages::cluster_below_level()
        }
        SetShardMetricsError::NoStream { .. } => messages::stream_not_found(stream, account),
        SetShardMetricsError::Status { status } => convert::not_active(stream, account, status),
    })?;

    gateway.wait_for_version(set.version).await;
    Ok(EnhancedMonitoringOutput { arn: convert::arn(context, &map), before: set.before, after: set.after })
}
