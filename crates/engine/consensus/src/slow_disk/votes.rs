//! Lets an election finish when the sync of a vote takes longer than the election timeout.
//!
//! - openraft requests votes only once the candidate's own is durable. A candidate therefore sends an advance copy of
//!   its request, so that the voters sync at the same time. The responses to the copies never count as votes.
//! - Election timers keep running during a sync, so each replica would start the next election before this one ends.
//!   A replica therefore neither requests nor grants pre-votes during the sync of a vote and for a while after it.
//!
//! Raft tolerates duplicate requests and rejected votes, so neither rule affects safety.

use crate::group::config::GroupOptions;
use crate::message::{Envelope, vote_request};
use crate::raft_types::{RaftLogId, RaftTypes, RaftVote};
use crate::transport::{MessageKind, Peer, Transport};
use anabranch_types::{GroupId, ReplicaId};
use openraft::alias::WatchReceiverOf;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use openraft::raft::VoteRequest;
use openraft::type_config::TypeConfigExt;
use parking_lot::Mutex;
use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::time::Instant;

/// The pause in pre-votes, as a multiple of the sync's duration. Up to three more syncs follow before a new leader has
/// its lease: its committed vote, the follower's copy of that vote, and the first entry.
const PAUSE_SYNCS: u32 = 4;
/// The longest pause in pre-votes, in election timeouts.
const PAUSE_TIMEOUTS_MAX: u32 = 10;
/// How long a candidate waits for the voters' syncs, in election timeouts.
const REQUEST_TIMEOUTS_MAX: u32 = 6;

type Metrics = WatchReceiverOf<RaftTypes, RaftServerMetrics<RaftTypes>>;

/// Tracks the vote syncs of one replica.
pub(crate) struct VoteSyncs {
    group: GroupId,
    replica: ReplicaId,
    transport: Arc<dyn Transport>,
    election_timeout: Duration,
    /// The source of the membership. Empty until openraft has started.
    metrics: OnceLock<Metrics>,
    state: Mutex<State>,
}

#[derive(Clone, Copy)]
enum State {
    Saving,
    Saved { pause_until: Instant },
}

impl VoteSyncs {
    pub(crate) fn new(group: GroupId, replica: ReplicaId, options: &GroupOptions) -> Arc<Self> {
        Arc::new(VoteSyncs {
            group,
            replica,
            transport: Arc::clone(&options.transport),
            election_timeout: options.election_max,
            metrics: OnceLock::new(),
            state: Mutex::new(State::Saved { pause_until: Instant::now() }),
        })
    }

    pub(crate) fn set_metrics(&self, metrics: Metrics) {
        self.metrics.get_or_init(|| metrics);
    }

    /// Runs `sync`, which makes `vote` durable. `last` is the end of this replica's log.
    pub(crate) async fn save(
        &self,
        vote: RaftVote,
        last: Option<RaftLogId>,
        sync: impl Future<Output = io::Result<()>>,
    ) -> io::Result<()> {
        *self.state.lock() = State::Saving;
        let began = Instant::now();
        let campaigns = !vote.committed && vote.leader_id.voted_for == self.replica.0;
        if campaigns {
            self.request_in_advance(vote, last);
        }
        let saved = sync.await;

        // A candidate cannot win once its requests have timed out. If it wins, its committed vote renews the pause.
        let pause_max = if campaigns { self.request_timeout() } else { self.election_timeout * PAUSE_TIMEOUTS_MAX };
        let pause = (began.elapsed() * PAUSE_SYNCS).min(pause_max);
        *self.state.lock() = State::Saved { pause_until: Instant::now() + pause };
        saved
    }

    /// Whether an election is probably still waiting for syncs.
    pub(crate) fn pauses_pre_votes(&self) -> bool {
        match *self.state.lock() {
            State::Saving => true,
            State::Saved { pause_until } => Instant::now() < pause_until,
        }
    }

    /// How long the response to a vote request counts.
    pub(crate) fn request_timeout(&self) -> Duration {
        self.election_timeout * REQUEST_TIMEOUTS_MAX
    }

    /// Sends the `vote` that starts this replica's campaign to the other voters.
    fn request_in_advance(&self, vote: RaftVote, last: Option<RaftLogId>) {
        let Some(metrics) = self.metrics.get() else { return };
        let members = Arc::clone(&metrics.borrow_watched().membership_config);
        let request = VoteRequest::new(vote, last);
        let within = self.request_timeout();
        for (id, member) in members.nodes() {
            if *id != self.replica.0 && members.voter_ids().any(|voter| voter == *id) {
                let peer = Peer { group: self.group, replica: ReplicaId(*id), node: member.node };
                let envelope = Envelope { group: self.group, from: self.replica, to: peer.replica };
                let body = vote_request(envelope, MessageKind::Vote, &request);
                let sent = self.transport.request(peer, MessageKind::Vote, body, within);
                drop(RaftTypes::spawn(tokio::time::timeout(within, sent)));
            }
        }
    }
}
