//! Calls of which a stream takes so many a day, oldest first, by the clocks of the nodes that proposed them.
//!
//! Such a clock may be wrong: a call that it has dated a month ahead does not use up every day until then.

use crate::feature_level::CALLS_LEVEL;
use crate::limits::CALLS_WINDOW;
use anabranch_types::Timestamp;

/// When the stream takes another one after `calls`, of `per_day` a day, 0 for as many as come; none when it does at
/// `now`. `level` is the cluster's.
pub(crate) fn blocked_until(calls: &[Timestamp], per_day: usize, now: Timestamp, level: u16) -> Option<Timestamp> {
    let may_be_right = |call: &&Timestamp| level < CALLS_LEVEL || **call <= now.plus(CALLS_WINDOW);
    let first_that_counts = calls.iter().rev().filter(may_be_right).nth(per_day.checked_sub(1)?)?;
    Some(first_that_counts.plus(CALLS_WINDOW)).filter(|until| now < *until)
}

/// Adds a call to `calls`, in place of the oldest where there are `kept`. None came later than it.
pub(crate) fn remember(calls: &mut Vec<Timestamp>, kept: usize, now: Timestamp, level: u16) {
    let surplus = (calls.len() + 1).saturating_sub(kept);
    calls.drain(..surplus);
    if level >= CALLS_LEVEL {
        calls.iter_mut().for_each(|call| *call = now.min(*call));
    }
    let latest = calls.last().copied().unwrap_or(now);
    calls.push(now.max(latest));
}
