//! Per-stream daily quotas, kept as call times from the proposers' clocks, oldest first.
//!
//! A proposer's clock may be wrong. A call dated a month ahead must not use up the quota until then.

use crate::feature_level::CALLS_LEVEL;
use crate::limits::CALLS_WINDOW;
use anabranch_types::Timestamp;

/// When the next call is allowed after `calls`, or `None` if it is allowed at `now`. A `per_day` of 0 means unlimited.
/// `level` is the cluster's feature level.
pub(crate) fn blocked_until(calls: &[Timestamp], per_day: usize, now: Timestamp, level: u16) -> Option<Timestamp> {
    let may_be_right = |call: &&Timestamp| level < CALLS_LEVEL || **call <= now.plus(CALLS_WINDOW);
    let first_that_counts = calls.iter().rev().filter(may_be_right).nth(per_day.checked_sub(1)?)?;
    Some(first_that_counts.plus(CALLS_WINDOW)).filter(|until| now < *until)
}

/// Records a call at `now` and keeps the latest `kept`, in sorted order.
pub(crate) fn record(calls: &mut Vec<Timestamp>, kept: usize, now: Timestamp, level: u16) {
    let surplus = (calls.len() + 1).saturating_sub(kept);
    calls.drain(..surplus);
    if level >= CALLS_LEVEL {
        calls.iter_mut().for_each(|call| *call = now.min(*call));
    }
    let latest = calls.last().copied().unwrap_or(now);
    calls.push(now.max(latest));
}
