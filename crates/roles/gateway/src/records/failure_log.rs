//! Logs failed puts in summary. An unavailable group fails many puts per second, so each line covers an interval.

use anabranch_types::{GroupId, Monotonic};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::time::Duration;

/// The minimum time between two lines about one group.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Records that were not acknowledged, by group.
#[derive(Debug, Default)]
pub(crate) struct FailureLog {
    groups: Mutex<HashMap<GroupId, Unlogged>>,
}

#[derive(Debug, Default)]
struct Unlogged {
    /// Failed records since the last line.
    records: usize,
    /// The time of the last line.
    logged_at: Option<Monotonic>,
}

impl FailureLog {
    /// Counts `records` that `group` did not acknowledge, and logs the total if a line is due.
    pub fn record(&self, group: GroupId, records: usize, error: &str, now: Monotonic) {
        if let Some((records, within)) = self.count(group, records, now) {
            let within_s = within.as_secs();
            tracing::warn!(%group, records, within_s, last_error = %error, "records not acknowledged");
        }
    }

    /// If a line is due, returns the number of records and the time since the last line, which may be weeks.
    fn count(&self, group: GroupId, records: usize, now: Monotonic) -> Option<(usize, Duration)> {
        let mut groups = self.groups.lock();
        let unlogged = groups.entry(group).or_default();
        unlogged.records += records;
        let within = unlogged.logged_at.map(|logged_at| now.saturating_sub(logged_at));
        if within.is_some_and(|within| within < LOG_INTERVAL) {
            return None;
        }
        unlogged.logged_at = Some(now);
        Some((std::mem::take(&mut unlogged.records), within.unwrap_or_default()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_are_logged_once_per_ten_seconds_with_their_total_and_interval() {
        let (failures, one, other) = (FailureLog::default(), GroupId(1), GroupId(2));
        let count = |group, records, seconds| {
            let logged_at = failures.count(group, records, Monotonic::from_secs(seconds));
            logged_at.map(|(records, within)| (records, within.as_secs()))
        };
        assert_eq!(count(one, 5, 3), Some((5, 0)), "at once");
        assert_eq!([count(one, 2, 3), count(one, 500, 12)], [None, None]);
        assert_eq!(count(other, 1, 12), Some((1, 0)), "each group for itself");
        assert_eq!(count(one, 1, 13), Some((503, 10)));
        assert_eq!(count(one, 4, 13), None);
        assert_eq!(count(one, 4, 60), Some((8, 47)));
    }
}
