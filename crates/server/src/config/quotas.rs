//! The `[quotas]` table: account quotas and limits on stream updates.

use anabranch_catalog::ScalingRules;
use anabranch_types::limits;

/// The upper bound of an account quota. Source: AWS API reference, the bounds of DescribeLimits.
const COUNT_MAX: u32 = 1_000_000;
/// The upper bound of `consumers_per_stream`.
const CONSUMERS_MAX: u32 = 1_000;

/// The account's quotas. They should be the same on all nodes.
#[derive(Debug, Clone, PartialEq, Eq, serde::Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct QuotaConfig {
    /// Open shards across all streams, 1 to 1,000,000.
    pub shards: u32,
    /// Registered consumers of each stream, 1 to 1,000.
    pub consumers_per_stream: u32,
    /// On-demand streams, 1 to 1,000,000.
    pub on_demand_streams: u32,
    /// The cap on the stored bytes of each stream that has none of its own. 0 means unlimited.
    pub stream_stored_bytes: u64,
    /// Mode changes per stream per day, 1 or 2. 0 means unlimited.
    pub stream_mode_changes_per_day: u32,
    /// UpdateShardCount calls per stream per day, 1 to 10. 0 means unlimited.
    pub shard_count_updates_per_day: u32,
    /// The largest factor by which UpdateShardCount may increase the open shards. 0 means unlimited.
    pub shard_count_update_growth: u32,
    /// The largest factor by which UpdateShardCount may reduce the open shards. 0 means unlimited.
    pub shard_count_update_shrinking: u32,
    /// The largest target of UpdateShardCount, 1 to 20,000.
    pub shard_count_update_target: u32,
}

impl Default for QuotaConfig {
    fn default() -> Self {
        QuotaConfig {
            shards: limits::SHARDS_PER_ACCOUNT_MAX,
            consumers_per_stream: limits::CONSUMERS_PER_STREAM_MAX,
            on_demand_streams: limits::ON_DEMAND_STREAMS_PER_ACCOUNT_MAX,
            stream_mode_changes_per_day: limits::MODE_CHANGES_PER_DAY,
            ..QuotaConfig::with_scaling(ScalingRules::AWS)
        }
    }
}

impl QuotaConfig {
    /// Returns the highest possible quotas.
    pub fn lifted() -> Self {
        QuotaConfig::with_scaling(ScalingRules::NONE)
    }

    /// Returns the given UpdateShardCount rules, with all other quotas at their maximum.
    fn with_scaling(rules: ScalingRules) -> Self {
        QuotaConfig {
            shards: COUNT_MAX,
            consumers_per_stream: CONSUMERS_MAX,
            on_demand_streams: COUNT_MAX,
            stream_stored_bytes: 0,
            stream_mode_changes_per_day: 0,
            shard_count_updates_per_day: rules.calls_per_day,
            shard_count_update_growth: rules.growth_max,
            shard_count_update_shrinking: rules.shrinking_max,
            shard_count_update_target: rules.target_max,
        }
    }

    /// Returns the rules for UpdateShardCount.
    pub fn scaling(&self) -> ScalingRules {
        ScalingRules {
            calls_per_day: self.shard_count_updates_per_day,
            growth_max: self.shard_count_update_growth,
            shrinking_max: self.shard_count_update_shrinking,
            target_max: self.shard_count_update_target,
        }
    }

    /// Returns, for each bounded key: its path, whether its value is in range, and the rule.
    pub(super) fn rules(&self) -> [(&'static str, bool, &'static str); 6] {
        let is_count = |value: u32| (1..=COUNT_MAX).contains(&value);
        let consumers = self.consumers_per_stream;
        let target = self.shard_count_update_target;
        let scalings = self.shard_count_updates_per_day;
        let mode_changes = self.stream_mode_changes_per_day;
        let has_good_target = (1..=ScalingRules::NONE.target_max).contains(&target);
        [
            ("quotas.shards", is_count(self.shards), "must be from 1 to 1000000"),
            ("quotas.consumers_per_stream", (1..=CONSUMERS_MAX).contains(&consumers), "must be from 1 to 1000"),
            ("quotas.on_demand_streams", is_count(self.on_demand_streams), "must be from 1 to 1000000"),
            ("quotas.stream_mode_changes_per_day", mode_changes <= limits::MODE_CHANGES_PER_DAY, "must be from 0 to 2"),
            ("quotas.shard_count_updates_per_day", scalings <= limits::SCALINGS_PER_DAY, "must be from 0 to 10"),
            ("quotas.shard_count_update_target", has_good_target, "must be from 1 to 20000"),
        ]
    }
}
