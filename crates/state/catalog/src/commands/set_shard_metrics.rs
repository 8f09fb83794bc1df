//! Enables or disables shard-level metrics of a stream.

use crate::commands::checks::{Gated, check_stream_active, find_stream};
use crate::commands::declare::{command, command_errors, encoded};
use crate::edit::Edit;
use crate::stream::monitoring::MetricsCall;
use anabranch_types::{MapVersion, RequestId, ShardMetrics, StreamUid};

encoded! {
    #[derive(Copy)]
    pub enum MetricsChange {
        1 => Enable,
        2 => Disable,
    }
}

command! {
    /// Proposed for EnableEnhancedMonitoring and DisableEnhancedMonitoring. Each gateway applies it when it sees it.
    #[derive(Copy)]
    pub struct SetShardMetrics -> Result<ShardMetricsSet, SetShardMetricsError> {
        pub uid: StreamUid,
        /// The metrics to enable or disable.
        pub metrics: ShardMetrics,
        /// Whether to enable or disable them.
        pub direction: MetricsChange,
        /// The client's request id, for deduplication (I12).
        pub request: RequestId,
    }
}

encoded! {
    /// The change that the call made. A retry gets the same result.
    #[derive(Copy)]
    pub struct ShardMetricsSet {
        /// A map version that has the change.
        pub version: MapVersion,
        pub before: ShardMetrics,
        pub after: ShardMetrics,
    }
}

command_errors! {
    /// Why the command was rejected. Source of the rules: AWS API model, the errors of EnableEnhancedMonitoring.
    SetShardMetricsError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoStream,
        4 => Status,
    }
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
