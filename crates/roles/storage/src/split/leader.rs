//! The steps of the parent's leader. They run in a task of their own, so that no caller can leave the group frozen.

use super::hold::Hold;
use super::is_pending_child;
use crate::hosted_group::HostedGroup;
use crate::local_replica::LocalReplica;
use crate::metrics;
use anabranch_cluster::{NodeError, SplitCall, SplitVerdict, call_within};
use anabranch_runtime::OnFailure;
use anabranch_shard::{Split, SplitStage};
use anabranch_types::{GroupId, NodeId};
use futures::future::try_join_all;
use std::sync::Arc;
use std::time::Duration;

/// How long a call waits for the verdict. It is below the router's timeout of an attempt.
const VERDICT_WAIT: Duration = Duration::from_secs(1);
/// The moved shards serve nothing until the catalog commits the split. Without a call for this long, it may be down.
const CALLER_SILENCE_MAX: Duration = Duration::from_secs(3);
const MEMBER_TIMEOUT: Duration = Duration::from_secs(3);
/// How long the members may take to fork and open their stores. Writes continue meanwhile.
const FORK_TIMEOUT: Duration = Duration::from_secs(60);
/// How long writes wait for a lagging member. The freeze follows at once, and both must fit into two seconds.
const CATCH_UP_PAUSE: Duration = Duration::from_millis(750);
/// Writes flow for this long between two pauses, so that no call meets both.
const CATCH_UP_INTERVAL: Duration = Duration::from_secs(5);
const CATCH_UP_ATTEMPTS: u32 = 3;
/// How long a frozen group waits for the seeds, which need one round trip and one sync.
const FROZEN_MAX: Duration = Duration::from_secs(1);

const ABANDONED: &str = "the group's leader changed or restarted during the split";

/// Why the leader's task ends without `Finish`.
enum Stop {
    Cancel(String),
    /// The next call continues the split, perhaps on another leader.
    Postpone,
}

impl From<NodeError> for Stop {
    fn from(_: NodeError) -> Self {
        Stop::Postpone
    }
}

pub(super) async fn run(host: &Arc<HostedGroup>, child: GroupId) -> Result<SplitVerdict, NodeError> {
    host.check_leader()?;
    *host.splits().requested_at.lock() = host.monotonic();
    if host.split_stage(child).is_none() {
        spawn(host, child);
    }
    // An applied verdict is committed, so it needs no barrier.
    let decided = host.group().wait_status(|_| verdict(host, child) != SplitVerdict::Pending);
    drop(tokio::time::timeout(VERDICT_WAIT, decided).await);
    Ok(verdict(host, child))
}

pub(super) async fn cancel(host: &HostedGroup, child: GroupId, reason: String) -> Result<SplitVerdict, NodeError> {
    host.check_leader()?;
    if verdict(host, child) == SplitVerdict::Pending {
        *host.splits().cancelled.lock() = Some((child, reason.clone()));
        log(host, &Split::Cancel { child }).await?;
        if host.split_stage(child) == Some(SplitStage::Cancelled) {
            tracing::info!(group = %host.id(), %child, reason, "the group cancelled a split");
            metrics::splits("cancelled").increment(1);
        }
    }
    Ok(verdict(host, child))
}

/// Ends a freeze that no task of this leader watches. Call it periodically.
pub(crate) fn cancel_abandoned(host: &Arc<HostedGroup>) {
    if host.is_leader()
        && let Some(child) = host.frozen_for()
    {
        spawn(host, child);
    }
}

fn verdict(host: &HostedGroup, child: GroupId) -> SplitVerdict {
    match host.split_stage(child) {
        None | Some(SplitStage::Frozen) => SplitVerdict::Pending,
        Some(SplitStage::Finished) => SplitVerdict::Finished,
        Some(SplitStage::Cancelled) => {
            let known = host.splits().cancelled.lock().clone().filter(|(own, _)| *own == child);
            SplitVerdict::Cancelled { reason: known.map_or_else(|| ABANDONED.to_owned(), |(_, reason)| reason) }
        }
    }
}

/// Starts the leader's task, unless it is running.
fn spawn(host: &Arc<HostedGroup>, child: GroupId) {
    let Ok(leading) = Arc::clone(&host.splits().leading).try_lock_owned() else { return };
    let own = Arc::clone(host);
    host.env().tasks.spawn_until_stopped("split", OnFailure::ShutDown, async move {
        if let Err(Stop::Cancel(reason)) = lead(&own, child).await
            && let Err(error) = cancel(&own, child, reason).await
        {
            tracing::debug!(group = %own.id(), %child, %error, "the next leader decides the split");
        }
        drop(leading);
    });
}

async fn lead(host: &HostedGroup, child: GroupId) -> Result<(), Stop> {
    host.read_barrier().await?;
    if host.split_stage(child).is_some() {
        return Err(Stop::Cancel(ABANDONED.to_owned()));
    }
    let view = host.view().ok_or(Stop::Postpone)?;
    let view = view.wait_within(VERDICT_WAIT, |view| is_pending_child(&view.map, child)).await.ok_or(Stop::Postpone)?;
    let split = view.map.split_of(host.id()).filter(|split| split.child.id == child).ok_or(Stop::Postpone)?;
    if !host.shared().state.read().is_indexed() {
        return Err(Stop::Cancel("the group is still indexing the records of an earlier version".to_owned()));
    }
    let nodes: Vec<NodeId> = split.child.replicas.iter().map(|replica| replica.node).collect();
    #[cfg(feature = "planted-bugs")]
    let nodes = match anabranch_runtime::planted::Bug::FinishesWithOneSeed {
        bug if anabranch_runtime::planted::is_planted(bug) => host.group().status().leader_node().into_iter().collect(),
        _ => nodes,
    };
    await_all(host, &nodes, SplitCall::AwaitIndex(child, 0), FORK_TIMEOUT).await?;

    let hold = catch_up(host, &nodes, child).await?;
    log(host, &Split::Freeze { child, shards: split.shards.clone() }).await?;
    tracing::debug!(group = %host.id(), %child, "the group is frozen for a split");
    await_all(host, &nodes, SplitCall::AwaitSeed(child), FROZEN_MAX).await?;
    log(host, &Split::Finish { child }).await?;
    if host.split_stage(child) == Some(SplitStage::Finished) {
        tracing::info!(group = %host.id(), %child, held = ?hold.elapsed(), "the group finished a split");
        metrics::splits("finished").increment(1);
        host.forget_absent_shards();
    }
    Ok(())
}

/// Holds the writes once every seed is close to this replica, and the catalog's controller is waiting for the verdict.
async fn catch_up<'a>(host: &'a HostedGroup, nodes: &[NodeId], child: GroupId) -> Result<Hold<'a>, Stop> {
    let applied = || SplitCall::AwaitIndex(child, host.group().status().applied_index.unwrap_or_default());
    let mut attempts = 0;
    loop {
        let reached = try_join_all(nodes.iter().map(|node| query(host, *node, applied()))).await?;
        if host.monotonic() > *host.splits().requested_at.lock() + CALLER_SILENCE_MAX {
            return Err(Stop::Postpone);
        }

        let lagging = nodes.iter().zip(reached).find(|(_, has_reached)| !has_reached).map(|(node, _)| *node);
        let hold = host.hold_writes().await;
        let Some(node) = lagging else { return Ok(hold) };
        let all = try_join_all(nodes.iter().map(|node| await_one(host, *node, applied())));
        if let Ok(result) = tokio::time::timeout(CATCH_UP_PAUSE, all).await {
            return result.map(|_| hold);
        }

        drop(hold);
        attempts += 1;
        if attempts == CATCH_UP_ATTEMPTS {
            let reason = format!("node {node} cannot keep up with the writes: check its link and its disk");
            return Err(Stop::Cancel(reason));
        }
        host.env().sleep(CATCH_UP_INTERVAL).await;
    }
}

async fn await_one(host: &HostedGroup, node: NodeId, call: SplitCall) -> Result<(), Stop> {
    while !query(host, node, call).await? {}
    Ok(())
}

async fn await_all(host: &HostedGroup, nodes: &[NodeId], call: SplitCall, within: Duration) -> Result<(), Stop> {
    let one = |node: NodeId| async move {
        let late = |_| Stop::Cancel(format!("node {node} did not write its copy within {within:?}"));
        tokio::time::timeout(within, await_one(host, node, call)).await.map_err(late)?
    };
    try_join_all(nodes.iter().copied().map(one)).await.map(drop)
}

/// Whether the seed on `node` has got as far as `call` requires.
async fn query(host: &HostedGroup, node: NodeId, call: SplitCall) -> Result<bool, Stop> {
    host.check_leader()?;
    let silent = || Stop::Cancel(format!("the replica on node {node} does not respond"));
    let member = host.router().and_then(|router| router.node(node)).ok_or_else(silent)?;
    match call_within(host.env(), MEMBER_TIMEOUT, member.split(host.id(), call)).await {
        Some(Ok(SplitVerdict::Finished)) => Ok(true),
        Some(Ok(SplitVerdict::Pending)) => Ok(false),
        Some(Ok(SplitVerdict::Cancelled { reason })) => Err(Stop::Cancel(format!("on node {node}: {reason}"))),
        Some(Err(_)) | None => Err(silent()),
    }
}

/// Passes the hold on writes. A full log must not keep the group frozen, so it uses the reserve.
pub(crate) async fn log(replica: &LocalReplica, step: &Split) -> Result<(), NodeError> {
    replica.group().propose_freeing(step.encode()).await.map(drop).map_err(|error| replica.propose_failed(error))
}
