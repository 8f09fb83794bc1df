//! `anabranch group`: lists and verifies replication groups, and moves replicas.

use super::client::{CallError, Client};
use super::waiting::{Progress, print_progress, wait};
use crate::cli::{ClientArgs, GroupCommand, MoveArgs, Output};
use crate::endpoints::admin::{Comparisons, Empty, GROUP_LIST, GROUP_MOVE, GROUP_VERIFY, GroupList, MoveReplica};
use crate::status::{GroupStatus, ReplicaState, comparisons_to_text, groups_to_text};
use anabranch_runtime::Env;
use serde::Serialize;
use std::time::Duration;

/// How long a node may lag in seeing a move that another node started. The endpoint may lead to several nodes.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(5);

/// The command's JSON output.
#[derive(Debug, Serialize)]
struct Outcome {
    #[serde(flatten)]
    replica: MoveReplica,
    /// Whether the operation is known to be complete. Only `--wait` checks.
    finished: bool,
}

/// Runs `command` and returns its output.
///
/// # Errors
/// [`CallError`].
pub fn group(command: &GroupCommand) -> anyhow::Result<String> {
    Ok(match command {
        GroupCommand::Ls(args) => list(args)?,
        GroupCommand::Verify(args) => verify(args)?,
        GroupCommand::Move(args) => move_replica(args)?,
    })
}

fn list(args: &ClientArgs) -> Result<String, CallError> {
    let groups: GroupList = Client::new(&args.endpoint, &Env::system())?.call(GROUP_LIST, &Empty {})?;
    Ok(match args.output {
        Output::Text => groups_to_text(&groups.groups),
        Output::Json => super::json(&groups),
    })
}

/// Replicas have different state at the same log index, which violates I9.
#[derive(Debug, thiserror::Error)]
#[error("replicas of group {0} differ: stop writing to it and preserve the data directories of its nodes")]
struct ReplicasDiffer(u32);

fn verify(args: &ClientArgs) -> anyhow::Result<String> {
    let Comparisons { groups } = Client::new(&args.endpoint, &Env::system())?.call(GROUP_VERIFY, &Empty {})?;
    if let Some(differing) = groups.iter().find(|group| group.agree == Some(false)) {
        anyhow::bail!(ReplicasDiffer(differing.group));
    }
    Ok(match args.output {
        Output::Text => comparisons_to_text(&groups),
        Output::Json => super::json(&Comparisons { groups }),
    })
}

fn move_replica(args: &MoveArgs) -> anyhow::Result<String> {
    let env = Env::system();
    let client = Client::new(&args.client.endpoint, &env)?;
    let replica = MoveReplica { group: args.group, from: args.from, to: args.to };
    let Empty {} = client.call(GROUP_MOVE, &replica)?;
    if args.wait {
        let begun_at = env.clock.monotonic();
        let poll = || {
            let GroupList { groups } = client.call(GROUP_LIST, &Empty {})?;
            progress(&groups, replica, env.clock.monotonic() - begun_at)
        };
        super::runtime()?.block_on(wait(&env, poll, print_progress))?;
    }
    let MoveReplica { group, from, to } = replica;
    Ok(match (args.client.output, args.wait) {
        (Output::Json, finished) => super::json(&Outcome { replica, finished }),
        (Output::Text, true) => format!("group {group} has moved from node {from} to node {to}\n"),
        (Output::Text, false) => format!("group {group} is moving from node {from} to node {to}\n"),
    })
}

/// Returns the progress of a move that was requested `begun_ago`.
///
/// # Errors
/// [`CallError::Aborted`].
fn progress(groups: &[GroupStatus], replica: MoveReplica, begun_ago: Duration) -> Result<Progress, CallError> {
    let MoveReplica { group, from, to } = replica;
    let Some(status) = groups.iter().find(|status| status.id == group) else {
        return Ok(Progress::At(format!("group {group} is not known yet")));
    };
    let on = |node: u64| status.replicas.iter().find(|replica| replica.node == node);
    let state = |node: u64| on(node).map(|replica| replica.state);
    Ok(Progress::At(match (state(from), state(to)) {
        (None, Some(ReplicaState::Voter)) => return Ok(Progress::Finished),
        (_, Some(ReplicaState::Learner)) => match on(to).and_then(|new| new.lag_entries) {
            Some(lag) => format!("group {group}: the replica on node {to} is {lag} entries behind"),
            None => format!("group {group}: the replica on node {to} is catching up"),
        },
        (Some(ReplicaState::Leaving), Some(ReplicaState::Voter)) => {
            format!("group {group}: the replica on node {to} is a voter, and the one on node {from} is leaving")
        }
        (_, None) if begun_ago < PROPAGATION_TIMEOUT => format!("group {group}: waiting for a replica on node {to}"),
        (_, None | Some(ReplicaState::Leaving)) => {
            let why = "the node left the cluster or did not respond";
            return Err(CallError::Aborted(format!("cannot move group {group} to node {to}: {why}")));
        }
        (Some(ReplicaState::Voter | ReplicaState::Learner), Some(ReplicaState::Voter)) => {
            let why = "the group lost another replica";
            return Err(CallError::Aborted(format!("group {group} keeps its replica on node {from}: {why}")));
        }
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::ReplicaEntry;

    fn group_with(replicas: &[(u64, ReplicaState, Option<u64>)]) -> Vec<GroupStatus> {
        let replica = |(index, (node, state, lag)): (usize, &(u64, ReplicaState, Option<u64>))| ReplicaEntry {
            id: index as u64 + 1,
            node: *node,
            state: *state,
            lag_entries: *lag,
        };
        let replicas = replicas.iter().enumerate().map(replica).collect();
        vec![GroupStatus { id: 4, replicas, leader: None, term: 1, applied: None, flushed: None, failure: None }]
    }

    #[test]
    fn every_step_of_a_move_is_reported() {
        use ReplicaState::{Learner, Leaving, Voter};
        let replica = MoveReplica { group: 4, from: 1, to: 3 };
        let (old, other) = ((1, Leaving, Some(0)), (2, Voter, Some(0)));
        for (replicas, reported) in [
            (vec![old, other, (3, Learner, None)], "is catching up"),
            (vec![old, other, (3, Learner, Some(120))], "120 entries behind"),
            (vec![old, other, (3, Voter, Some(0))], "the one on node 1 is leaving"),
        ] {
            let told_so_far = progress(&group_with(&replicas), replica, PROPAGATION_TIMEOUT);
            let Ok(Progress::At(text)) = told_so_far else { panic!("{replicas:?}") };
            assert!(text.contains(reported), "{text}");
        }
        let moved = progress(&group_with(&[other, (3, Voter, Some(0))]), replica, Duration::ZERO);
        assert!(matches!(moved, Ok(Progress::Finished)), "{moved:?}");
        assert!(matches!(progress(&[], replica, PROPAGATION_TIMEOUT), Ok(Progress::At(_))));
    }

    #[test]
    fn waiting_for_an_aborted_move_fails() {
        use ReplicaState::{Leaving, Voter};
        let replica = MoveReplica { group: 4, from: 1, to: 3 };
        let (old, other) = ((1, Voter, Some(0)), (2, Voter, Some(0)));
        for (replicas, reported) in [
            (vec![old, other], "cannot move group 4 to node 3"),
            (vec![old, other, (3, Leaving, None)], "cannot move group 4 to node 3"),
            (vec![old, (3, Voter, Some(0))], "keeps its replica on node 1"),
        ] {
            let error = progress(&group_with(&replicas), replica, PROPAGATION_TIMEOUT).expect_err("it was given up");
            assert!(!error.is_retryable() && error.to_string().contains(reported), "{error}");
        }
    }

    #[test]
    fn a_move_that_a_node_has_not_seen_yet_is_not_reported_as_aborted() {
        let replica = MoveReplica { group: 4, from: 1, to: 3 };
        let before = group_with(&[(1, ReplicaState::Voter, Some(0)), (2, ReplicaState::Voter, Some(0))]);
        let reported = progress(&before, replica, Duration::from_millis(20));
        assert!(matches!(reported, Ok(Progress::At(_))), "{reported:?}");
    }
}
