//! Enables or disables shard-level metrics of a stream.

use crate::codec::{fields, variants};
use crate::command::Command;
use crate::commands::CommandKind;
use crate::commands::checks::{Gated, check_stream_active, find_stream};
use crate::commands::errors::command_errors;
use crate::edit::Edit;
use crate::stream::monitoring::MetricsCall;
use anabranch_types::{MapVersion, RequestId, ShardMetrics, StreamUid};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MetricsChange {
    Enable,
    Disable,
}

variants!(MetricsChange { 1 => Enable {}, 2 => Disable {} });

/// Proposed for EnableEnhancedMonitoring and DisableEnhancedMonitoring. Each gateway applies it when it sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SetShardMetrics {
    pub uid: StreamUid,
    /// The metrics to enable or disable.
    pub metrics: ShardMetrics,
    /// Whether to enable or disable them.
    pub direction: MetricsChange,
    /// The client's request id, for deduplication (I12).
    pub request: RequestId,
}

fields!(SetShardMetrics { uid, metrics, direction, request });

/// The change that the call made. A retry gets the same result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShardMetricsSet {
    /// A map version that has the change.
    pub version: MapVersion,
    pub before: ShardMetrics,
    pub after: ShardMetrics,
}

fields!(ShardMetricsSet { version, before, after });

command_errors! {
    /// Why the command was rejected. Source of the rules: AWS API model, the errors of EnableEnhancedMonitoring.
    SetShardMetricsError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoStream,
        4 => Status,
    }
}

impl Command for SetShardMetrics {
    const KIND: CommandKind = CommandKind::SetShardMetrics;
    type Output = ShardMetricsSet;
    type Error = SetShardMetricsError;
}

impl Gated for SetShardMetrics {
    fn change(self, edit: &mut Edit<'_>) -> Result<ShardMetricsSet, SetShardMetricsError> {
        let uid = self.uid;
        let stream = find_stream(edit.catalog(), uid)?;
        let monitoring = stream.monitoring().cloned().unwrap_or_default();
        if let Some(MetricsCall { before, after, .. }) = monitoring.previous_outcome(self.request) {
            return Ok(ShardMetricsSet { version: edit.recorded().version, before, after });
        }
        check_stream_active(&stream.stream)?;
        let before = monitoring.metrics;
        let after = match self.direction {
            MetricsChange::Enable => before | self.metrics,
            MetricsChange::Disable => before - self.metrics,
        };
        // Record the call even if it changes nothing, so that a late retry cannot undo a newer call.
        let monitoring = monitoring.with(MetricsCall { request: self.request, before, after });
        edit.replace_stream(&stream, stream.with_monitoring(Some(monitoring)));
        Ok(ShardMetricsSet { version: edit.recorded().version, before, after })
    }
}
