//! The shard-level metrics that a stream has enabled. The gateways do the counting.

use crate::codec::{DecodeError, Field, Reader, fields};
use crate::limits::RECENT_SETTING_CALLS_MAX;
use crate::recent::push_bounded;
use anabranch_types::{RequestId, ShardMetrics};

/// The row of a stream whose metrics were ever changed.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Monitoring {
    pub metrics: ShardMetrics,
    /// The latest calls, oldest first, for deduplication (I12). At most [`RECENT_SETTING_CALLS_MAX`].
    pub recent: Vec<MetricsCall>,
}

fields!(Monitoring { metrics, recent });

/// A call and its result, for deduplication (I12).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct MetricsCall {
    pub request: RequestId,
    pub before: ShardMetrics,
    pub after: ShardMetrics,
}

fields!(MetricsCall { request, before, after });

impl Monitoring {
    /// The result of `request`, if it is a recent call.
    pub fn previous_outcome(&self, request: RequestId) -> Option<MetricsCall> {
        self.recent.iter().find(|recent| recent.request == request).copied()
    }

    /// A copy with `change` applied and recorded.
    pub fn with(&self, change: MetricsCall) -> Self {
        let mut recent = self.recent.clone();
        push_bounded(&mut recent, change, RECENT_SETTING_CALLS_MAX);
        Monitoring { metrics: change.after, recent }
    }
}

/// One bit for each metric, in the order of the API model from the lowest bit on.
impl Field for ShardMetrics {
    fn write(&self, out: &mut Vec<u8>) {
        self.to_bits().write(out);
    }

    fn read(input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        ShardMetrics::from_bits(u8::read(input)?).ok_or(DecodeError::Invalid { what: "metrics of shards" })
    }
}
