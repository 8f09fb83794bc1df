//! Invariants of resource policies.

use super::{Violation, ensure};
use crate::limits::{POLICY_BYTES_MAX, RECENT_POLICY_CALLS_MAX};
use crate::stream::StreamMap;

pub(super) fn check(stream: &StreamMap) -> Result<(), Violation> {
    for (consumer, row) in stream.policy_rows() {
        let uid = stream.stream.uid;
        let is_attached = consumer.is_none_or(|id| stream.consumer_rows().ids().any(|own| own == id));
        ensure(is_attached, "a policy belongs to the stream or one of its consumers", || {
            format!("stream {uid}: {consumer:?}")
        })?;

        let bytes = row.policy.as_ref().map_or(0, |policy| policy.text.len());
        let calls = row.recent.len();
        let bounded = bytes <= POLICY_BYTES_MAX && calls <= RECENT_POLICY_CALLS_MAX;
        ensure(bounded, "policies and their recent calls are bounded", || {
            format!("stream {uid}: {bytes} bytes, {calls} calls")
        })?;

        let id = row.policy.as_ref().map(|policy| policy.id);
        ensure(
            id.is_none_or(|id| id <= stream.stream.version),
            "a policy's id is at most the stream's version",
            || format!("stream {uid} at {}: {id:?}", stream.stream.version),
        )?;
    }
    Ok(())
}
