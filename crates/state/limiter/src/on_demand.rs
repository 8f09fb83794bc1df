//! The scaling rules and thresholds for on-demand streams.
//!
//! [`plan`] is a pure function from the open shards and their load to splits and merges. `load_meter.rs` measures the
//! load, and the catalog's controllers execute the plan. The reasons are in
//! docs/internals/design/resharding.md#on-demand-streams.

use crate::load_meter::QUIET_BELOW_PER_MILLE;
use crate::shard_load::ShardLoad;
use anabranch_types::{HashKey, HashKeyRange, ShardId, ShardLimits};
use std::cmp::Reverse;
use std::time::Duration;

/// A shard is split after seconds at this demand, in thousandths of its capacity, because writers are being throttled.
const FULL_PER_MILLE: u64 = 1_000;
/// A shard is split early after a longer time at this demand. Source: AWS on-demand streams keep twice their peak
/// capacity and split shards above about 500 KB a second.
const HALF_FULL_PER_MILLE: u64 = 500;
/// The minimum measurement before splitting a full shard. Each doubling takes at least this long.
const FULL_FOR: Duration = Duration::from_secs(5);
/// The minimum measurement before splitting a half-full shard.
const HALF_FULL_FOR: Duration = Duration::from_secs(60);
/// A split is useless if it moves less than this share of the load, in thousandths.
const CUT_MIN_PER_MILLE: u32 = 50;
/// A key is hot if it alone uses this share of a shard's capacity, in thousandths. It is below 1,000 because the
/// shard's other keys use the rest without justifying a split.
const HOT_KEY_PER_MILLE: u64 = 900;
/// A smaller share of the sample, in thousandths, can be a single record, which says nothing about its key's load.
const KEY_SHARE_MIN_PER_MILLE: u32 = 20;
/// Two neighbours are merged after both were open and quiet for this long. Streams are often busy by day and idle at
/// night, and AWS keeps capacity for the peak of 30 days.
pub(crate) const QUIET_FOR: Duration = Duration::from_secs(24 * 3600);
/// The maximum number of splits or merges per plan, which keeps the pause for sealing short.
const STEPS_MAX: usize = 64;

/// An open shard with its load.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OpenShard {
    pub id: ShardId,
    pub range: HashKeyRange,
    pub open_for: Duration,
    pub limits: ShardLimits,
    /// Its demand. `None` if its leader did not report.
    pub load: Option<ShardLoad>,
}

/// The bounds on a stream's number of open shards.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShardBounds {
    /// The minimum. Below it, even idle shards are split.
    pub least: u32,
    pub most: u32,
}

/// A split or a merge. A shard appears in at most one change of a plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ShardChange {
    Split {
        shard: ShardId,
        /// The first hash key of the upper part.
        at: HashKey,
    },
    /// Merges two adjacent shards.
    Merge {
        lower: ShardId,
        /// Its neighbour above.
        upper: ShardId,
    },
}

/// A key whose demand alone saturates a shard. No split can help it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HotKey {
    pub shard: ShardId,
    pub key: HashKey,
    /// Its demand, in thousandths of a shard's capacity.
    pub per_mille: u64,
}

/// The result of evaluating the rules for a stream.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Plan {
    /// Either splits or merges. Splits take priority.
    pub steps: Vec<ShardChange>,
    /// The hot keys, at most one per shard.
    pub hot_keys: Vec<HotKey>,
}

/// Plans the next changes for a stream. `open` must be sorted by hash key range.
///
/// Planning is stateless. The thresholds prevent oscillation: two shards are merged only after a day with at most half
/// the load that triggers a split.
pub fn plan(open: &[OpenShard], bounds: ShardBounds) -> Plan {
    let hot_keys = open.iter().filter_map(OpenShard::hot_key).collect();
    let count = u32::try_from(open.len()).unwrap_or(u32::MAX);
    let limit = usize::try_from(bounds.most.saturating_sub(count)).unwrap_or(usize::MAX).min(STEPS_MAX);
    let mut steps = splits(open, limit);
    let missing = usize::try_from(bounds.least.saturating_sub(count)).unwrap_or(usize::MAX).min(limit);
    if steps.len() < missing {
        let others = widest(open, &steps);
        let wanted = missing - steps.len();
        steps.extend(others.into_iter().take(wanted));
    }
    if steps.is_empty() {
        steps = merges(open, count.saturating_sub(bounds.least));
    }
    Plan { steps, hot_keys }
}

impl OpenShard {
    /// Whether the shard is overloaded. It is split if that would help.
    pub fn is_hot(&self) -> bool {
        let Some(load) = &self.load else { return false };
        let is_full = load.short.per_mille(&self.limits) >= FULL_PER_MILLE && load.measured_for >= FULL_FOR;
        is_full || (load.long.per_mille(&self.limits) >= HALF_FULL_PER_MILLE && load.measured_for >= HALF_FULL_FOR)
    }

    /// Whether the shard rejects records, and has been measured for long enough to show a hot key.
    pub fn is_throttled(&self) -> bool {
        self.load.is_some_and(|load| load.refused_per_second > 0 && load.measured_for >= FULL_FOR)
    }

    /// The key that alone saturates the shard, if any.
    pub fn hot_key(&self) -> Option<HotKey> {
        let load = self.load.filter(|load| load.measured_for >= FULL_FOR)?;
        let heaviest = load.heaviest.filter(|heaviest| heaviest.per_mille >= KEY_SHARE_MIN_PER_MILLE)?;
        let per_mille = load.short.per_mille(&self.limits).saturating_mul(heaviest.per_mille.into()) / 1_000;
        (per_mille >= HOT_KEY_PER_MILLE).then_some(HotKey { shard: self.id, key: heaviest.key, per_mille })
    }
}

/// Splits hot shards at the median of their load, hottest first, if that moves enough load.
fn splits(open: &[OpenShard], limit: usize) -> Vec<ShardChange> {
    let worth = |shard: &&OpenShard| {
        let cut = shard.load.and_then(|load| load.cut);
        shard.is_hot() && cut.is_some_and(|cut| cut.smaller_per_mille() >= CUT_MIN_PER_MILLE)
    };
    let mut hot: Vec<&OpenShard> = open.iter().filter(worth).collect();
    hot.sort_by_key(|shard| Reverse(shard.load.map_or(0, |load| load.short.per_mille(&shard.limits))));
    hot.into_iter().filter_map(split).take(limit).collect()
}

/// Splits the shards that are not in `taken`, widest first.
fn widest(open: &[OpenShard], taken: &[ShardChange]) -> Vec<ShardChange> {
    let is_taken = |shard: &OpenShard| {
        taken.iter().any(|step| matches!(step, ShardChange::Split { shard: split, .. } if *split == shard.id))
    };
    let mut others: Vec<&OpenShard> = open.iter().filter(|shard| !is_taken(shard)).collect();
    others.sort_by_key(|shard| Reverse(shard.range.end().0 - shard.range.start().0));
    others.into_iter().filter_map(split).collect()
}

/// Splits at the median of the load if that is known and significant, otherwise in the middle of the range. `None` for
/// a range of three keys or fewer, which the catalog does not split. Source: AWS, SplitShard.
fn split(shard: &OpenShard) -> Option<ShardChange> {
    let start = shard.range.start().0;
    let end = shard.range.end().0;
    if end - start < 3 {
        return None;
    }
    let middle = start + (end - start).div_ceil(2);
    // A few stray records do not predict future keys.
    let is_significant = |load: &ShardLoad| {
        load.short.per_mille(&shard.limits).max(load.long.per_mille(&shard.limits)) >= QUIET_BELOW_PER_MILLE
    };
    let at = shard.load.filter(is_significant).and_then(|load| load.cut).map_or(middle, |cut| cut.at.0);
    Some(ShardChange::Split { shard: shard.id, at: HashKey(at.clamp(start + 2, end - 1)) })
}

/// Merges up to `surplus` pairs of neighbours that have been quiet for long enough.
fn merges(open: &[OpenShard], surplus: u32) -> Vec<ShardChange> {
    let is_quiet =
        |shard: &OpenShard| shard.open_for >= QUIET_FOR && shard.load.is_some_and(|load| load.quiet_for >= QUIET_FOR);
    let limit = usize::try_from(surplus).unwrap_or(usize::MAX).min(STEPS_MAX);
    let mut merges = Vec::new();
    let mut rest = open;
    while let [lower, others @ ..] = rest
        && merges.len() < limit
    {
        rest = others;
        if let [upper, after @ ..] = others
            && is_quiet(lower)
            && is_quiet(upper)
        {
            merges.push(ShardChange::Merge { lower: lower.id, upper: upper.id });
            rest = after;
        }
    }
    merges
}

#[cfg(test)]
mod tests;
