//! Tick: moves the trim clock and drops the buckets in which everything has expired.
//!
//! ```text
//! kind u8 = 5 | version u8 = 1 or 2 | now ms u48
//! ```
//!
//! These versions trust their time, so a leader logs only what a majority of nodes has seen pass (D5). They no longer
//! move the clock after the first [`RunningTick`](crate::RunningTick), which uses this code to drop buckets.

use crate::codec::{Malformed, Reader, Writer};
use crate::command;
use crate::command::outcome::{Outcome, Rejection};
use crate::effects::Effects;
use crate::group_state::GroupState;
use crate::group_state::buckets::RetentionRules;
use crate::group_state::receipts::ReceiptLimits;
use anabranch_types::{Counter, IDEMPOTENCE_WINDOW_MAX, Timestamp};
use bytes::Bytes;
use std::time::Duration;

/// Advances the group's trim clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Tick {
    /// The time that a majority of clocks has reached.
    pub now: Timestamp,
}

impl Tick {
    pub fn encode(&self) -> Bytes {
        self.encode_as(command::VERSION)
    }

    /// A tick after which a record with a future date keeps only its own shard's part of a bucket. Every node of the
    /// cluster must know it.
    pub fn encode_despite_future(&self) -> Bytes {
        self.encode_as(command::FUTURE_RECORDS_VERSION)
    }

    fn encode_as(&self, version: u8) -> Bytes {
        let mut out = vec![command::TICK, version];
        out.timestamp(self.now);
        out.into()
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(Tick { now: reader.timestamp("now")? })
    }

    pub(crate) fn apply_despite_future(self, state: &mut GroupState, log_index: u64, effects: &mut Effects) -> Outcome {
        let mut outcome = self.apply(state, log_index, effects);
        if let Outcome::Ticked { dropped_buckets, .. } = &mut outcome {
            *dropped_buckets += state.remove_expired_despite_future(effects) as u32;
        }
        outcome
    }

    pub(crate) fn apply(self, state: &mut GroupState, log_index: u64, effects: &mut Effects) -> Outcome {
        let Some(policy) = state.policy else {
            return Outcome::Rejected(Rejection::NotInitialized);
        };
        if state.ticks() == 0 {
            state.trim_clock = state.trim_clock.max(self.now);
        }

        let proven = self.now.min(state.time_for(IDEMPOTENCE_WINDOW_MAX, Duration::ZERO, None));
        state.receipts.evict(proven, ReceiptLimits::NONE, effects);

        let end = Counter::new(state.generation, log_index, 0);
        let rules = RetentionRules { policy: &policy, streams: &state.streams };
        // Skip a bucket opened in the future by a leader whose clock is ahead, or every tick would close one. If that
        // clock is set back, the next put closes the bucket.
        state.buckets.close_if(end, effects, |open| open.bucket.opened <= self.now && open.is_aged(self.now, rules));

        let horizons = state.streams().map(|stream| stream.visible_from(state.trim_clock));
        let horizon = horizons.fold(state.trim_clock.minus(rules.kept_for()), Timestamp::min);
        let dropped = state.buckets.drop_unindexed_before(horizon, effects);
        if !dropped.is_empty() {
            state.forget_expiries();
        }
        if let Some(bucket) = dropped.last().filter(|_| !state.has_extents()) {
            // Match what a restart would load, because the state hash covers it.
            for shard in state.shards.values_mut() {
                shard.newest = shard.newest.filter(|newest| newest.last >= bucket.end);
            }
        }

        let dropped = dropped.len() + state.remove_expired(effects);
        let dropped_buckets = u32::try_from(dropped).expect("buckets are numbered in 32 bits");
        Outcome::Ticked { trim_clock: state.trim_clock, dropped_buckets }
    }
}
