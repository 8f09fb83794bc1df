//! Implements the admin operations on a node, mostly through the catalog.

mod balancing;
mod confirm_clock;
mod health;
mod hot_shards;
mod recovery;
mod report;
mod survivors;
mod usage;

pub use report::Reporter;
pub use survivors::{RecoveryParts, ReplicaStart};

use crate::monitor::{Survey, Surveyor};
use crate::operations::{OperationError, OperationFuture, Operations, ReplicaMove};
use crate::upgrade::Upgrade;
use anabranch_admin_api::{
    AppliedState, COMPARE_MAX, ClockPlan, ClusterHealth, Comparison, GroupStatus, HotShards, NodeEntry, NodeList,
    NodeState, RecoverGroups, RecoveryStatus, ReplicaEntry, ReplicaState, Split, SplitGroup, SplitState,
    UpgradeFinished,
};
use anabranch_catalog::{Command, Group, MoveReplica, NodeRole, Replica, ReplicaState as ReplicaPlace, SetNodeState};
use anabranch_cluster::{
    MetadataNode, MetadataRouter, NodeError, Router, StateHash, UsageDetail, ViewWatch, collect_reports, collect_usage,
    leaders_of, propose,
};
use anabranch_gateway::Gateway;
use anabranch_metadata::Metadata;
use anabranch_runtime::Env;
use anabranch_types::{GroupId, NodeId, Timestamp};
use hot_shards::hot_shards;
use report::{group_status, node_entry, with_profile};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

/// How long a node may take to report on its replicas.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a change may wait for the catalog. A client waits 10 s for the whole call, and then blames this node.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);
/// How many times to sample a busy group's replicas to catch them at the same log index.
const COMPARE_ATTEMPTS: u32 = 20;
/// The pause between two samples.
const COMPARE_PAUSE: Duration = Duration::from_millis(100);
/// Clients wait for at least `COMPARE_MAX`.
const _: () = assert!(
    (REPORT_TIMEOUT.as_millis() + COMPARE_PAUSE.as_millis()) * COMPARE_ATTEMPTS as u128 <= COMPARE_MAX.as_millis(),
);

/// Carries out operations through the catalog.
#[derive(Clone)]
pub struct NodeOperations {
    pub this: NodeId,
    pub view: ViewWatch,
    pub router: Router,
    pub gateway: Gateway,
    pub metadata: MetadataRouter,
    pub own_metadata: Metadata,
    pub upgrade: Arc<Upgrade>,
    pub recovery: RecoveryParts,
    /// False for a development node that no other node can join.
    pub expects_redundancy: bool,
    pub env: Env,
}

impl Operations for NodeOperations {
    fn health(&self) -> OperationFuture<'_, ClusterHealth> {
        Box::pin(async move { Ok(self.assess_health().await) })
    }

    fn nodes(&self) -> OperationFuture<'_, NodeList> {
        Box::pin(async move {
            let view = self.view.load();
            let map = &view.map;
            let nodes = map.nodes().map(|node| node.id).collect();
            let usage = collect_usage(&self.router, nodes, UsageDetail::Groups, REPORT_TIMEOUT);
            let (reports, usage) = tokio::join!(collect_reports(&self.router, map, REPORT_TIMEOUT), usage);
            let leaders = leaders_of(&reports);
            let leads = |node: NodeId| leaders.values().filter(|(leader, _)| *leader == node).count();
            // What an unresponsive node leads is unknown, unless every group has a known leader.
            let all_known = leaders.len() + 1 == map.groups().count();
            let vitals = self.own_metadata.vitals().all(self.this, self.env.clock.monotonic());
            let entry = |node: &anabranch_catalog::Node| {
                let known = all_known || reports.contains_key(&node.id);
                let leads = known.then(|| u32::try_from(leads(node.id)).ok()).flatten();
                let pid = (node.id == self.this).then(std::process::id);
                let entry = node_entry(node, map, !reports.contains_key(&node.id), usage.get(&node.id));
                let entry = with_profile(entry, node, self.this, &vitals);
                NodeEntry { pid, leads, feature_level: Some(self.upgrade.build_level(node)), ..entry }
            };
            Ok(NodeList { nodes: map.nodes().map(entry).collect(), cluster_feature_level: Some(view.feature_level) })
        })
    }

    fn set_node_state(&self, node: NodeId, state: NodeState) -> OperationFuture<'_, ()> {
        Box::pin(async move {
            let state = match state {
                NodeState::Active => anabranch_catalog::NodeState::Active,
                NodeState::Draining => anabranch_catalog::NodeState::Draining,
                NodeState::Decommissioning => anabranch_catalog::NodeState::Decommissioning,
                NodeState::Lost => {
                    return Err(OperationError::Rejected(
                        "the state lost cannot be set: a node becomes lost when a new node takes its address"
                            .to_owned(),
                    ));
                }
            };
            let known = self.view.load().map.node(node).map(|node| node.incarnation);
            let incarnation = known.ok_or_else(|| OperationError::NotFound(format!("node {node}")))?;
            self.change(&SetNodeState { node, incarnation, state }).await.map(drop)
        })
    }

    fn scale_in(&self, node: NodeId) -> OperationFuture<'_, ()> {
        Box::pin(async move {
            let view = self.view.load();
            let known = view.map.node(node).ok_or_else(|| OperationError::NotFound(format!("node {node}")))?;
            if known.state.keeps_replicas() {
                let was_draining = known.state == anabranch_catalog::NodeState::Draining;
                let state = anabranch_catalog::NodeState::ScalingIn { was_draining };
                self.change(&SetNodeState { node, incarnation: known.incarnation, state }).await?;
            }
            Ok(())
        })
    }

    fn groups(&self) -> OperationFuture<'_, Vec<GroupStatus>> {
        Box::pin(async move {
            let survey = self.survey().await;
            let catalog = self.own_metadata.report();
            let status = |group: &Group| {
                let (confirmed, any) = match group.id {
                    GroupId::METADATA => (survey.catalog_version.map(|_| &catalog), Some(&catalog)),
                    id => (survey.leader(group), survey.reports.keys().find_map(|node| survey.report(*node, id))),
                };
                let status = confirmed.or(any).map_or_else(|| unknown(group), |report| group_status(report.clone()));
                let leader = status.leader.filter(|_| confirmed.is_some());
                as_recorded(group, GroupStatus { leader, ..status }, &survey)
            };
            Ok(survey.map.groups().map(status).collect())
        })
    }

    fn compare(&self) -> OperationFuture<'_, Vec<Comparison>> {
        Box::pin(async move {
            let view = self.view.load();
            let rows = view.map.groups().filter(|group| group.id != GroupId::METADATA);
            Ok(futures::future::join_all(rows.map(|row| self.compare_group(row))).await)
        })
    }

    fn hot_shards(&self) -> OperationFuture<'_, HotShards> {
        Box::pin(async move {
            let map = &self.view.load().map;
            Ok(hot_shards(map, &self.router, &self.gateway, &self.env, REPORT_TIMEOUT).await)
        })
    }

    fn confirm_clock(&self, now: Timestamp, is_dry_run: bool) -> OperationFuture<'_, ClockPlan> {
        Box::pin(self.confirm(now, is_dry_run))
    }

    fn finish_upgrade(&self) -> OperationFuture<'_, UpgradeFinished> {
        Box::pin(async move { Ok(UpgradeFinished { cluster_feature_level: self.upgrade.finish().await? }) })
    }

    fn recover_groups(&self, request: RecoverGroups) -> OperationFuture<'_, RecoveryStatus> {
        Box::pin(self.recover(request, true))
    }

    fn split_group(&self, request: SplitGroup) -> OperationFuture<'_, Split> {
        Box::pin(self.begin_split(request))
    }

    fn split_state(&self, split: Split) -> OperationFuture<'_, SplitState> {
        Box::pin(self.await_split(split))
    }

    fn set_balancing(&self, is_paused: bool) -> OperationFuture<'_, ()> {
        Box::pin(self.switch_balancing(is_paused))
    }

    fn move_replica(&self, replica: ReplicaMove) -> OperationFuture<'_, ()> {
        Box::pin(async move {
            let ReplicaMove { group, from, to } = replica;
            let view = self.view.load();
            let row = view.map.group(group).filter(|row| row.id != GroupId::METADATA);
            let row = row.ok_or_else(|| OperationError::NotFound(format!("data group {group}")))?;
            let old = row.replica_on(from).map(|replica| replica.id);
            let replica =
                old.ok_or_else(|| OperationError::NotFound(format!("replica of group {group} on node {from}")))?;
            if view.map.node(to).is_some_and(|node| !node.roles.has(NodeRole::Storage)) {
                return Err(OperationError::Rejected(format!("node {to} does not have the storage role")));
            }
            if let Some(node) = self.router.node(to) {
                // The group would wait minutes for an unresponsive target, and could add no other replica meanwhile.
                let reported = tokio::time::timeout(REPORT_TIMEOUT, node.report()).await;
                if !matches!(reported, Ok(Ok(_))) {
                    let reason = format!("cannot move group {group} to node {to}: the node does not respond");
                    return Err(OperationError::Rejected(reason));
                }
            }
            let new = self.change(&MoveReplica { group, replica, node: to }).await?.replica;
            tracing::info!(%group, %from, %to, replica = %new, "replica is moving");
            // Catch up with the catalog, because `--wait` polls this node next.
            self.metadata.version().await.map_err(unavailable)?;
            Ok(())
        })
    }
}

impl NodeOperations {
    async fn change<C: Command<Error: Display>>(&self, command: &C) -> Result<C::Output, OperationError> {
        let Ok(proposed) = tokio::time::timeout(CHANGE_TIMEOUT, propose(&self.metadata, command)).await else {
            return Err(OperationError::Unavailable(format!(
                "the catalog did not confirm the change within {CHANGE_TIMEOUT:?}, and may have lost its majority: \
                 see `anabranch health`"
            )));
        };
        proposed.map_err(unavailable)?.map_err(|rejection| OperationError::Rejected(rejection.to_string()))
    }

    async fn survey(&self) -> Survey {
        Surveyor { view: self.view.clone(), router: self.router.clone(), metadata: self.metadata.clone() }
            .survey(None)
            .await
    }

    /// Samples until two replicas differ or all are at the same log index, at most [`COMPARE_ATTEMPTS`] times.
    async fn compare_group(&self, row: &Group) -> Comparison {
        let voters: Vec<NodeId> = row.members().map(|member| member.node).collect();
        let mut replicas = Vec::new();
        let mut seen = BTreeMap::new();
        for _ in 0..COMPARE_ATTEMPTS {
            let proposed = voters.iter().filter_map(|node| Some((*node, self.router.node(*node)?)));
            let proposed = proposed.map(|(node, role)| async move {
                let reported = tokio::time::timeout(REPORT_TIMEOUT, role.state_hash(row.id)).await;
                reported.ok().and_then(Result::ok).map(|state| (node, state))
            });
            let states: Vec<_> = futures::future::join_all(proposed).await.into_iter().flatten().collect();
            replicas = states.iter().map(|(node, state)| applied_state(*node, *state)).collect();
            let agree = agree(&states, voters.len(), &mut seen);
            if agree.is_some() {
                return Comparison { group: row.id.0, replicas, agree };
            }
            self.env.sleep(COMPARE_PAUSE).await;
        }
        Comparison { group: row.id.0, replicas, agree: None }
    }
}

/// Whether a group's `count` replicas agree, or `None` if that is undecided. `states` is the current sample. `seen`
/// collects the hashes of all samples by log index.
fn agree(states: &[(NodeId, StateHash)], count: usize, seen: &mut BTreeMap<u64, u64>) -> Option<bool> {
    if states.iter().any(|(_, state)| *seen.entry(state.applied).or_insert(state.hash) != state.hash) {
        return Some(false);
    }
    let is_one_entry = states.windows(2).all(|pair| pair[0].1.applied == pair[1].1.applied);
    (is_one_entry && states.len() == count).then_some(true)
}

fn applied_state(node: NodeId, state: StateHash) -> AppliedState {
    AppliedState { node: node.0, applied: state.applied, hash: format!("{:016x}", state.hash) }
}

fn unavailable(error: NodeError) -> OperationError {
    OperationError::Unavailable(error.to_string())
}

/// Replaces the replicas in `status` with the catalog's, which include those that the leader has not added yet.
fn as_recorded(group: &Group, status: GroupStatus, survey: &Survey) -> GroupStatus {
    let entry = |replica: &Replica| {
        let reported = status.replicas.iter().find(|reported| reported.id == replica.id.0);
        let is_moved = group.replacement.is_some_and(|moved| moved.old == replica.id);
        let is_member = replica.state == ReplicaPlace::Member;
        let state = match reported {
            _ if is_moved || replica.state == ReplicaPlace::Leaving => ReplicaState::Leaving,
            Some(reported) => reported.state,
            None if is_member => ReplicaState::Voter,
            None => ReplicaState::Learner,
        };
        let lag_entries = reported.and_then(|reported| reported.lag_entries);
        ReplicaEntry {
            id: replica.id.0,
            node: replica.node.0,
            state,
            lag_entries,
            down: !survey.is_running(group.id, replica),
        }
    };
    let replicas = group.replicas.iter().filter(|replica| replica.state.is_running()).map(entry).collect();
    GroupStatus { replicas, ..status }
}

/// The status of a group for which no replica responded.
fn unknown(group: &Group) -> GroupStatus {
    GroupStatus {
        id: group.id.0,
        replicas: Vec::new(),
        leader: None,
        term: 0,
        applied: None,
        flushed: None,
        failure: Some("no replica responds".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_differing_replicas_decide_even_if_a_third_does_not_respond() {
        let of = |states: &[(u64, u64)], seen: &mut BTreeMap<u64, u64>| {
            let state = |(applied, hash): &(u64, u64)| (NodeId(1), StateHash { applied: *applied, hash: *hash });
            agree(&states.iter().map(state).collect::<Vec<_>>(), 3, seen)
        };
        assert_eq!(of(&[(7, 1), (7, 2)], &mut BTreeMap::new()), Some(false));
        assert_eq!(of(&[(7, 1), (7, 1)], &mut BTreeMap::new()), None);
        assert_eq!(of(&[(7, 1), (7, 1), (7, 1)], &mut BTreeMap::new()), Some(true));
        let mut seen = BTreeMap::new();
        assert_eq!(of(&[(7, 1), (8, 2), (8, 2)], &mut seen), None, "the first is behind");
        assert_eq!(of(&[(8, 3), (9, 4), (9, 4)], &mut seen), Some(false), "where the others have been");
    }
}
