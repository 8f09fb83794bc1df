//! Which voters still followed this replica after a read had begun.
//!
//! openraft keeps count of that too, but counts too much: on an append stream it takes an answer for
//! that of the newest request which the answer's log id covers, whichever request was answered. A leader
//! that was stopped while others took over could find an old answer in its sockets, make a request
//! without entries after a read had begun, and take the one for the other's. So this counts itself, and
//! each answer for its own request: answers come in the order of the requests.

use openraft::Membership;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::watch;

/// Counts reads and the requests to followers that were sent after them. Counted and not timed: two things
/// may happen within one tick of a clock. Clones are the same count.
#[derive(Debug, Clone)]
pub(crate) struct Confirmations {
    reads_begun: Arc<AtomicU64>,
    /// The newest request that each other replica answered as a follower.
    newest: Arc<Mutex<BTreeMap<u64, Sent>>>,
    responses: Arc<watch::Sender<()>>,
}

/// A request to a follower: a heartbeat, or a message of an append stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Sent {
    /// This replica's term.
    term: u64,
    /// The reads that had begun when it was sent.
    reads: u64,
}

/// A read, from its beginning.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReadBegun(u64);

impl Confirmations {
    pub(crate) fn new() -> Self {
        let (responses, _) = watch::channel(());
        Confirmations { reads_begun: Arc::default(), newest: Arc::default(), responses: Arc::new(responses) }
    }

    /// Begins a read.
    pub(crate) fn begin_read(&self) -> ReadBegun {
        ReadBegun(self.reads_begun.fetch_add(1, Ordering::SeqCst) + 1)
    }

    /// To be called right before a request of `term` is sent.
    pub(crate) fn send(&self, term: u64) -> Sent {
        Sent { term, reads: self.reads_begun.load(Ordering::SeqCst) }
    }

    /// `follower` answered the request and knows of no later leader.
    pub(crate) fn followed(&self, follower: u64, sent: Sent) {
        let mut newest = self.newest.lock();
        let known = newest.entry(follower).or_insert(sent);
        *known = sent.max(*known);
        drop(newest);
        self.responses.send_replace(());
    }

    /// Returns once a majority of `members`, this replica included, followed it in `term` after `read` had
    /// begun: nobody else had been elected by then. Never returns when they do so no more. Cancel-safe.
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
        let mut majorities = members.get_joint_config().iter();
        majorities.all(|voters| 2 * voters.iter().filter(|voter| follows(voter)).count() > voters.len())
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
    fn an_answer_confirms_the_reads_that_had_begun_when_its_request_was_sent() {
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
    fn answers_of_another_term_confirm_nothing() {
        let (confirmations, three) = (Confirmations::new(), members(&[&[1, 2, 3]]));
        let read = confirmations.begin_read();
        confirmations.followed(2, confirmations.send(2));
        assert!(!is_confirmed(&confirmations, read, &three));
        confirmations.followed(3, confirmations.send(3));
        assert!(is_confirmed(&confirmations, read, &three));
    }

    #[test]
    fn an_answer_that_comes_late_takes_nothing_back() {
        let (confirmations, three) = (Confirmations::new(), members(&[&[1, 2, 3]]));
        let old = confirmations.send(3);
        let read = confirmations.begin_read();
        confirmations.followed(2, confirmations.send(3));
        confirmations.followed(2, old);
        assert!(is_confirmed(&confirmations, read, &three));
    }

    #[test]
    fn while_voters_change_both_majorities_have_to_follow() {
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
    fn a_leader_that_votes_no_more_does_not_count_itself() {
        let (confirmations, others) = (Confirmations::new(), members(&[&[2, 3, 4]]));
        let read = confirmations.begin_read();
        confirmations.followed(2, confirmations.send(3));
        assert!(!is_confirmed(&confirmations, read, &others));
        confirmations.followed(3, confirmations.send(3));
        assert!(is_confirmed(&confirmations, read, &others));
    }

    #[test]
    fn a_replica_without_peers_needs_nobody() {
        let confirmations = Confirmations::new();
        let read = confirmations.begin_read();
        assert!(is_confirmed(&confirmations, read, &members(&[&[1]])));
    }
}
