//! The limits of UpdateShardCount.

use crate::codec::fields;
use crate::limits::{SCALING_TARGET_MAX, SCALING_TIMES_MAX, STREAM_SHARDS_MAX};
use anabranch_types::limits::SCALINGS_PER_DAY;

/// The limits for one call. The proposer includes them in the command, so that all replicas decide alike.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ScalingRules {
    /// Calls per stream and day, at most [`SCALINGS_PER_DAY`]. 0 means unlimited.
    pub calls_per_day: u32,
    /// The largest factor by which a call may scale up. 0 means unlimited.
    pub growth_max: u32,
    /// The largest factor by which a call may scale down. 0 means unlimited.
    pub shrinking_max: u32,
    /// The highest target. It is capped at [`STREAM_SHARDS_MAX`].
    pub target_max: u32,
}

fields!(ScalingRules { calls_per_day, growth_max, shrinking_max, target_max });

impl ScalingRules {
    /// Source: AWS API reference, UpdateShardCount.
    pub const AWS: ScalingRules = ScalingRules {
        calls_per_day: SCALINGS_PER_DAY,
        growth_max: SCALING_TIMES_MAX,
        shrinking_max: SCALING_TIMES_MAX,
        target_max: SCALING_TARGET_MAX,
    };
    /// No limits except the maximum size of a stream.
    pub const NONE: ScalingRules =
        ScalingRules { calls_per_day: 0, growth_max: 0, shrinking_max: 0, target_max: STREAM_SHARDS_MAX };

    pub(crate) fn highest_target(&self) -> u32 {
        self.target_max.min(STREAM_SHARDS_MAX)
    }

    /// Whether `target` is within the growth limit.
    pub(crate) fn may_grow(&self, current: u32, target: u32) -> bool {
        self.growth_max == 0 || target <= current.saturating_mul(self.growth_max)
    }

    /// Whether `target` is within the shrinking limit.
    pub(crate) fn may_shrink(&self, current: u32, target: u32) -> bool {
        self.shrinking_max == 0 || current <= target.saturating_mul(self.shrinking_max)
    }
}
