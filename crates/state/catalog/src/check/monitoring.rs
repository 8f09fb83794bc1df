//! Invariants of enhanced monitoring.

use super::{Violation, ensure};
use crate::limits::RECENT_SETTING_CALLS_MAX;
use crate::stream::StreamMap;

pub(super) fn check(stream: &StreamMap) -> Result<(), Violation> {
    let Some(monitoring) = stream.monitoring() else { return Ok(()) };
    let latest = monitoring.recent.last().map(|latest| latest.after);
    let holds = latest == Some(monitoring.metrics) && monitoring.recent.len() <= RECENT_SETTING_CALLS_MAX;
    ensure(holds, "recent monitoring calls are bounded and end with the current metrics", || {
        format!("stream {}: {monitoring:?}", stream.stream.uid)
    })
}
