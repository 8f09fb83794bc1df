//! Sends the heartbeats that confirm reads.
//!
//! openraft has one heartbeat in flight per follower, so a read would first wait for the response to an earlier one.
//! These overlap as the [`Pipeline`] allows. If one is lost, the next periodic heartbeat or append confirms its reads.

use crate::group::config::GroupOptions;
use crate::group::confirmations::Confirmations;
use crate::network::heartbeats::send_heartbeat;
use crate::pipeline::Pipeline;
use crate::raft_types::{RaftLogId, RaftTypes, RaftVote};
use crate::transport::{Peer, Transport};
use anabranch_types::ReplicaId;
use openraft::raft::AppendEntriesRequest;
use openraft::type_config::TypeConfigExt;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

pub(super) struct ReadHeartbeats {
    pub confirmations: Confirmations,
    pub transport: Arc<dyn Transport>,
    /// How long a read waits for a majority.
    pub timeout: Duration,
    replica: ReplicaId,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The newest term in which this replica has led.
    term: u64,
    /// An entry that it has committed in that term.
    committed: Option<RaftLogId>,
    followers: BTreeMap<ReplicaId, Follower>,
}

#[derive(Default)]
struct Follower {
    pipeline: Pipeline,
    /// The number of reads that had begun at its last request. Reads that openraft rejects must cause no heartbeats,
    /// which would keep the followers from electing another leader.
    requested: u64,
    /// The number of reads that had begun before its newest heartbeat.
    covered: u64,
}

impl ReadHeartbeats {
    pub fn new(replica: ReplicaId, confirmations: Confirmations, options: &GroupOptions) -> Arc<Self> {
        Arc::new(ReadHeartbeats {
            confirmations,
            transport: Arc::clone(&options.transport),
            timeout: options.heartbeat_timeout(),
            replica,
            state: Mutex::default(),
        })
    }

    /// Sends each of `voters` a heartbeat for the reads that have begun, now or when one in flight ends. This replica
    /// must have been the leader of `term`.
    pub fn request(self: &Arc<Self>, term: u64, committed: Option<RaftLogId>, voters: &[Peer]) {
        let mut state = self.state.lock();
        if term < state.term {
            return;
        }
        if term > state.term {
            *state = State { term, ..State::default() };
        }
        state.committed = committed.max(state.committed);
        let begun = self.confirmations.reads_begun();
        for &peer in voters {
            let follower = state.followers.entry(peer.replica).or_default();
            if follower.requested == follower.covered && follower.requested < begun {
                // The reads in between asked other followers.
                follower.covered = begun - 1;
            }
            follower.requested = begun;
            if let Some(reads) = self.begin_if_due(follower, peer) {
                // A task of its own, because other reads rely on the heartbeat if this one is cancelled.
                drop(RaftTypes::spawn(Arc::clone(self).send(peer, term, state.committed, reads)));
            }
        }
    }

    /// Returns the number of reads for which the caller must now send a heartbeat.
    fn begin_if_due(&self, follower: &mut Follower, peer: Peer) -> Option<usize> {
        let waiting = (follower.requested - follower.covered) as usize;
        follower.pipeline.is_due(waiting, self.transport.round_trip(peer.node)).then(|| {
            follower.pipeline.begin(waiting);
            follower.covered = follower.requested;
            waiting
        })
    }

    /// Sends one heartbeat, and then others while they are due.
    async fn send(self: Arc<Self>, peer: Peer, term: u64, mut committed: Option<RaftLogId>, mut reads: usize) {
        let vote = RaftVote::new_committed(term, self.replica.0);
        loop {
            let request =
                AppendEntriesRequest { vote, prev_log_id: None, entries: Vec::new(), leader_commit: committed };
            let sent = send_heartbeat(&*self.transport, &self.confirmations, self.replica, peer, request, self.timeout);
            // openraft learns of failures and of newer leaders from its own heartbeats.
            drop(sent.await);
            let mut state = self.state.lock();
            if state.term != term {
                return;
            }
            let follower = state.followers.get_mut(&peer.replica).expect("followers stay for a term");
            follower.pipeline.end(reads);
            let Some(next) = self.begin_if_due(follower, peer) else { return };
            reads = next;
            committed = state.committed;
        }
    }
}
