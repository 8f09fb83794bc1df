//! What the catalog records of the metrics that are measured of a stream's shards.
//!
//! The metrics themselves are not here: gateways count, and go by this.

use crate::codec::{DecodeError, Field, Reader, fields};
use crate::limits::RECENT_SETTING_CALLS_MAX;
use crate::recent::push_bounded;
use anabranch_types::{RequestId, ShardMetrics};

/// Of a stream whose metrics were changed at least once.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Monitoring {
    /// What is measured of each shard.
    pub metrics: ShardMetrics,
    /// The last calls that changed it, oldest first; at most [`RECENT_SETTING_CALLS_MAX`]. Repeated, they
    /// get the same answer (I12).
    pub recent: Vec<MetricsCall>,
}

fields!(Monitoring { metrics, recent });

/// What a call has changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct MetricsCall {
    pub request: RequestId,
    pub before: ShardMetrics,
    pub after: ShardMetrics,
}

fields!(MetricsCall { request, before, after });

impl Monitoring {
    /// What the call was answered; none for one that is not known (any more).
    pub fn previous_outcome(&self, request: RequestId) -> Option<MetricsCall> {
        self.recent.iter().find(|recent| recent.request == request).copied()
    }

    /// With other metrics, and the call that asked for them remembered in place of the oldest when there
    /// are many.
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
