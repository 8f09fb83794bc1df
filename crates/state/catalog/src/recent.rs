//! Bounded lists of recent requests, with which commands recognize a retry (I12).

use crate::limits::RECENT_SETTING_CALLS_MAX;
use anabranch_types::RequestId;

/// Appends `item`, and drops the oldest items so that at most `capacity` remain.
pub(crate) fn push_bounded<T>(items: &mut Vec<T>, item: T, capacity: usize) {
    items.push(item);
    items.drain(..items.len().saturating_sub(capacity));
}

/// Returns `calls` with `call` appended, bounded by [`RECENT_SETTING_CALLS_MAX`].
pub(crate) fn with_recent_call(calls: &[RequestId], call: RequestId) -> Vec<RequestId> {
    let mut calls = calls.to_vec();
    push_bounded(&mut calls, call, RECENT_SETTING_CALLS_MAX);
    calls
}
