//! Changes what is measured of each shard of a stream.

use crate::codec::{fields, variants};
use crate::command::Command;
use crate::commands::CommandKind;
use crate::commands::checks::{Gated, check_stream_active, find_stream};
use crate::commands::errors::command_errors;
use crate::edit::Edit;
use crate::stream::monitoring::MetricsCall;
use anabranch_types::{MapVersion, RequestId, ShardMetrics, StreamUid};

/// Which of the two operations asks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MetricsChange {
    /// EnableEnhancedMonitoring.
    Enable,
    /// DisableEnhancedMonitoring.
    Disable,
}

variants!(MetricsChange { 1 => Enable {}, 2 => Disable {} });

/// Proposed for a client's EnableEnhancedMonitoring or DisableEnhancedMonitoring. Gateways go by it as
/// soon as they see it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SetShardMetrics {
    /// The stream.
    pub uid: StreamUid,
    /// Those that are measured from now on beside others, or not any more.
    pub metrics: ShardMetrics,
    /// Which of both.
    pub direction: MetricsChange,
    /// The client's call; repeated, it finds the change that it made (I12).
    pub request: RequestId,
}

fields!(SetShardMetrics { uid, metrics, direction, request });

/// What the call has changed, now or when it came first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShardMetricsSet {
    /// A map version that has the change.
    pub version: MapVersion,
    /// Measured before.
    pub before: ShardMetrics,
    /// Measured afterwards.
    pub after: ShardMetrics,
}

fields!(ShardMetricsSet { version, before, after });

command_errors! {
    /// Nothing changes. Source of the rules: AWS API model, the errors of EnableEnhancedMonitoring.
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
        // Remembered also when it changes nothing: repeated, it must not undo what came in between.
        let monitoring = monitoring.with(MetricsCall { request: self.request, before, after });
        edit.replace_stream(&stream, stream.with_monitoring(Some(monitoring)));
        Ok(ShardMetricsSet { version: edit.recorded().version, before, after })
    }
}
