//! Tracks which voters confirmed this leader after a read began.
//!
//! openraft's own tracking cannot serve reads. It gets late responses in reply to newer heartbeats
//! (`network/heartbeats.rs`), and does not see the heartbeats of reads. This module credits each response to its own
//! request.

use anabranch_types::{ReplicaId, is_majority};
use openraft::Membership;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::watch;

/// A replica still followed the leader of `term` after a read had reached its node. The read carries this to the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Confirmation {
    pub replica: ReplicaId,
    pub term: u64,
}

impl Confirmation {
    /// Whether it makes a majority with `this`, the leader of `term`.
    pub(crate) fn suffices<N: openraft::Node>(self, term: u64, this: u64, members: &Membership<u64, N>) -> bool {
        self.term == term && has_majorities(members, |voter| [this, self.replica.0].contains(voter))
    }
}

fn has_majorities<N: openraft::Node>(members: &Membership<u64, N>, follows: impl Fn(&u64) -> bool) -> bool {
    members.get_joint_config().iter().all(|voters| is_majority(voters, |voter| follows(voter)))
}

/// Orders reads against requests to followers. Clones share the state.
///
/// Uses a counter instead of a clock, because two events can fall within one clock tick.
#[derive(Debug, Clone)]
pub(crate) struct Confirmations {
    reads_begun: Arc<AtomicU64>,
    /// For each follower, the newest request that it accepted.
    newest: Arc<Mutex<BTreeMap<u64, Sent>>>,
    responses: Arc<watch::Sender<()>>,
}

/// A heartbeat or append request that was sent to a follower.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Sent {
    /// This replica's term.
    term: u64,
    /// The number of reads that had begun when it was sent.
    reads: u64,
}

/// The sequence number of a read.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReadBegun(u64);

impl Confirmations {
    pub(crate) fn new() -> Self {
        let (responses, _) = watch::channel(());
        Confirmations { reads_begun: Arc::default(), newest: Arc::default(), responses: Arc::new(responses) }
    }

    pub(crate) fn begin_read(&self) -> ReadBegun {
        ReadBegun(self.reads_begun.fetch_add(1, Ordering::SeqCst) + 1)
    }

    pub(crate) fn reads_begun(&self) -> u64 {
        self.reads_begun.load(Ordering::SeqCst)
    }

    /// Call this just before sending a request in `term`.
    pub(crate) fn send(&self, term: u64) -> Sent {
        Sent { term, reads: self.reads_begun() }
    }

    /// Records that `follower` responded to the request and knows no newer leader.
    pub(crate) fn followed(&self, follower: u64, sent: Sent) {
        let mut newest = self.newest.lock();
        if newest.get(&follower) < Some(&sent) {
            newest.insert(follower, sent);
            drop(newest);
            self.responses.send_replace(());
        }
    }

    /// The newest request that `follower` has accepted.
    pub(crate) fn newest(&self, follower: u64) -> Option<Sent> {
        self.newest.lock().get(&follower).copied()
    }

    /// Waits until a majority of `members`, including this replica, has confirmed it as leader of `term` after `read`
    /// began. No other leader was elected before that point. Never returns if no majority confirms. Cancel-safe.
    pub(crate) async fn confirmed<N: openraft::Node>(
        &self,
        read: ReadBegun,
        term: u64,
        this: u64,
        members: &Membership<u64, N>,
    ) {
        let mut responses = self.responses.subscribe();
        while !self.is_confirmed(read, term, this, members) {
            // The sender lives as long as `self`.
            let _ = responses.changed().await;
        }
    }

    fn is_confirmed<N: openraft::Node>(
        &self,
        ReadBegun(read): ReadBegun,
        term: u64,
        this: u64,
        members: &Membership<u64, N>,
    ) -> bool {
        let newest = self.newest.lock();
        let follows = |voter: &u64| {
            let heard = newest.get(voter).is_some_and(|sent| sent.term == term && sent.reads >= read);
            *voter == this || heard
        };
        has_majorities(members, follows)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use std::collections::BTreeSet;

    fn members(majorities: &[&[u64]]) -> Membership<u64, ()> {
        let majorities: Vec<BTreeSet<u64>> = majorities.iter().map(|voters| voters.iter().copied().collect()).collect();
        let all: BTreeSet<u64> = majorities.iter().flatten().copied().collect();
        Membership::new(majorities, all).expect("every voter is a member")
    }

    fn is_confirmed(confirmations: &Confirmations, read: ReadBegun, members: &Membership<u64, ()>) -> bool {
        confirmations.confirmed(read, 3, 1, members).now_or_never().is_some()
    }

    #[test]
    fn a_response_confirms_only_reads_that_began_before_its_request_was_sent() {
        let (confirmations, three) = (Confirmations::new(), members(&[&[1, 2, 3]]));
        let early = confirmations.begin_read();
        let sent = confirmations.send(3);
        let late = confirmations.begin_read();
        assert!(!is_confirmed(&confirmations, early, &three), "no follower has responded");
        confirmations.followed(2, sent);
        assert!(is_confirmed(&confirmations, early, &three));
        assert!(!is_confirmed(&confirmations, late, &three), "the read began after the request");
    }

    #[test]
    fn responses_from_another_term_confirm_nothing() {
        let (confirmations, three) = (Confirmations::new(), members(&[&[1, 2, 3]]));
        let read = confirmations.begin_read();
        confirmations.followed(2, confirmations.send(2));
        assert!(!is_confirmed(&confirmations, read, &three));
        confirmations.followed(3, confirmations.send(3));
        assert!(is_confirmed(&confirmations, read, &three));
    }

    #[test]
    fn a_late_response_does_not_undo_a_confirmation() {
        let (confirmations, three) = (Confirmations::new(), members(&[&[1, 2, 3]]));
        let old = confirmations.send(3);
        let read = confirmations.begin_read();
        confirmations.followed(2, confirmations.send(3));
        confirmations.followed(2, old);
        assert!(is_confirmed(&confirmations, read, &three));
    }

    #[test]
    fn a_joint_membership_needs_both_majorities() {
        let (confirmations, joint) = (Confirmations::new(), members(&[&[1, 2, 3], &[1, 4, 5]]));
        let read = confirmations.begin_read();
        let sent = confirmations.send(3);
        confirmations.followed(2, sent);
        confirmations.followed(3, sent);
        assert!(!is_confirmed(&confirmations, read, &joint));
        confirmations.followed(5, sent);
        assert!(is_confirmed(&confirmations, read, &joint));
    }

    #[test]
    fn a_leader_that_is_not_a_voter_does_not_count_itself() {
        let (confirmations, others) = (Confirmations::new(), members(&[&[2, 3, 4]]));
        let read = confirmations.begin_read();
        confirmations.followed(2, confirmations.send(3));
        assert!(!is_confirmed(&confirmations, read, &others));
        confirmations.followed(3, confirmations.send(3));
        assert!(is_confirmed(&confirmations, read, &others));
    }

    #[test]
    fn a_carried_confirmation_suffices_only_in_its_term_and_with_every_majority() {
        let suffices = |replica, term, voters: &[&[u64]]| {
            Confirmation { replica: ReplicaId(replica), term }.suffices(3, 1, &members(voters))
        };
        assert!(suffices(2, 3, &[&[1, 2, 3]]) && suffices(2, 3, &[&[1, 2, 3], &[1, 2, 4]]));
        assert!(!suffices(2, 2, &[&[1, 2, 3]]) && !suffices(2, 4, &[&[1, 2, 3]]));
        assert!(!suffices(1, 3, &[&[1, 2, 3]]), "the leader counts once");
        assert!(!suffices(4, 3, &[&[1, 2, 3]]), "a learner");
        assert!(!suffices(2, 3, &[&[1, 2, 3, 4]]) && !suffices(3, 3, &[&[1, 2, 3], &[1, 2, 4]]));
    }

    #[test]
    fn a_replica_without_peers_needs_no_confirmation() {
        let confirmations = Confirmations::new();
        let read = confirmations.begin_read();
        assert!(is_confirmed(&confirmations, read, &members(&[&[1]])));
    }
}
