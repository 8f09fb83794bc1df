//! Finds the groups that have entries and commit none.

use anabranch_catalog::Lasting;
use anabranch_consensus::GroupStatus;
use anabranch_types::{GroupId, Monotonic};
use std::collections::BTreeSet;
use std::time::Duration;

const STALLED_AFTER: Duration = Duration::from_secs(10);

/// How far a replica of this node has got.
pub(super) struct Position {
    group: GroupId,
    leads: bool,
    last: Option<u64>,
    applied: Option<u64>,
}

impl From<GroupStatus> for Position {
    fn from(status: GroupStatus) -> Self {
        let leads = status.leader == Some(status.replica);
        Position { group: status.group, leads, last: status.last_index, applied: status.applied_index }
    }
}

/// Since when each replica with waiting entries has had its applied index. Followers are tracked too, so that repeated
/// elections do not hide a stall.
#[derive(Default)]
pub(super) struct Stalls(Lasting<(GroupId, Option<u64>)>);

impl Stalls {
    /// Records all replicas at `now`, and returns the stalled groups that this node leads.
    pub fn observe(&mut self, replicas: impl Iterator<Item = Position>, now: Monotonic) -> BTreeSet<GroupId> {
        let waiting: Vec<_> = replicas.filter(|replica| replica.last > replica.applied).collect();
        let key = |replica: &Position| (replica.group, replica.applied);
        let stalled = self.0.observe(waiting.iter().map(key), STALLED_AFTER, now);
        waiting.iter().filter(|own| own.leads && stalled.contains(&key(own))).map(|own| own.group).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first second at which the group is stalled. `at` gives whether it is led here, and its two indexes.
    fn stalled_at(at: impl Fn(u64) -> (bool, u64, u64)) -> Option<u64> {
        let mut stalls = Stalls::default();
        (0..60).find(|second| {
            let (leads, last, applied) = at(*second);
            let position = Position { group: GroupId(1), leads, last: Some(last), applied: Some(applied) };
            !stalls.observe([position].into_iter(), Monotonic::from_secs(*second)).is_empty()
        })
    }

    #[test]
    fn a_group_is_stalled_ten_seconds_after_its_first_waiting_entry_unless_it_makes_progress() {
        assert_eq!(stalled_at(|second| (true, second.max(19), 19)), Some(30));
        assert_eq!(stalled_at(|second| (second % 4 == 0, 9, 5)), Some(12), "across elections");
        assert_eq!(stalled_at(|second| (true, 900, second / 9)), None);
        assert_eq!(stalled_at(|_| (false, 9, 5)), None);
    }
}
