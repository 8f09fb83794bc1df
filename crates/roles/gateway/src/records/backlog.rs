//! Bounds the bytes in flight to a stalled group (D16), so that a group without a quorum cannot use up the memory that
//! puts to other groups need.

use anabranch_cluster::NodeError;
use anabranch_types::GroupId;
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

/// A group is stalled once a put has waited this long, which is longer than a leader election takes.
const STALLED_AFTER: Duration = Duration::from_secs(1);

/// The puts in flight, by group.
#[derive(Debug)]
pub(crate) struct Backlogs {
    bytes_max: usize,
    groups: Mutex<HashMap<GroupId, Backlog>>,
}

#[derive(Debug, Default)]
struct Backlog {
    bytes: usize,
    /// The monotonic start time of each put.
    begun: BTreeMap<u64, Duration>,
    next: u64,
}

/// Counts a put as in flight until it is dropped.
pub(crate) struct BacklogPermit<'a> {
    backlogs: &'a Backlogs,
    group: GroupId,
    id: u64,
    bytes: usize,
}

impl Backlogs {
    /// Allows each stalled group `bytes_max` in flight.
    pub fn new(bytes_max: usize) -> Self {
        Backlogs { bytes_max, groups: Mutex::default() }
    }

    /// Registers a put of `bytes` that starts at `now`.
    ///
    /// # Errors
    /// `Unavailable` if the group is stalled and the put would exceed its limit.
    pub fn enter(&self, group: GroupId, bytes: usize, now: Duration) -> Result<BacklogPermit<'_>, NodeError> {
        let mut groups = self.groups.lock();
        let backlog = groups.entry(group).or_default();
        let is_stalled = backlog.begun.values().next().is_some_and(|oldest| now >= *oldest + STALLED_AFTER);
        if is_stalled && backlog.bytes + bytes > self.bytes_max {
            let reason = format!("group {group} is not responding and already has {} bytes in flight", backlog.bytes);
            return Err(NodeError::unavailable(reason));
        }
        let id = backlog.next;
        backlog.next += 1;
        backlog.bytes += bytes;
        backlog.begun.insert(id, now);
        Ok(BacklogPermit { backlogs: self, group, id, bytes })
    }
}

impl Drop for BacklogPermit<'_> {
    fn drop(&mut self) {
        let mut groups = self.backlogs.groups.lock();
        let Some(backlog) = groups.get_mut(&self.group) else { return };
        backlog.bytes -= self.bytes;
        backlog.begun.remove(&self.id);
        if backlog.begun.is_empty() {
            groups.remove(&self.group);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_stalled_group_is_limited_in_bytes() {
        let (backlogs, one, other) = (Backlogs::new(100), GroupId(1), GroupId(2));
        let first = backlogs.enter(one, 90, Duration::ZERO).expect("the first");
        let second = backlogs.enter(one, 90, Duration::from_millis(999)).expect("it is not stalled yet");
        let rejection = backlogs.enter(one, 90, Duration::from_secs(1)).err();
        assert!(matches!(rejection, Some(NodeError::Unavailable { .. })), "{rejection:?}");
        assert!(backlogs.enter(other, 90, Duration::from_secs(1)).is_ok(), "another group is unaffected");
        drop(first);
        assert!(backlogs.enter(one, 90, Duration::from_secs(1)).is_ok(), "it has responded");
        assert!(backlogs.enter(one, 10, Duration::from_secs(2)).is_ok(), "its share is not used up");
        drop(second);
        assert!(backlogs.groups.lock().is_empty());
    }
}
