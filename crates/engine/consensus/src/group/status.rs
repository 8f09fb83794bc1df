//! The status that a replica reports.

use crate::raft_types::RaftTypes;
use anabranch_types::{GroupId, NodeId, ReplicaId};
use openraft::{Instant, RaftMetrics, ServerState};
use std::time::Duration;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Accepts proposals.
    Leader,
    /// Replicates from the leader and votes.
    Follower,
    /// Stands for election.
    Candidate,
    /// Replicates from the leader without voting.
    Learner,
    Stopped,
}

/// The replication progress of another replica, as seen by the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Progress {
    /// The other replica.
    pub replica: ReplicaId,
    /// The last index that it has durably replicated. `None` before its first response.
    pub matched_index: Option<u64>,
    /// Entries of the leader's log that it is not known to have.
    pub lag_entries: u64,
    /// Whether it needs purged entries, and so a snapshot.
    pub needs_snapshot: bool,
    /// The time since its last response. `None` before the first one.
    pub heard_ago: Option<Duration>,
}

/// A healthy replica responds to every heartbeat, so a longer silence suggests that it is down.
const RESPONSIVE_WITHIN: Duration = Duration::from_millis(500);

impl Progress {
    /// Whether the replica has responded recently.
    pub fn is_responsive(&self) -> bool {
        self.heard_ago.is_some_and(|ago| ago <= RESPONSIVE_WITHIN)
    }
}

/// The status of a replica at one point in time.
#[derive(Debug, Clone)]
pub struct GroupStatus {
    pub group: GroupId,
    pub replica: ReplicaId,
    pub role: Role,
    /// The current leader, if known.
    pub leader: Option<ReplicaId>,
    pub term: u64,
    pub last_index: Option<u64>,
    /// The last applied index. Never above the commit index.
    pub applied_index: Option<u64>,
    /// The last flushed index. Never above the applied index.
    pub flushed_index: Option<u64>,
    /// All replicas and their nodes.
    pub members: Vec<(ReplicaId, NodeId)>,
    pub voters: Vec<ReplicaId>,
    /// Whether the membership in `members` and `voters` is committed. Until then another leader may undo it.
    pub is_committed: bool,
    /// Whether the membership is joint. `voters` then contains both the old and the new voters.
    pub is_joint: bool,
    /// The progress of the other replicas. Empty unless this replica leads.
    pub progress: Vec<Progress>,
    pub failure: Option<String>,
}

impl GroupStatus {
    /// The node of `replica`, if it is a member.
    pub fn node_of(&self, replica: ReplicaId) -> Option<NodeId> {
        self.members.iter().find(|(id, _)| *id == replica).map(|(_, node)| *node)
    }

    pub fn leader_node(&self) -> Option<NodeId> {
        self.node_of(self.leader?)
    }
}

impl GroupStatus {
    pub(crate) fn of(group: GroupId, replica: ReplicaId, metrics: &RaftMetrics<RaftTypes>) -> Self {
        let members = &metrics.membership_config;
        let others = metrics.replication.iter().flatten().filter(|(other, _)| **other != replica.0);
        let entries_up_to = |index: Option<u64>| index.map_or(0, |index| index + 1);
        let progress = others.map(|(other, matched)| {
            let matched_index = matched.map(|id| id.index);
            let lag_entries = entries_up_to(metrics.last_log_index).saturating_sub(entries_up_to(matched_index));
            let heard = metrics.heartbeat.as_ref().and_then(|heard| heard.get(other).copied().flatten());
            let heard_ago = heard.map(|heard| heard.elapsed());
            let needs_snapshot = matched_index < metrics.purged.map(|id| id.index);
            Progress { replica: ReplicaId(*other), matched_index, lag_entries, needs_snapshot, heard_ago }
        });

        GroupStatus {
            group,
            replica,
            role: match metrics.state {
                ServerState::Leader => Role::Leader,
                ServerState::Follower => Role::Follower,
                ServerState::Candidate => Role::Candidate,
                ServerState::Learner => Role::Learner,
                ServerState::Shutdown => Role::Stopped,
            },
            leader: metrics.current_leader.map(ReplicaId),
            term: metrics.current_term,
            last_index: metrics.last_log_index,
            applied_index: metrics.last_applied.map(|id| id.index),
            flushed_index: metrics.snapshot.map(|id| id.index),
            members: members.nodes().map(|(id, member)| (ReplicaId(*id), member.node)).collect(),
            voters: members.voter_ids().map(ReplicaId).collect(),
            is_committed: members.log_id() == metrics.committed_membership_config.log_id(),
            is_joint: members.membership().get_joint_config().len() > 1,
            progress: progress.collect(),
            failure: metrics.running_state.as_ref().err().map(ToString::to_string),
        }
    }
}
