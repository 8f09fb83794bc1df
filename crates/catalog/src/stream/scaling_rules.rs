//! How far a call of UpdateShardCount may go, and how often a day one is taken.

use crate::codec::fields;
use crate::limits::{SCALING_TARGET_MAX, SCALING_TIMES_MAX, STREAM_SHARDS_MAX};
use anabranch_types::limits::SCALINGS_PER_DAY;

/// The rules that a call is judged by. Whoever proposes it says them, so that all replicas judge alike.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ScalingRules {
    /// Calls that a stream takes within a day, up to [`SCALINGS_PER_DAY`]; 0 for as many as come.
    pub calls_per_day: u32,
    /// The target is at most so many times the open shards; 0 for any target.
    pub growth_max: u32,
    /// The open shards are at most so many times the target; 0 for any target.
    pub shrinking_max: u32,
    /// The target is at most this, and [`STREAM_SHARDS_MAX`], whatever it says.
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
    /// As far as streams can go, as often as anybody wants.
    pub const NONE: ScalingRules =
        ScalingRules { calls_per_day: 0, growth_max: 0, shrinking_max: 0, target_max: STREAM_SHARDS_MAX };

    /// Open shards that can be asked for.
    pub(crate) fn highest_target(&self) -> u32 {
        self.target_max.min(STREAM_SHARDS_MAX)
    }

    /// Whether `target` is not too many for a stream of `current` open shards.
    pub(crate) fn may_grow(&self, current: u32, target: u32) -> bool {
        self.growth_max == 0 || target <= current.saturating_mul(self.growth_max)
    }

    /// Whether `target` is not too few for a stream of `current` open shards.
    pub(crate) fn may_shrink(&self, current: u32, target: u32) -> bool {
        self.shrinking_max == 0 || current <= target.saturating_mul(self.shrinking_max)
    }
}
