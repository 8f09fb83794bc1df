//! Requests and responses of the operations on shard-level metrics.

use crate::stream_selector::StreamSelector;
use anabranch_types::{ShardMetrics, StreamArn};

/// Has fewer metrics measured of each shard of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DisableEnhancedMonitoring {
    /// Which stream.
    pub stream: StreamSelector,
    /// Those that are not to be measured any more; at least one.
    pub metrics: ShardMetrics,
}

/// Has more metrics measured of each shard of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EnableEnhancedMonitoring {
    /// Which stream.
    pub stream: StreamSelector,
    /// Those that are to be measured beside those that are; at least one.
    pub metrics: ShardMetrics,
}

/// What a change of the metrics has changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EnhancedMonitoringOutput {
    /// The stream.
    pub arn: StreamArn,
    /// Measured before.
    pub before: ShardMetrics,
    /// Measured from now on.
    pub after: ShardMetrics,
}
