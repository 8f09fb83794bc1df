//! Chooses among the copies of a shard, which a split can leave in several groups.
//!
//! A child's log continues that of its parent, so the end of the log usually decides as it does within one group. The
//! newest record alone cannot: a deposed leader of the parent may have uncommitted records with higher counters.

use super::LogEnd;
use anabranch_types::{Counter, GroupId};
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// One replica's copy of a shard.
#[derive(Clone, Copy)]
pub(super) struct ShardCopy {
    pub group: GroupId,
    pub end: LogEnd,
    pub newest: Option<Counter>,
    /// A log with holes may lack the entry that took the shard away.
    pub has_holes: bool,
}

/// Sorts `copies` so that the first is the one to read.
pub(super) fn sort<T>(copies: &mut [T], describe: impl Fn(&T) -> ShardCopy) {
    // The parent, which has the lower id, wins a tie.
    copies.sort_by_key(|copy| (Reverse(describe(copy).end), describe(copy).group));
    let mut seen = BTreeSet::new();
    for place in 0..copies.len() {
        let best = describe(&copies[0]);
        let other = describe(&copies[place]);
        let has_more = best.newest.map_or(best.has_holes && other.newest.is_some(), |_| other.newest > best.newest);
        // A frozen parent can reach a higher term than its child.
        if seen.insert(other.group) && has_more && (other.group > best.group || best.has_holes) {
            copies[..=place].rotate_right(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARENT: GroupId = GroupId(1);
    const CHILD: GroupId = GroupId(7);

    fn copy(group: GroupId, end: LogEnd, newest: u64) -> ShardCopy {
        ShardCopy { group, end, newest: Some(Counter::new(0, newest, 0)), has_holes: false }
    }

    #[track_caller]
    fn assert_prefers(better: ShardCopy, worse: ShardCopy) {
        for mut copies in [[better, worse], [worse, better]] {
            sort(&mut copies, |copy| *copy);
            assert_eq!((copies[0].group, copies[0].end), (better.group, better.end));
        }
    }

    #[test]
    fn a_parent_that_has_continued_outranks_its_cancelled_child() {
        assert_prefers(copy(PARENT, (2, 102), 102), copy(CHILD, (2, 102), 99));
        assert_prefers(copy(PARENT, (2, 100), 99), copy(CHILD, (2, 80), 80));
    }

    #[test]
    fn a_child_outranks_a_frozen_parent_of_any_term() {
        assert_prefers(copy(CHILD, (3, 110), 110), copy(PARENT, (2, 100), 99));
        assert_prefers(copy(CHILD, (3, 110), 110), copy(PARENT, (5, 101), 99));
    }

    #[test]
    fn the_uncommitted_records_of_a_deposed_leader_do_not_count() {
        assert_prefers(copy(CHILD, (3, 110), 110), copy(PARENT, (1, 150), 150));
        assert_prefers(copy(CHILD, (4, 110), 105), copy(CHILD, (3, 120), 120));
    }

    #[test]
    fn a_child_that_lost_its_first_entries_does_not_hide_the_records_of_its_parent() {
        assert_prefers(copy(PARENT, (2, 130), 130), ShardCopy { has_holes: true, ..copy(CHILD, (3, 200), 99) });
    }
}
