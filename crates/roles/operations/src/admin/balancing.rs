//! Serves `anabranch group split` and `anabranch balance`, and describes the pending splits and moves.

use super::{NodeOperations, REPORT_TIMEOUT};
use crate::operations::OperationError;
use anabranch_admin_api::{Balancing, MoveEntry, Split, SplitEntry, SplitGroup, SplitState};
use anabranch_catalog::{
    BeginSplit, Group, GroupSplit, REPLICAS_PER_NODE_MAX, ReplicaState, SetBalancing, ShardMap, remaining_moves,
    shards_to_split,
};
use anabranch_cluster::{ClusterView, MetadataNode, NodeUsage, UsageDetail, collect_usage, combine_usage};
use anabranch_types::{GroupId, NodeId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// How long this node may take to catch up with the catalog.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a query waits for the end of a split.
const VERDICT_WAIT: Duration = Duration::from_secs(3);

impl NodeOperations {
    pub(super) async fn begin_split(&self, request: SplitGroup) -> Result<Split, OperationError> {
        let SplitGroup { group, newest_group } = request;
        let parent = GroupId(group);
        let map = self.current_map().await?;
        if let Some(begun) = map.split_of(parent) {
            return Ok(Split { group, child: begun.child.id.0 });
        }
        map.group(parent).ok_or_else(|| OperationError::NotFound(format!("group {group}")))?;
        let row = map.splittable(parent).map_err(|rejection| OperationError::Rejected(rejection.to_string()))?;
        let reject = |reason: &str| Err(OperationError::Rejected(format!("cannot split group {group}: {reason}")));
        let nodes: Vec<NodeId> = row.members().map(|member| member.node).collect();
        let may_be_child =
            |other: &&Group| newest_group.is_some_and(|newest| other.id.0 > newest) && map.holds_shards(other.id);
        if let Some(Group { id, .. }) = map.data_groups().find(may_be_child) {
            return reject(&format!("group {id} is new, perhaps from an earlier attempt: see `anabranch status`"));
        }
        let replicas_on = |node: NodeId| map.data_groups().filter(|group| group.replica_on(node).is_some()).count();
        if let Some(node) = nodes.iter().find(|node| replicas_on(**node) >= REPLICAS_PER_NODE_MAX as usize) {
            return reject(&format!("node {node} has reached {REPLICAS_PER_NODE_MAX} replicas: add nodes first"));
        }
        let reports = collect_usage(&self.router, nodes, UsageDetail::Shards, REPORT_TIMEOUT).await;
        let shards = BTreeSet::from_iter(shards_to_split(&map, &combine_usage(&map, &reports), parent));
        if shards.is_empty() {
            return reject("it needs at least two shards, of streams that are ACTIVE");
        }
        let child = self.change(&BeginSplit { parent, shards }).await?.group;
        Ok(Split { group, child: child.0 })
    }

    pub(super) async fn await_split(&self, split: Split) -> Result<SplitState, OperationError> {
        let child = GroupId(split.child);
        self.current_map().await?;
        let has_ended = |view: &ClusterView| view.map.splits().all(|pending| pending.child.id != child);
        let Some(view) = self.view.wait_within(VERDICT_WAIT, has_ended).await else { return Ok(SplitState::Pending) };
        if view.map.group(child).is_some() {
            return Ok(SplitState::Finished);
        }
        match view.map.cancelled_splits(GroupId(split.group)) {
            Some(cancelled) => Ok(SplitState::Cancelled { reason: cancelled.reason.clone() }),
            None => Err(OperationError::NotFound(format!("split of group {} into group {child}", split.group))),
        }
    }

    pub(super) async fn switch_balancing(&self, is_paused: bool) -> Result<(), OperationError> {
        self.current_map().await?;
        let version = self.change(&SetBalancing { is_paused }).await?.version;
        tracing::info!("an operator {} balancing", if is_paused { "paused" } else { "resumed" });
        // The operator's next `status` should show the change.
        self.view.wait_within(REPORT_TIMEOUT, |view| view.map.version() >= version).await;
        Ok(())
    }

    /// The map with every change that was committed before this call.
    async fn current_map(&self) -> Result<Arc<ShardMap>, OperationError> {
        let catch_up = async {
            let version = self.metadata.version().await.ok()?;
            Some(self.view.wait(|view| view.map.version() >= version).await)
        };
        let Ok(Some(view)) = tokio::time::timeout(CATCH_UP_TIMEOUT, catch_up).await else {
            return Err(OperationError::Unavailable("the catalog does not respond: see `anabranch health`".to_owned()));
        };
        Ok(Arc::clone(&view.map))
    }
}

/// `reports` has the nodes that respond.
pub(super) fn balancing(map: &ShardMap, reports: &BTreeMap<NodeId, NodeUsage>, now: Timestamp) -> Balancing {
    let bytes_on = |node: NodeId, group: GroupId| {
        reports.get(&node)?.replicas.iter().find(|own| own.group == group).map(|own| own.disk_bytes)
    };
    let size = |group: GroupId| map.group(group)?.members().filter_map(|member| bytes_on(member.node, group)).max();
    let down = map.nodes().map(|node| node.id).filter(|node| !reports.contains_key(node)).collect();
    let mut waiting = remaining_moves(map, &combine_usage(map, reports), &down);
    let mut moves = Vec::new();
    let mut bytes_left: u64 = 0;
    for group in map.groups().filter(|group| group.id != GroupId::METADATA) {
        let mut departing =
            group.members().filter(|member| map.node(member.node).is_some_and(|node| !node.state.keeps_replicas()));
        if let Some(new) = group.changing().filter(|replica| replica.state == ReplicaState::Joining) {
            let old = group.replacement.and_then(|moved| group.replica(moved.old)).or(departing.next());
            let bytes = size(group.id);
            let copied = bytes_on(new.node, group.id).unwrap_or(0);
            bytes_left = bytes_left.saturating_add(bytes.unwrap_or(0).saturating_sub(copied));
            moves.push(MoveEntry { group: group.id.0, from: old.map(|old| old.node.0), to: new.node.0, bytes });
        }
        waiting.extend(departing.map(|_| group.id));
    }
    let entry =
        |split: &GroupSplit| SplitEntry { group: split.parent.0, child: split.child.id.0, shards: split.shards.len() };
    Balancing {
        paused: map.is_balancing_paused(),
        splits: map.splits().map(entry).collect(),
        moves,
        moves_waiting: waiting.len(),
        bytes_left: waiting.into_iter().filter_map(size).fold(bytes_left, u64::saturating_add),
        cancelled_splits: cancelled_splits(map, now),
    }
}

pub(super) fn cancelled_splits(map: &ShardMap, now: Timestamp) -> Vec<String> {
    let describe = |group: &Group| {
        let cancelled = map.cancelled_splits(group.id).filter(|cancelled| cancelled.is_recent(now))?;
        let times = if cancelled.count > 1 { format!(" {} times in a row", cancelled.count) } else { String::new() };
        Some(format!("the split of group {} was cancelled{times}: {}", group.id, cancelled.reason))
    };
    map.data_groups().filter_map(describe).collect()
}
