//! Read barriers for linearizable reads.

use crate::error::BarrierError;
use crate::group::Group;
use crate::group::confirmations::{Confirmation, ReadBegun};
use crate::group::read_heartbeats::ReadHeartbeats;
use crate::log::codec::decode_vote;
use crate::raft_types::{RaftLogId, RaftStoredMembership};
use crate::transport::Peer;
use anabranch_types::ReplicaId;
use futures::future::BoxFuture;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{LinearizableReadError, RaftError};
use openraft::raft::linearizable_read::LinearizerOption;
use std::cmp::Reverse;
use std::fmt::Display;
use std::time::Duration;

/// How long a read waits beyond the shortest round trip before it asks all followers.
const LATE_AFTER: Duration = Duration::from_millis(3);

/// The entries that are applied when a barrier ends.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Awaited {
    Committed,
    EarlierTerms,
}

impl Group {
    /// Waits until a read of the machine sees everything acknowledged before this call.
    ///
    /// Uses the read index: a majority confirms this leader after the call began, and the index is applied locally.
    ///
    /// # Errors
    /// [`BarrierError`] if this replica cannot confirm that it is the leader.
    pub fn read_barrier(&self) -> BoxFuture<'_, Result<(), BarrierError>> {
        Box::pin(self.barrier(Awaited::Committed, None))
    }

    /// Like [`Group::read_barrier`], but does not wait for this leader's own entries, whose apply can wait for a flush.
    /// That suffices if only the leader acknowledges a write, and only once reads see it.
    ///
    /// It sends no heartbeat if `carried` and this leader are a majority. The read then sees every write that was
    /// acknowledged before `carried` was created.
    ///
    /// # Errors
    /// Those of [`Group::read_barrier`].
    pub fn leader_barrier(&self, carried: Option<Confirmation>) -> BoxFuture<'_, Result<(), BarrierError>> {
        Box::pin(self.barrier(Awaited::EarlierTerms, carried))
    }

    /// What this replica would confirm in response to a heartbeat now. A newer vote is in the log before any other
    /// replica can count it.
    pub fn confirmation(&self) -> Option<Confirmation> {
        let vote = decode_vote(self.log.state().vote?).ok()?;
        let confirms = vote.committed && !*self.stopping.borrow() && !self.append_syncs.is_stalled();
        confirms.then_some(Confirmation { replica: self.replica, term: vote.leader_id.term })
    }

    async fn barrier(&self, awaited: Awaited, carried: Option<Confirmation>) -> Result<(), BarrierError> {
        let read = self.read_heartbeats.confirmations.begin_read();
        // Within its lease, openraft returns the index at once. The lease proves nothing: only the confirmations do.
        // Without a lease, the read waits for the pacer, whose pauses a heartbeat must not interrupt.
        let option = LinearizerOption::new(None, false);
        let linearizer = if self.uses_published_index(awaited) {
            self.raft.get_local_read_linearizer(option).await
        } else {
            self.raft.get_read_linearizer(option).await
        };
        let linearizer = match linearizer {
            Ok(linearizer) => linearizer,
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => {
                return Err(BarrierError::NotLeader { leader: forward.leader_id.map(ReplicaId) });
            }
            Err(error) => return Err(unavailable(error)),
        };

        // The membership in the metrics may be one change old. That is safe because the majorities of consecutive
        // memberships overlap.
        let members = self.raft.metrics().borrow_watched().membership_config.clone();
        let read_index = *linearizer.read_log_id().log_id();
        let term = read_index.committed_leader_id().term;
        // A new leader's read index is its first entry, which may not be committed yet.
        let is_committed = linearizer.applied().is_some_and(|applied| applied.committed_leader_id().term == term);
        if !carried.is_some_and(|carried| carried.suffices(term, self.replica.0, members.membership())) {
            tokio::select! {
                biased;
                confirmed = self.confirm(read, term, is_committed.then_some(read_index), &members) => confirmed?,
                error = self.deposed(term) => return Err(error),
            }
        }

        if awaited == Awaited::EarlierTerms && is_committed {
            return Ok(());
        }
        linearizer.await_ready(&self.raft).await.map(drop).map_err(unavailable)
    }

    /// Whether a barrier skips openraft's queue. A full barrier may not, because it would overtake queued proposals. A
    /// replica without peers may not either, because its barrier would never yield to other tasks.
    fn uses_published_index(&self, awaited: Awaited) -> bool {
        awaited == Awaited::EarlierTerms && self.raft.metrics().borrow_watched().membership_config.nodes().count() > 1
    }

    /// Asks the followers that responded last, as many as a majority needs. If they are late, it asks the others.
    async fn confirm(
        &self,
        read: ReadBegun,
        term: u64,
        committed: Option<RaftLogId>,
        members: &RaftStoredMembership,
    ) -> Result<(), BarrierError> {
        let heartbeats = &self.read_heartbeats;
        let ReadHeartbeats { confirmations, transport, timeout, .. } = &**heartbeats;
        let mut voters: Vec<Peer> = self.other_voters(members).collect();
        let round_trip = |peer: &Peer| transport.round_trip(peer.node);
        voters.sort_by_cached_key(|peer| (Reverse(confirmations.newest(peer.replica.0)), round_trip(peer)));
        let (first, others) = voters.split_at(voters.len().div_ceil(2));
        let expected = voters.iter().map(round_trip).min().unwrap_or_default();

        for (asked, within) in [(first, expected + LATE_AFTER), (others, *timeout)] {
            heartbeats.request(term, committed, asked);
            let confirmed = confirmations.confirmed(read, term, self.replica.0, members.membership());
            if tokio::time::timeout(within, confirmed).await.is_ok() {
                return Ok(());
            }
        }
        Err(unavailable(format!("no majority responded within {timeout:?}")))
    }

    /// Waits until this replica knows a term after `term`, or stops.
    async fn deposed(&self, term: u64) -> BarrierError {
        let mut metrics = self.raft.server_metrics();
        while metrics.borrow_and_update().vote.leader_id.term <= term {
            if metrics.changed().await.is_err() {
                return unavailable("the replica has stopped");
            }
        }
        BarrierError::NotLeader { leader: metrics.borrow_watched().current_leader.map(ReplicaId) }
    }

    /// The network's round trip to the nearest majority, for [`crate::Pipeline::is_due`].
    pub fn round_trip(&self) -> Duration {
        let members = self.raft.server_metrics().borrow_watched().membership_config.clone();
        let transport = &self.read_heartbeats.transport;
        let mut round_trips = vec![Duration::ZERO];
        round_trips.extend(self.other_voters(&members).map(|peer| transport.round_trip(peer.node)));
        round_trips.sort_unstable();
        round_trips[round_trips.len() / 2]
    }

    fn other_voters(&self, members: &RaftStoredMembership) -> impl Iterator<Item = Peer> {
        let is_voter = |id: &u64| members.membership().get_joint_config().iter().any(|voters| voters.contains(id));
        let others = members.nodes().filter(move |(id, _)| **id != self.replica.0 && is_voter(id));
        others.map(|(id, member)| Peer { group: self.id, replica: ReplicaId(*id), node: member.node })
    }
}

fn unavailable(reason: impl Display) -> BarrierError {
    BarrierError::Unavailable { reason: reason.to_string() }
}
