//! The rules by which an on-demand stream gets more shards and fewer: every number that decides it.
//!
//! Pure: from the open shards and their load to what is to become of them now. Who measures is
//! `load_meter.rs`, who carries it out are the controllers of the catalog. Why so:
//! docs/internals/adr/0014-on-demand.md.

use crate::load_meter::QUIET_BELOW_PER_MILLE;
use crate::shard_load::ShardLoad;
use anabranch_types::{HashKey, HashKeyRange, ShardId};
use std::cmp::Reverse;
use std::time::Duration;

/// A shard is split when it is asked for so much for some seconds, in thousandths of what it takes:
/// its writers are refused.
const FULL_PER_MILLE: u64 = 1_000;
/// A shard is split before it is full when it has had so much to do for longer. Source: AWS on-demand
/// streams have twice the room of their peak, and split shards above some 500 KB a second.
const HALF_FULL_PER_MILLE: u64 = 500;
/// How long a shard is measured before it is split for being full: each doubling takes so long.
const FULL_FOR: Duration = Duration::from_secs(5);
/// How long a shard is measured before it is split for being half full.
const HALF_FULL_FOR: Duration = Duration::from_secs(60);
/// A split that takes less of a shard's load away, in thousandths, is in vain.
const CUT_MIN_PER_MILLE: u32 = 50;
/// A key is hot by itself when it alone takes so much of what a shard takes, in thousandths. Somewhat
/// less than all: a shard's other keys, too few to be worth a split, have the rest.
const HOT_KEY_PER_MILLE: u64 = 900;
/// Two neighbours are merged when both had next to nothing to do for so long, and were open. Source:
/// streams are busy by day and idle by night; AWS keeps room for the peak of thirty days.
pub(crate) const QUIET_FOR: Duration = Duration::from_secs(24 * 3600);
/// Shards that are split at the same time, so that sealing them pauses nobody for long.
const STEPS_MAX: usize = 64;

/// An open shard of an on-demand stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OpenShard {
    /// The shard.
    pub id: ShardId,
    /// Its part of the hash key space.
    pub range: HashKeyRange,
    /// How long it has been open.
    pub open_for: Duration,
    /// What it is asked to take; none when its leader does not tell.
    pub load: Option<ShardLoad>,
}

/// How many open shards the stream has at least and at most.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShardBounds {
    /// At least so many; more are merged, and fewer split, however idle they are.
    pub least: u32,
    /// At most so many.
    pub most: u32,
}

/// What is to become of open shards. No shard is in two of a plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ShardChange {
    /// Cut in two.
    Split {
        /// The shard.
        shard: ShardId,
        /// The first hash key of the upper part.
        at: HashKey,
    },
    /// Made one.
    Merge {
        /// The shard of the lower range.
        lower: ShardId,
        /// Its neighbour above.
        upper: ShardId,
    },
}

/// A key that is written to more than a shard takes: no split helps it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HotKey {
    /// The shard that has it.
    pub shard: ShardId,
    /// The hash key.
    pub key: HashKey,
    /// What it is asked to take, in thousandths of what a shard takes.
    pub per_mille: u64,
}

/// What the rules say of a stream now.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Plan {
    /// All of one kind: splits go before merges.
    pub steps: Vec<ShardChange>,
    /// The hot keys, one of a shard at most.
    pub hot_keys: Vec<HotKey>,
}

/// The next step of a stream, whose `open` shards come in the order of their ranges. Nothing is
/// remembered from one plan to the next; what keeps a stream from going up and down is in the numbers:
/// two shards that are merged have at most half of what makes one be split, and had it for a day.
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
    /// Whether it has more to do than it should: it is split where that helps.
    pub fn is_hot(&self) -> bool {
        let Some(load) = &self.load else { return false };
        let is_full = load.short.per_mille() >= FULL_PER_MILLE && load.measured_for >= FULL_FOR;
        is_full || (load.long.per_mille() >= HALF_FULL_PER_MILLE && load.measured_for >= HALF_FULL_FOR)
    }

    /// The key that alone is written to more than a shard takes.
    pub fn hot_key(&self) -> Option<HotKey> {
        let load = self.load.filter(|load| load.measured_for >= FULL_FOR)?;
        let heaviest = load.heaviest?;
        let per_mille = load.short.per_mille().saturating_mul(heaviest.per_mille.into()) / 1_000;
        (per_mille >= HOT_KEY_PER_MILLE).then_some(HotKey { shard: self.id, key: heaviest.key, per_mille })
    }
}

/// Cuts hot shards at the median of their load, the hottest first, where that takes enough away.
fn splits(open: &[OpenShard], limit: usize) -> Vec<ShardChange> {
    let worth = |shard: &&OpenShard| {
        let cut = shard.load.and_then(|load| load.cut);
        shard.is_hot() && cut.is_some_and(|cut| cut.smaller_per_mille() >= CUT_MIN_PER_MILLE)
    };
    let mut hot: Vec<&OpenShard> = open.iter().filter(worth).collect();
    hot.sort_by_key(|shard| Reverse(shard.load.map_or(0, |load| load.short.per_mille())));
    hot.into_iter().filter_map(split).take(limit).collect()
}

/// The shards that are in no step yet, the widest first.
fn widest(open: &[OpenShard], taken: &[ShardChange]) -> Vec<ShardChange> {
    let is_taken = |shard: &OpenShard| {
        taken.iter().any(|step| matches!(step, ShardChange::Split { shard: split, .. } if *split == shard.id))
    };
    let mut others: Vec<&OpenShard> = open.iter().filter(|shard| !is_taken(shard)).collect();
    others.sort_by_key(|shard| Reverse(shard.range.end().0 - shard.range.start().0));
    others.into_iter().filter_map(split).collect()
}

/// At the median of its load where that is known and more than next to nothing, else in the middle of its range. None
/// for a range of three keys or fewer, which the catalog does not split. Source: AWS, SplitShard.
fn split(shard: &OpenShard) -> Option<ShardChange> {
    let (start, end) = (shard.range.start().0, shard.range.end().0);
    if end - start < 3 {
        return None;
    }
    let middle = start + (end - start).div_ceil(2);
    // A few stray records say nothing of the keys to come.
    let is_significant = |load: &ShardLoad| load.short.per_mille().max(load.long.per_mille()) >= QUIET_BELOW_PER_MILLE;
    let at = shard.load.filter(is_significant).and_then(|load| load.cut).map_or(middle, |cut| cut.at.0);
    Some(ShardChange::Split { shard: shard.id, at: HashKey(at.clamp(start + 2, end - 1)) })
}

/// Makes pairs of neighbours one that were idle for long, `surplus` at the most.
fn merges(open: &[OpenShard], surplus: u32) -> Vec<ShardChange> {
    let is_quiet =
        |shard: &OpenShard| shard.open_for >= QUIET_FOR && shard.load.is_some_and(|load| load.quiet_for >= QUIET_FOR);
    let limit = usize::try_from(surplus).unwrap_or(usize::MAX).min(STEPS_MAX);
    let (mut merges, mut rest) = (Vec::new(), open);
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
