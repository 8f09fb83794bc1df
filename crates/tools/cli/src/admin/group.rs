//! `anabranch group`: lists and verifies replication groups, and moves replicas.

use super::ClientArgs;
use super::balance::{SplitArgs, split};
use super::client::CallError;
use super::recover::{RecoverArgs, recover};
use super::text::{comparisons_to_text, groups_to_text};
use super::waiting::{Progress, wait_at_most};
use crate::output::note;
use anabranch_admin_api::{
    Comparison, Comparisons, Empty, GROUP_LIST, GROUP_MOVE, GROUP_VERIFY, GroupList, GroupStatus, MoveReplica,
    ReplicaState,
};
use anabranch_runtime::Env;
use clap::{Args, Subcommand, value_parser};
use serde::Serialize;
use std::time::Duration;

/// How long a node may lag in seeing a move that another node started. The endpoint may lead to several nodes.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Subcommand)]
pub enum GroupCommand {
    /// List the groups, with their leaders and replicas.
    Ls(ClientArgs),
    /// Compare the applied state of each group's replicas. Exits with 1 if they differ, or too few respond.
    Verify(ClientArgs),
    /// Move a replica of a group from one node to another.
    Move(MoveArgs),
    /// Give half of a data group's shards to a new group on the same nodes. Exits with 1 if the split is cancelled.
    Split(SplitArgs),
    /// Continue the groups that have lost their majority for ever, or whose disks were restored. Prints what may be lost, and asks first.
    Recover(RecoverArgs),
}

#[derive(Debug, Clone, Args)]
pub struct MoveArgs {
    /// ID of a data group. The catalog cannot be moved: it has a replica on every node.
    #[arg(value_name = "GROUP", value_parser = data_group)]
    group: u32,
    /// ID of the node that holds the replica.
    #[arg(long, value_name = "NODE", value_parser = value_parser!(u64).range(1..))]
    from: u64,
    /// ID of the node to move the replica to.
    #[arg(long, value_name = "NODE", value_parser = value_parser!(u64).range(1..))]
    to: u64,
    /// Wait for completion and report progress on stderr.
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    client: ClientArgs,
}

fn data_group(text: &str) -> Result<u32, &'static str> {
    let rule = "expected a data group ID of 1 or more; the catalog has a replica on every node and cannot be moved";
    text.parse().ok().filter(|group| *group > 0).ok_or(rule)
}

/// The command's JSON output.
#[derive(Debug, Serialize)]
struct Outcome {
    #[serde(flatten)]
    replica: MoveReplica,
    /// Whether the operation is known to be complete. Only `--wait` checks.
    finished: bool,
}

pub(super) async fn run(command: GroupCommand) -> anyhow::Result<()> {
    match command {
        GroupCommand::Ls(args) => {
            let list: GroupList = args.client()?.call(GROUP_LIST, &Empty {}).await?;
            args.print(&list, &groups_to_text(&list.groups))
        }
        GroupCommand::Verify(args) => verify(&args).await,
        GroupCommand::Move(args) => move_replica(&args).await,
        GroupCommand::Split(args) => split(&args).await,
        GroupCommand::Recover(args) => recover(&args).await,
    }
}

/// Replicas have different state at the same log index, which violates I9.
#[derive(Debug, thiserror::Error)]
#[error("replicas of group {0} differ: stop writing to it and preserve the data directories of its nodes")]
struct ReplicasDiffer(u32);

async fn verify(args: &ClientArgs) -> anyhow::Result<()> {
    let compared: Comparisons = args.client()?.call(GROUP_VERIFY, &Empty {}).await?;
    if let Some(differing) = compared.groups.iter().find(|group| group.agree == Some(false)) {
        anyhow::bail!(ReplicasDiffer(differing.group));
    }
    args.print(&compared, &comparisons_to_text(&compared.groups))?;
    if let Some(silent) = compared.groups.iter().find(|group| group.replicas.is_empty()) {
        anyhow::bail!("no replica of group {} responds: run `anabranch health`", silent.group);
    }
    let undecided = compared.groups.iter().filter(|group| group.agree.is_none());
    let (alone, partial): (Vec<_>, Vec<_>) = undecided.partition(|group| group.replicas.len() == 1);
    let names = |groups: &[&Comparison]| {
        groups.iter().map(|group| format!("group {}", group.group)).collect::<Vec<_>>().join(", ")
    };
    if !partial.is_empty() {
        note(&format!("Not fully compared, because a replica is busy or does not respond: {}.", names(&partial)));
    }
    anyhow::ensure!(
        alone.is_empty(),
        "cannot compare {}: only one replica responds. Run `anabranch health`",
        names(&alone)
    );
    Ok(())
}

async fn move_replica(args: &MoveArgs) -> anyhow::Result<()> {
    let client = args.client.client()?;
    let env = Env::system();
    let MoveArgs { group, from, to, wait, .. } = *args;
    let replica = MoveReplica { group, from, to };
    let Empty {} = client.call(GROUP_MOVE, &replica).await?;
    if wait {
        let begun_at = env.clock.monotonic();
        let poll = async || {
            let GroupList { groups } = client.call(GROUP_LIST, &Empty {}).await?;
            progress(&groups, replica, env.clock.monotonic() - begun_at)
        };
        wait_at_most(None, &env, poll).await?;
    }
    let text = format!("group {group} {} from node {from} to node {to}", if wait { "has moved" } else { "is moving" });
    args.client.print(&Outcome { replica, finished: wait }, &text)
}

/// Returns the progress of a move that was requested `begun_ago`.
///
/// # Errors
/// [`CallError::Aborted`].
fn progress(groups: &[GroupStatus], replica: MoveReplica, begun_ago: Duration) -> Result<Progress, CallError> {
    let MoveReplica { group, from, to } = replica;
    let Some(status) = groups.iter().find(|status| status.id == group) else {
        if begun_ago > PROPAGATION_TIMEOUT {
            return Err(CallError::Aborted(format!("group {group} was retired, because it had no shards")));
        }
        return Ok(Progress::At(format!("group {group} is not known yet")));
    };
    let on = |node: u64| status.replicas.iter().find(|replica| replica.node == node);
    let state = |node: u64| on(node).map(|replica| replica.state);
    Ok(Progress::At(match (state(from), state(to)) {
        (None, Some(ReplicaState::Voter)) => return Ok(Progress::Finished),
        (_, Some(ReplicaState::Learner)) => match on(to).and_then(|new| new.lag_entries) {
            Some(1) => format!("group {group}: the replica on node {to} is 1 entry behind"),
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
    use anabranch_admin_api::ReplicaEntry;

    #[test]
    fn the_catalog_group_cannot_be_moved() {
        assert_eq!(data_group("4").ok(), Some(4));
        for text in ["catalog", "0", "-1", "four"] {
            assert!(data_group(text).is_err(), "{text}");
        }
    }

    fn group_with(replicas: &[(u64, ReplicaState, Option<u64>)]) -> Vec<GroupStatus> {
        let replica = |(index, (node, state, lag)): (usize, &(u64, ReplicaState, Option<u64>))| ReplicaEntry {
            id: index as u64 + 1,
            node: *node,
            state: *state,
            lag_entries: *lag,
            down: false,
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
        assert!(progress(&[], replica, 2 * PROPAGATION_TIMEOUT).is_err(), "the group was retired");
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
