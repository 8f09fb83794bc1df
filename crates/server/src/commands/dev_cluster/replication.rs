//! Waits for a new cluster's groups to get their replicas. Until then a record is stored on only one disk.

use super::child::Event;
use super::node::NodePlan;
use anabranch_admin_api::{NodeStatus, ReplicaState};
use anabranch_cli::fetch_status;
use anabranch_runtime::{Env, OnFailure};
use std::time::Duration;
use tokio::sync::mpsc;

/// How often to poll the first node.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Voters per group with three or more nodes. With fewer nodes a group has one (docs/internals/design/membership.md).
const VOTERS: usize = 3;

/// Sends an event once every group on the `first` of `nodes` nodes has all its voters.
pub(super) fn watch(first: &NodePlan, nodes: usize, events: &mpsc::Sender<Event>, env: &Env) {
    let first = first.clone();
    let events = events.clone();
    let task_env = env.clone();
    let voters = if nodes < VOTERS { 1 } else { VOTERS };
    env.tasks.spawn("replicas", OnFailure::Log, async move {
        loop {
            if fetch_status(first.local_api()).await.is_ok_and(|status| is_replicated(&status, voters)) {
                // The receiver is gone if the parent is exiting.
                let _sent = events.send(Event::Replicated).await;
                return;
            }
            task_env.sleep(POLL_INTERVAL).await;
        }
    });
}

fn is_replicated(status: &NodeStatus, voters: usize) -> bool {
    let has = |replicas: &[anabranch_admin_api::ReplicaEntry]| {
        replicas.iter().filter(|replica| replica.state == ReplicaState::Voter).count() >= voters
    };
    // It starts on this node, and only a larger cluster can move it away.
    let has_started = |id| status.nodes.len() > VOTERS || status.groups.iter().any(|group| group.id == id);
    let has_all_groups = voters < VOTERS || status.coordination_group.is_some_and(has_started);
    has_all_groups && !status.groups.is_empty() && status.groups.iter().all(|group| has(&group.replicas))
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_admin_api::{GroupStatus, ReplicaEntry};

    fn status(groups: &[&[ReplicaState]]) -> NodeStatus {
        let replica =
            |state: &ReplicaState| ReplicaEntry { id: 1, node: 1, state: *state, lag_entries: None, down: false };
        let group = |replicas: &&[ReplicaState]| GroupStatus {
            id: 1,
            replicas: replicas.iter().map(replica).collect(),
            leader: None,
            term: 1,
            applied: None,
            flushed: None,
            failure: None,
        };
        NodeStatus { groups: groups.iter().map(group).collect(), coordination_group: Some(1), ..NodeStatus::default() }
    }

    #[test]
    fn a_cluster_is_replicated_when_every_group_has_its_voters() {
        use ReplicaState::{Learner, Voter};
        assert!(!is_replicated(&status(&[]), 1), "nothing is known yet");
        assert!(is_replicated(&status(&[&[Voter], &[Voter, Learner]]), 1));
        assert!(!is_replicated(&status(&[&[Voter, Voter, Voter], &[Voter, Voter, Learner]]), 3));
        assert!(is_replicated(&status(&[&[Voter, Voter, Voter], &[Voter, Voter, Voter, Learner]]), 3));
    }

    #[test]
    fn three_nodes_also_wait_for_the_coordination_group() {
        for coordination_group in [None, Some(2)] {
            let status = NodeStatus { coordination_group, ..status(&[&[ReplicaState::Voter; 3]]) };
            assert!(is_replicated(&status, 1) && !is_replicated(&status, 3));
        }
    }
}
