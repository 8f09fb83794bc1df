//! Triggers a leader's heartbeats at the same moment in all groups of a node.
//!
//! They then share one wake-up, and one write per peer. openraft's own timer has a different phase in each group.

use crate::group::Group;
use crate::group::config::GroupOptions;
use crate::raft_types::{RaftTypes, RaftVote};
use openraft::type_config::TypeConfigExt;
use std::sync::Arc;

impl Group {
    /// Starts the pacer as one of openraft's tasks. It ends when the group is stopped or dropped.
    pub(super) fn start_pacer(&self, options: &GroupOptions) {
        let raft = self.raft.clone();
        let transport = Arc::clone(&options.transport);
        let interval = options.heartbeat;
        let this = self.replica.0;
        let is_elected = move |vote: RaftVote| vote.committed && vote.leader_id.voted_for == this;
        let pace = async move {
            let mut votes = raft.watch_vote_progress();
            while votes.wait_until(|vote| vote.is_some_and(is_elected)).await.is_ok() {
                RaftTypes::sleep(transport.until_heartbeat(interval)).await;
                if raft.trigger().heartbeat().await.is_err() {
                    // The owner of the group reports why it stopped.
                    return;
                }
            }
        };

        let mut stopping = self.stopping.subscribe();
        drop(RaftTypes::spawn(async move {
            tokio::select! {
                biased;
                _ = stopping.wait_for(|stopping| *stopping) => {}
                () = pace => {}
            }
        }));
    }
}
