//! Tracks whether a follower makes progress with a snapshot, or with the entries after it.

use crate::group::status::Progress;
use anabranch_types::ReplicaId;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

const STALL_TIME: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(crate) struct CatchUp {
    /// The leader's last index at the latest observation.
    last_index: Option<u64>,
    /// The matched index of each follower that lacked entries from before the previous observation.
    behind: BTreeMap<ReplicaId, Option<u64>>,
    advanced: Option<Instant>,
    is_copy_unused: bool,
}

impl CatchUp {
    /// Gives the receiver time to begin. One that cannot, for example on a full disk, gets that time only once.
    pub(super) fn begin_copy(&mut self) {
        if !std::mem::replace(&mut self.is_copy_unused, true) {
            self.advanced = Some(Instant::now());
        }
    }

    pub(super) fn advance(&mut self) {
        self.advanced = Some(Instant::now());
        self.is_copy_unused = false;
    }

    pub(crate) fn observe(&mut self, last_index: Option<u64>, followers: &[Progress]) {
        let target = std::mem::replace(&mut self.last_index, last_index);
        let matched = followers.iter().map(|follower| (follower.replica, follower.matched_index));
        let behind: BTreeMap<_, _> = matched.filter(|(_, matched)| *matched < target).collect();
        if behind.iter().any(|(replica, matched)| self.behind.get(replica).is_some_and(|before| before < matched)) {
            self.advance();
        }
        self.behind = behind;
    }

    pub(super) fn is_advancing(&self) -> bool {
        !self.behind.is_empty() && self.advanced.is_some_and(|at| at.elapsed() < STALL_TIME)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn observe(catch_up: &mut CatchUp, last: u64, matched: u64) -> bool {
        let matched_index = Some(matched);
        let follower =
            Progress { replica: ReplicaId(2), matched_index, lag_entries: 0, needs_snapshot: false, heard_ago: None };
        catch_up.observe(Some(last), &[follower]);
        catch_up.is_advancing()
    }

    #[tokio::test(start_paused = true)]
    async fn a_follower_counts_until_it_stalls_or_has_caught_up() {
        let mut catch_up = CatchUp::default();
        observe(&mut catch_up, 100, 5);
        assert!(!observe(&mut catch_up, 100, 5), "it is down");
        catch_up.begin_copy();
        assert!(observe(&mut catch_up, 110, 5));
        tokio::time::advance(STALL_TIME).await;
        catch_up.begin_copy();
        assert!(!observe(&mut catch_up, 120, 5), "it pulls none of its copies");
        catch_up.advance();
        assert!(observe(&mut catch_up, 130, 5));
        tokio::time::advance(STALL_TIME).await;
        assert!(observe(&mut catch_up, 140, 115), "it receives the entries after the copy");
        assert!(!observe(&mut catch_up, 150, 140), "it lacks only entries in flight");
    }
}
