//! Requests and responses of the operations on shard-level metrics.

use crate::stream_selector::StreamSelector;
use anabranch_types::{ShardMetrics, StreamArn};

/// Disables shard-level metrics of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DisableEnhancedMonitoring {
    pub stream: StreamSelector,
    /// The metrics to disable, at least one.
    pub metrics: ShardMetrics,
}

/// Enables shard-level metrics of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EnableEnhancedMonitoring {
    pub stream: StreamSelector,
    /// The metrics to enable in addition to the current ones, at least one.
    pub metrics: ShardMetrics,
}

/// The enabled metrics before and after a change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EnhancedMonitoringOutput {
    pub arn: StreamArn,
    pub before: ShardMetrics,
    pub after: ShardMetrics,
}
