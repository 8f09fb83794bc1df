//! Replaces openraft's ticks while a group has a leader.
//!
//! openraft wakes each replica five times per heartbeat, each at its own phase, to check two deadlines. The pacer wakes
//! once per heartbeat, at the same moment in all groups of a node. A leader then sends its heartbeats, which share one
//! write per peer. A follower turns the ticks on before an election can be due, so openraft still times the elections.

use crate::group::config::GroupOptions;
use crate::machine::adapter::MachineAdapter;
use crate::raft_types::RaftTypes;
use crate::transport::Transport;
use openraft::Raft;
use openraft::alias::InstantOf;
use openraft::errors::Fatal;
use openraft::type_config::TypeConfigExt;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

struct Pacer {
    raft: Raft<RaftTypes, MachineAdapter>,
    transport: Arc<dyn Transport>,
    heartbeat: Duration,
    /// How long after a leader's message the ticks may stay off. No election starts within `election_min` of it, even
    /// if a leadership transfer has ended the lease, and the next check is up to a heartbeat late.
    quiet_for: Duration,
}

/// Starts the pacer of `raft`, as one of openraft's tasks. It ends when `stopping` is set or closed.
pub(super) fn start(
    raft: Raft<RaftTypes, MachineAdapter>,
    options: &GroupOptions,
    mut stopping: watch::Receiver<bool>,
) {
    let (heartbeat, quiet_for) = (options.heartbeat, options.election_min.saturating_sub(options.heartbeat));
    let pacer = Pacer { raft, transport: Arc::clone(&options.transport), heartbeat, quiet_for };
    drop(RaftTypes::spawn(async move {
        tokio::select! {
            biased;
            _ = stopping.wait_for(|stopping| *stopping) => {}
            // The owner of the group reports why it stopped.
            _ = pacer.run() => {}
        }
    }));
}

impl Pacer {
    async fn run(&self) -> Result<Infallible, Fatal<RaftTypes>> {
        let mut quiet_until = RaftTypes::now();
        loop {
            RaftTypes::sleep(self.transport.until_heartbeat(self.heartbeat)).await;
            let now = RaftTypes::now();
            if self.raft.is_leader() {
                self.raft.runtime_config().tick(false);
                self.raft.trigger().heartbeat().await?;
                quiet_until = now;
            } else if now >= quiet_until {
                quiet_until = self.leader_heard_at().await?.map_or(now, |heard_at| heard_at + self.quiet_for);
                self.raft.runtime_config().tick(now >= quiet_until);
            }
        }
    }

    /// When another replica last renewed its lease here. `None` during an election.
    async fn leader_heard_at(&self) -> Result<Option<InstantOf<RaftTypes>>, Fatal<RaftTypes>> {
        let this = *self.raft.node_id();
        let heard_at = self.raft.with_raft_state(move |state| {
            let vote = state.vote_ref();
            state.vote_last_modified().filter(|_| vote.committed && vote.leader_id.voted_for != this)
        });
        heard_at.await
    }
}
