//! Decides when a leader sends heartbeats.
//!
//! All groups of a node send them at the same moment, so they share one wake-up, and one write per peer.
//!
//! A leader that gets no responses from a majority pauses them, so that its followers can elect another. openraft's own
//! pause begins when the lease ends, even if the leader sent nothing because it had no CPU. It also holds back the first
//! entry of a new leader on a slow disk.

use crate::group::Group;
use crate::group::config::GroupOptions;
use crate::machine::adapter::MachineAdapter;
use crate::raft_types::{RaftTypes, RaftVote};
use openraft::Raft;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::type_config::TypeConfigExt;
use std::time::Duration;
use tokio::time::Instant;

impl Group {
    /// Starts the pacer as one of openraft's tasks. It ends when the group is stopped or dropped.
    pub(super) fn start_pacer(&self, options: &GroupOptions) {
        let pacing = pace(self.raft.clone(), options.clone());
        let mut stopping = self.stopping.subscribe();
        drop(RaftTypes::spawn(async move {
            tokio::select! {
                biased;
                _ = stopping.wait_for(|stopping| *stopping) => {}
                () = pacing => {}
            }
        }));
    }
}

async fn pace(raft: Raft<RaftTypes, MachineAdapter>, options: GroupOptions) {
    let this = *raft.node_id();
    let is_elected = |vote: RaftVote| vote.committed && vote.leader_id.voted_for == this;
    let mut votes = raft.watch_vote_progress();
    let metrics = raft.metrics();
    let mut last_lease: Option<(Option<RaftVote>, _)> = None;
    let mut silence = Duration::ZERO;
    while let Ok(vote) = votes.wait_until(|vote| vote.is_some_and(is_elected)).await {
        if last_lease.is_none_or(|(last_vote, _)| last_vote != vote) {
            crate::metrics::elections_won().increment(1);
        }
        let began = Instant::now();
        RaftTypes::sleep(options.transport.until_heartbeat(options.heartbeat)).await;

        let lease = (vote, metrics.borrow_watched().last_quorum_acked);
        let is_renewed = last_lease.replace(lease) != Some(lease);
        if is_renewed || metrics.borrow_watched().membership_config.voter_ids().eq([this]) {
            silence = Duration::ZERO;
        }
        // Time in which this task did not run is not silence of the followers.
        silence += began.elapsed().min(2 * options.heartbeat);

        if !is_paused(silence, options.election_max) && raft.trigger().heartbeat().await.is_err() {
            // The owner of the group reports why it stopped.
            return;
        }
    }
}

/// After a lease of silence, pauses and heartbeats alternate. Each pause lasts until every follower has campaigned.
fn is_paused(silence: Duration, lease: Duration) -> bool {
    let pause = 2 * lease;
    silence.checked_sub(lease).is_some_and(|overdue| (overdue.as_nanos() / pause.as_nanos()).is_multiple_of(2))
}
