//! Keeps the log for voters that lag or are down (docs/internals/design/replication.md#catching-up).
//!
//! Any voter may lead when the lagging one returns, so the leader reports every voter's position to the others. A voter
//! counts until the log cannot hold its entries any longer. It then needs a snapshot, and the log becomes short again.

use crate::group::config::GroupOptions;
use crate::group::status::{GroupStatus, Role};
use crate::message::Envelope;
use crate::message::positions::{Positions, positions_request};
use crate::transport::{MessageKind, Peer, Transport};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How often unchanged positions are reported, for followers that have restarted.
const REPEAT_EVERY: Duration = Duration::from_secs(2);
/// How long a report may delay the caller. A follower that misses one only keeps its entries longer.
const REPORT_TIMEOUT: Duration = Duration::from_millis(200);

/// What one replica knows about the positions of its group's voters.
pub(crate) struct Retention {
    transport: Arc<dyn Transport>,
    /// Flushed entries that stay even if no voter needs them, unless the log is long.
    kept_entries: u64,
    /// They only advance.
    positions: Mutex<Positions>,
    /// The last report and its time.
    reported: Mutex<Option<(Positions, Instant)>>,
}

impl Retention {
    /// `None` unless `options` keep the log for voters.
    pub(crate) fn of(options: &GroupOptions) -> Option<Arc<Self>> {
        let transport = Arc::clone(&options.transport);
        let kept_entries = options.kept_entries;
        let retention = Retention { transport, kept_entries, positions: Mutex::default(), reported: Mutex::default() };
        options.keeps_log_for_voters.then(|| Arc::new(retention))
    }

    pub(crate) fn record(&self, reported: Positions) {
        let mut positions = self.positions.lock();
        for (voter, next) in reported {
            let known = positions.entry(voter).or_default();
            *known = next.max(*known);
        }
    }

    /// Updates the positions from `status`, and returns the last index that may be purged. `first` is the first index
    /// in the log. `can_keep` returns whether the log still has the entries from an index on, and can hold them.
    pub(crate) fn purgeable(
        &self,
        status: &GroupStatus,
        first: u64,
        is_long: bool,
        can_keep: impl Fn(u64) -> bool,
    ) -> Option<u64> {
        let mut positions = self.positions.lock();
        positions.retain(|voter, _| status.voters.contains(voter));
        for voter in &status.voters {
            let matched = status.progress.iter().find(|other| other.replica == *voter);
            let matched = matched.and_then(|other| other.matched_index);
            let last = if *voter == status.replica { status.applied_index } else { matched };
            // Until its position is known, a voter may need the whole log.
            let known = positions.entry(*voter).or_insert(first);
            *known = last.map_or(0, |last| last + 1).max(*known);
        }

        let flushed = status.flushed_index?.checked_sub(if is_long { 0 } else { self.kept_entries })?;
        if !status.voters.contains(&status.replica) {
            return Some(flushed);
        }
        let others = positions.iter().filter(|(voter, _)| **voter != status.replica).map(|(_, next)| *next);
        match others.filter(|next| can_keep(*next)).min() {
            Some(needed) => needed.checked_sub(1).map(|unneeded| unneeded.min(flushed)),
            None => Some(flushed),
        }
    }

    /// Reports the positions to the responsive voters if this replica leads.
    pub(crate) async fn report(&self, status: &GroupStatus) {
        let Some(positions) = (status.role == Role::Leader).then(|| self.due()).flatten() else { return };
        let voters =
            status.progress.iter().filter(|other| other.is_responsive() && status.voters.contains(&other.replica));
        let mut reports = Vec::new();
        for voter in voters {
            let Some(node) = status.node_of(voter.replica) else { continue };
            let peer = Peer { group: status.group, replica: voter.replica, node };
            let envelope = Envelope { group: status.group, from: status.replica, to: voter.replica };
            let body = positions_request(envelope, &positions);
            reports.push(self.transport.request(peer, MessageKind::Positions, body, REPORT_TIMEOUT));
        }
        // An older build rejects the report, and the next report replaces a lost one.
        let _ = tokio::time::timeout(REPORT_TIMEOUT, futures::future::join_all(reports)).await;
    }

    /// The positions, unless they were reported recently.
    fn due(&self) -> Option<Positions> {
        let positions = self.positions.lock().clone();
        let mut reported = self.reported.lock();
        if reported.as_ref().is_some_and(|(last, at)| *last == positions && at.elapsed() < REPEAT_EVERY) {
            return None;
        }
        *reported = Some((positions.clone(), Instant::now()));
        Some(positions)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_types::{GroupId, ReplicaId};

    /// Follower 1 of three voters, which has flushed entry 500.
    fn follower() -> GroupStatus {
        GroupStatus {
            group: GroupId(1),
            replica: ReplicaId(1),
            role: Role::Follower,
            leader: Some(ReplicaId(2)),
            term: 1,
            last_index: Some(600),
            applied_index: Some(600),
            flushed_index: Some(500),
            members: Vec::new(),
            voters: vec![ReplicaId(1), ReplicaId(2), ReplicaId(3)],
            is_committed: true,
            is_joint: false,
            progress: Vec::new(),
            failure: None,
        }
    }

    fn retention() -> Arc<Retention> {
        let options = GroupOptions { kept_entries: 100, keeps_log_for_voters: true, ..GroupOptions::default() };
        Retention::of(&options).expect("it is enabled")
    }

    fn report(retention: &Retention, third: u64) {
        retention.record(Positions::from([(ReplicaId(2), 601), (ReplicaId(3), third)]));
    }

    #[test]
    fn a_follower_keeps_the_entries_that_a_voter_lacks() {
        let (retention, status) = (retention(), follower());
        assert_eq!(retention.purgeable(&status, 0, true, |_| true), None, "no position is known yet");
        report(&retention, 200);
        assert_eq!(retention.purgeable(&status, 0, true, |_| true), Some(199));
        report(&retention, 150);
        assert_eq!(retention.purgeable(&status, 200, true, |_| true), Some(199), "a delayed report changes nothing");
        report(&retention, 601);
        assert_eq!(retention.purgeable(&status, 200, true, |_| true), Some(500));
        assert_eq!(retention.purgeable(&status, 200, false, |_| true), Some(400), "a short log keeps some more");
    }

    #[test]
    fn a_voter_stops_counting_once_its_entries_do_not_fit_or_it_is_removed() {
        let (retention, status) = (retention(), follower());
        report(&retention, 200);
        assert_eq!(retention.purgeable(&status, 200, true, |next| next > 200), Some(500));
        let removed = GroupStatus { voters: vec![ReplicaId(1), ReplicaId(2)], ..follower() };
        assert_eq!(retention.purgeable(&removed, 200, true, |_| true), Some(500));
    }
}
