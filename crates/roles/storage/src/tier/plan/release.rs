//! Tracks how far the tier was found intact, and releases no record beyond that.

use crate::tier::{Lookup, RETRY_AFTER};
use anabranch_cluster::{NodeError, ShardKey};
use anabranch_shard::{Checked, GroupState, TierStep, counter_after};
use anabranch_types::{Counter, Monotonic, ShardId, StreamUid, Timestamp};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

/// A stream's check starts over if it has made no progress for this long, because the store may have changed meanwhile.
pub(super) const STALE_AFTER: Duration = Duration::from_secs(15);

/// The check of the records that a stream releases next.
#[derive(Default)]
struct StreamCheck {
    /// The tier had each shard's records below this counter.
    intact_below: BTreeMap<ShardId, Counter>,
    advanced_at: Monotonic,
    /// The other shards wait for this one, because they release together.
    failure: Option<(ShardId, String)>,
    retry_at: Monotonic,
}

/// The checks of one leader.
#[derive(Default)]
pub struct Checks(BTreeMap<StreamUid, StreamCheck>);

impl Checks {
    /// The shards to check now, each from its first unchecked record to its counter in `ends`. `unreadable` gives the
    /// range that a verification has found bad since.
    pub fn due(
        &mut self,
        state: &GroupState,
        ends: Checked,
        clock: Monotonic,
        unreadable: impl Fn(ShardKey) -> Option<Range<Counter>>,
    ) -> Vec<(Lookup, Counter)> {
        self.forget_outdated(&ends, clock);

        let of_shard = |((stream, id), end): ((StreamUid, ShardId), Counter)| {
            let shard = state.shard(stream, id)?;
            let of = self.0.entry(stream).or_default();
            let local_from = counter_after(shard.released());
            if let Some(bad) = unreadable(ShardKey { stream, shard: id })
                && bad.end > local_from.max(shard.kept_from())
            {
                of.intact_below.entry(id).and_modify(|below| *below = bad.start.min(*below));
            }

            let from = of.intact_below.get(&id).map_or(local_from, |below| local_from.max(*below));
            let has_turn = of.failure.as_ref().is_none_or(|(failed, _)| *failed == id && of.retry_at <= clock);
            if from >= end || !has_turn {
                return None;
            }
            Some((Lookup::of(state, shard, state.target(shard, from, Timestamp::EPOCH))?, end))
        };
        ends.into_iter().filter_map(of_shard).collect()
    }

    fn forget_outdated(&mut self, ends: &Checked, clock: Monotonic) {
        self.0.retain(|stream, of| {
            let is_fresh = clock < of.advanced_at + STALE_AFTER;
            of.intact_below.retain(|shard, _| is_fresh && ends.contains_key(&(*stream, *shard)));
            of.failure.take_if(|(shard, _)| {
                ends.get(&(*stream, *shard)).is_none_or(|end| of.intact_below.get(shard) >= Some(end))
            });
            !of.intact_below.is_empty() || of.failure.is_some()
        });
    }

    pub fn record(&mut self, lookup: &Lookup, intact_below: Result<Counter, NodeError>, clock: Monotonic) {
        let ShardKey { stream, shard } = lookup.key;
        let of = self.0.entry(stream).or_default();
        match intact_below {
            Ok(below) => {
                of.intact_below.insert(shard, below);
                of.failure.take_if(|(failed, _)| *failed == shard);
                of.advanced_at = clock;
            }
            Err(error) => {
                of.failure = Some((shard, format!("the records of {} stay on disk: {error}", lookup.stream)));
                of.retry_at = clock + RETRY_AFTER;
            }
        }
    }

    pub fn failure(&self) -> Option<String> {
        self.0.values().find_map(|of| Some(of.failure.as_ref()?.1.clone()))
    }

    pub fn step(&self, state: &GroupState, now: Timestamp) -> Option<TierStep> {
        let mut checked = Checked::new();
        for (stream, of) in &self.0 {
            checked.extend(of.intact_below.iter().map(|(shard, below)| ((*stream, *shard), *below)));
        }

        let is_due = !state.release_plan(now, Some(&checked)).is_empty();
        is_due.then_some(TierStep::ReleaseChecked { now, checked })
    }
}
