//! Invariants of the retention period and the maximum record size.

use super::{Violation, ensure};
use crate::limits::RECENT_SETTING_CALLS_MAX;
use crate::stream::StreamMap;
use anabranch_types::MapVersion;
use anabranch_types::limits::{RECORD_BYTES_DEFAULT, RECORD_BYTES_MAX, RETENTION_MAX, RETENTION_MIN};

pub(super) fn check(stream: &StreamMap) -> Result<(), Violation> {
    let header = &stream.stream;
    let uid = stream.stream.uid;
    let changes = &header.retention_changes;
    let is_bounded = changes.last <= header.version && changes.calls.len() <= RECENT_SETTING_CALLS_MAX;
    let begun = changes.last > MapVersion(0) || changes.pending.is_none();
    ensure(is_bounded && begun, "a retention change's id is at most the stream's version", || {
        format!("stream {uid} at {}: {changes:?}", header.version)
    })?;

    let has_few_calls = header.setting_calls.len() <= RECENT_SETTING_CALLS_MAX;
    let size = RECORD_BYTES_DEFAULT..=RECORD_BYTES_MAX;
    ensure(has_few_calls && size.contains(&header.max_record_bytes), "the maximum record size is in range", || {
        format!("stream {uid}: {} bytes by {} calls", header.max_record_bytes, header.setting_calls.len())
    })?;

    let allowed = RETENTION_MIN..=RETENTION_MAX;
    let shown = changes.pending.is_none_or(|pending| allowed.contains(&pending) && header.retention <= pending);
    ensure(shown, "the reported retention is at most the pending one", || {
        format!("stream {uid} shows {:?}: {changes:?}", header.retention)
    })
}
