//! Makes a node the leader of a group while its catalog still lists a replica that the group has removed.

use crate::cluster::Cluster;
use crate::faults::Kind;
use crate::ledger::Caller;
use crate::node::Serving;
use crate::plan::Plan;
use crate::run::{pass, until};
use anabranch_catalog::RemoveReplica;
use anabranch_cluster::{StorageNode, propose};
use anabranch_types::{GroupId, NodeId, ReplicaId};
use anyhow::{Context, ensure};
use std::sync::Arc;
use std::time::Duration;

/// Long enough for a removal, and for the new leader's first steps.
const STEP_TIME: Duration = Duration::from_secs(3);

/// An election may spoil the scenario, and then the run passes.
///
/// # Errors
/// The removed replica is back in its group, the cluster did not recover in time, or [`Cluster::step`] failed.
pub fn lead_with_a_stale_catalog(cluster: &mut Cluster, plan: &Plan) -> anyhow::Result<()> {
    until(cluster, "the cluster is healthy", plan.liveness, Cluster::is_healthy)?;
    let map = cluster.newest_map().context("no node serves")?;
    let leaders = cluster.leaders().context("a node does not serve")?;
    let controller = leaders[&GroupId::METADATA];
    let Some(group) = map.data_groups().find(|group| leaders[&group.id] != controller) else { return Ok(()) };
    let mut followers: Vec<_> = group.members().filter(|member| member.node != leaders[&group.id]).collect();
    followers.sort_by_key(|member| member.node == controller);
    let stale = followers[0];
    let removed = followers[1].id;
    let number = |node: NodeId| cluster.number_of(|serving| serving.node == node).context("a node does not serve");
    let caller = Caller { plan, port: cluster.nodes[number(leaders[&group.id])? - 1].port.clone() };
    let sides = [vec![number(controller)?], vec![number(stale.node)?]];

    cluster.begin_until_healed(Kind::Bridge { sides });
    caller.call_each(cluster, "a removal is requested", vec![(group.id, removed)], remove)?;
    pass(cluster, STEP_TIME)?;
    caller.call_each(cluster, "a transfer is requested", vec![(group.id, stale.id)], transfer)?;
    pass(cluster, STEP_TIME)?;
    cluster.heal();
    until(cluster, "the cluster is healthy after a stale leader", plan.liveness, Cluster::is_healthy)?;

    let map = cluster.newest_map().context("no node serves")?;
    let is_listed = map.group(group.id).is_none_or(|group| group.replica(removed).is_some());
    let holder = cluster.number_of(|serving| {
        serving.storage.reports().iter().flat_map(|report| &report.members).any(|member| member.replica == removed)
    });
    ensure!(is_listed || holder.is_none(), "the removed replica {removed} is back in group {}", group.id);
    Ok(())
}

async fn remove(serving: Arc<Serving>, (group, replica): (GroupId, ReplicaId)) -> anyhow::Result<()> {
    let outcome = propose(&serving.catalog, &RemoveReplica { group, replica }).await?;
    tracing::info!(?outcome, "requested the removal of a replica");
    Ok(())
}

async fn transfer(serving: Arc<Serving>, (group, to): (GroupId, ReplicaId)) -> anyhow::Result<()> {
    let outcome = serving.storage.transfer_leader(group, to).await;
    tracing::info!(?outcome, "requested a transfer to the node with a stale catalog");
    Ok(())
}
