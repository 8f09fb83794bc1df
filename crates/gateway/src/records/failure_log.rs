//! Tells of puts that groups did not take. A group that takes none fails those of every client, many times a second:
//! one line in some seconds tells of all of them.

use anabranch_cluster::NodeError;
use anabranch_types::GroupId;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::time::Duration;

/// There is at most one line about a group in this time.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Records that were not acknowledged, by group.
#[derive(Debug, Default)]
pub(crate) struct FailureLog {
    groups: Mutex<HashMap<GroupId, Unlogged>>,
}

#[derive(Debug, Default)]
struct Unlogged {
    /// Since the last line.
    records: usize,
    /// When that was, in time since node start; none before the first.
    logged_at: Option<Duration>,
}

impl FailureLog {
    /// Counts `records` of a put that `group` did not acknowledge, and logs how many they are by now unless that was
    /// done lately. `now` is time since node start.
    pub fn record(&self, group: GroupId, records: usize, error: &NodeError, now: Duration) {
        if let Some((records, within)) = self.count(group, records, now) {
            let within_s = within.as_secs();
            tracing::warn!(%group, records, within_s, last_error = %error, "records not acknowledged");
        }
    }

    /// How many there are to tell of, and how long ago the last line was, which may be weeks. None where it is too
    /// early.
    fn count(&self, group: GroupId, records: usize, now: Duration) -> Option<(usize, Duration)> {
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
    fn a_group_that_takes_no_puts_is_told_of_once_in_ten_seconds_with_all_that_it_refused_and_since_when() {
        let (failures, one, other) = (FailureLog::default(), GroupId(1), GroupId(2));
        let count = |group, records, seconds| {
            let logged_at = failures.count(group, records, Duration::from_secs(seconds));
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
