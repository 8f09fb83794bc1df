//! Lets an election finish when the sync of a vote takes longer than the election timeout.
//!
//! - openraft discards a vote response that takes longer than `election_min`. A candidate therefore sends an advance
//!   copy of its request while it syncs its own vote, and holds openraft back until the voters have synced theirs. They
//!   then grant openraft's request without a sync. The responses to the copies never count as votes.
//! - Election timers keep running during a sync, so each replica would start the next election before this one ends.
//!   A replica therefore neither requests nor grants pre-votes during the sync of a vote and for a while after it.
//!
//! Raft tolerates duplicate requests and rejected votes, so neither rule affects safety.

use crate::group::config::GroupOptions;
use crate::group::start_guard::StartGuard;
use crate::message::{Envelope, vote_request};
use crate::raft_types::{RaftLogId, RaftTypes, RaftVote};
use crate::transport::{MessageKind, Peer, Transport};
use anabranch_types::{GroupId, ReplicaId};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use openraft::alias::WatchReceiverOf;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use openraft::raft::{VoteRequest, VoteResponse};
use parking_lot::Mutex;
use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// The pause in pre-votes, as a multiple of the sync's duration. Up to three more syncs follow before a new leader has
/// its lease: its committed vote, the follower's copy of that vote, and the first entry.
const PAUSE_SYNCS: u32 = 4;
/// The longest pause in pre-votes, in election timeouts.
const PAUSE_TIMEOUTS_MAX: u32 = 10;
/// How long a candidate waits for the voters' syncs, in election timeouts.
const ADVANCE_TIMEOUTS_MAX: u32 = 6;

type Metrics = WatchReceiverOf<RaftTypes, RaftServerMetrics<RaftTypes>>;

/// Tracks the vote syncs of one replica.
pub(crate) struct VoteSyncs {
    group: GroupId,
    replica: ReplicaId,
    transport: Arc<dyn Transport>,
    election_timeout: Duration,
    guard: StartGuard,
    stopping: watch::Receiver<bool>,
    /// The source of the membership. Empty until openraft has started.
    metrics: OnceLock<Metrics>,
    state: Mutex<State>,
}

#[derive(Clone, Copy)]
enum State {
    Saving(RaftVote),
    Saved { pause_until: Instant },
}

impl VoteSyncs {
    pub(crate) fn new(
        group: GroupId,
        replica: ReplicaId,
        options: &GroupOptions,
        guard: StartGuard,
        stopping: watch::Receiver<bool>,
    ) -> Arc<Self> {
        Arc::new(VoteSyncs {
            group,
            replica,
            transport: Arc::clone(&options.transport),
            election_timeout: options.election_max,
            guard,
            stopping,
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
        *self.state.lock() = State::Saving(vote);
        let began = Instant::now();
        let timed = async { (sync.await, began.elapsed()) };
        let ((saved, took), ()) = tokio::join!(timed, self.request_in_advance(vote, last));
        let pause = (took * PAUSE_SYNCS).min(self.election_timeout * PAUSE_TIMEOUTS_MAX);
        *self.state.lock() = State::Saved { pause_until: Instant::now() + pause };
        saved
    }

    /// Whether an election is probably still waiting for syncs.
    pub(crate) fn pauses_pre_votes(&self) -> bool {
        match *self.state.lock() {
            State::Saving(_) => true,
            State::Saved { pause_until } => Instant::now() < pause_until,
        }
    }

    /// Rejects a request that conflicts with the vote being saved. openraft handles no message during a save, so two
    /// candidates would otherwise wait for each other.
    pub(crate) fn reject_rival(&self, request: &VoteRequest<RaftTypes>) -> Option<VoteResponse<RaftTypes>> {
        let State::Saving(vote) = *self.state.lock() else { return None };
        let (own, other) = (vote.leader_id, request.vote.leader_id);
        (other != own && other.term <= own.term).then(|| VoteResponse::new(vote, None, false))
    }

    /// If `vote` starts this replica's campaign, sends it to the other voters and waits for a majority to respond.
    async fn request_in_advance(&self, vote: RaftVote, last: Option<RaftLogId>) {
        let campaigns = !vote.committed && vote.leader_id.voted_for == self.replica.0 && self.guard.left().is_none();
        let Some(metrics) = self.metrics.get().filter(|_| campaigns) else { return };
        let members = Arc::clone(&metrics.borrow_watched().membership_config);
        let (group, kind, within) = (self.group, MessageKind::Vote, self.election_timeout * ADVANCE_TIMEOUTS_MAX);
        let request = VoteRequest::new(vote, last);
        let requests: FuturesUnordered<_> = members
            .nodes()
            .filter(|(id, _)| **id != self.replica.0 && members.voter_ids().any(|voter| voter == **id))
            .map(|(id, member)| {
                let peer = Peer { group, replica: ReplicaId(*id), node: member.node };
                let body = vote_request(Envelope { group, from: self.replica, to: peer.replica }, kind, &request);
                self.transport.request(peer, kind, body, within)
            })
            .collect();
        let needed = requests.len().div_ceil(2);
        let responses = requests.filter(|response| std::future::ready(response.is_ok())).take(needed).count();
        let mut stopping = self.stopping.clone();
        tokio::select! {
            biased;
            _ = tokio::time::timeout(within, responses) => {}
            _ = stopping.wait_for(|stopping| *stopping) => {}
        }
    }
}
