//! Passes an operator's confirmation of the clock to every node and every group.

use super::{CHANGE_TIMEOUT, NodeOperations, REPORT_TIMEOUT};
use crate::operations::OperationError;
use anabranch_admin_api::{ClockPlan, OverdueRecords};
use anabranch_catalog::ShardMap;
use anabranch_cluster::{ClusterView, ExpiryCall, ExpiryReply, MetadataNode, Overdue, StorageNode};
use anabranch_runtime::GAP_TOLERATED;
use anabranch_types::{GroupId, Monotonic, Timestamp};
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// A client waits 10 s.
const TIMEOUT: Duration = Duration::from_secs(9);

impl NodeOperations {
    pub(super) async fn confirm(&self, now: Timestamp, is_dry_run: bool) -> Result<ClockPlan, OperationError> {
        let clock = self.env.clock.wall();
        if Duration::from_millis(clock.as_millis().abs_diff(now.as_millis())) > GAP_TOLERATED {
            return Err(OperationError::Rejected(format!(
                "the clock of node {} shows {}, which differs from the caller's: correct the wrong clock first",
                self.this,
                clock.to_rfc3339()
            )));
        }

        let deadline = self.env.clock.monotonic() + TIMEOUT;
        let is_paused = self.router.pauses_expiry();
        let view = if is_paused { None } else { self.latest_view().await };
        // A node's gaps hold for all streams.
        let spares_none = view.as_ref().is_some_and(|view| view.map.streams().all(|map| !map.stream.is_protected));
        if !is_dry_run {
            self.accept_on_all_nodes(clock, spares_none).await;
            tracing::info!(clock = clock.to_rfc3339(), "an operator confirmed the clock");
        }
        if is_paused {
            return Ok(ClockPlan { is_paused, ..ClockPlan::default() });
        }

        let plan = match view {
            Some(view) => self.confirm_in_groups(&view.map, clock.plus(TIMEOUT), is_dry_run, deadline).await,
            // Any stream may have been protected meanwhile.
            None => {
                let unknown_groups = groups_of(&self.view.load().map).map(|group| group.0).collect();
                ClockPlan { unknown_groups, ..ClockPlan::default() }
            }
        };
        if !is_dry_run && !plan.unknown_groups.is_empty() {
            tracing::warn!(groups = ?plan.unknown_groups, "the confirmation missed groups that are down or older");
        }
        Ok(plan)
    }

    /// A view with every protection that was acknowledged before this call.
    async fn latest_view(&self) -> Option<Arc<ClusterView>> {
        let latest = async {
            let version = self.metadata.version().await.ok()?;
            Some(self.view.wait(|view| view.map.version() >= version).await)
        };
        tokio::time::timeout(CHANGE_TIMEOUT, latest).await.ok()?
    }

    /// A node that does not respond accepts its clock after its own wait.
    async fn accept_on_all_nodes(&self, now: Timestamp, confirms_shutdowns: bool) {
        let nodes = Vec::from_iter(self.view.load().map.nodes().filter_map(|node| self.router.node(node.id)));
        let calls = nodes.iter().map(|node| {
            let call = node.expiry(GroupId::METADATA, ExpiryCall::AcceptClock { now, confirms_shutdowns });
            tokio::time::timeout(REPORT_TIMEOUT, call)
        });
        join_all(Vec::from_iter(calls)).await;
    }

    async fn confirm_in_groups(
        &self,
        map: &ShardMap,
        until: Timestamp,
        is_dry_run: bool,
        deadline: Monotonic,
    ) -> ClockPlan {
        let streams = BTreeSet::from_iter(map.streams().filter(|of| !of.stream.is_protected).map(|of| of.stream.uid));
        let call = &ExpiryCall::Confirm { until, streams, is_dry_run };
        let groups = Vec::from_iter(groups_of(map));
        let confirm = |group| async move {
            let send = |node: Arc<dyn StorageNode>, _| async move { node.expiry(group, call.clone()).await };
            (group, self.router.call_long_poll(group, deadline, REPORT_TIMEOUT * 3, send).await)
        };

        let mut overdue = Vec::new();
        let mut unknown_groups = Vec::new();
        for (group, reply) in join_all(groups.into_iter().map(confirm)).await {
            match reply {
                Ok(ExpiryReply::Confirmed(shards)) => overdue.extend(shards),
                _ => unknown_groups.push(group.0),
            }
        }
        let (spared, deleted) = overdue.into_iter().partition(|shard| shard.is_spared);
        ClockPlan { deleted: by_stream(map, deleted), spared: by_stream(map, spared), unknown_groups, is_paused: false }
    }
}

fn groups_of(map: &ShardMap) -> impl Iterator<Item = GroupId> {
    map.data_groups().map(|group| group.id).chain(map.coordination_group())
}

fn by_stream(map: &ShardMap, shards: Vec<Overdue>) -> Vec<OverdueRecords> {
    let mut streams = BTreeMap::new();
    for shard in shards {
        let Some(of) = map.stream(shard.stream) else { continue };
        let records = streams.entry(shard.stream).or_insert_with(|| OverdueRecords {
            account: of.stream.account.to_string(),
            stream: of.stream.name.to_string(),
            before_ms: 0,
            bytes_max: 0,
        });
        records.before_ms = records.before_ms.max(shard.before.as_millis());
        records.bytes_max = records.bytes_max.saturating_add(shard.bytes);
    }
    streams.into_values().collect()
}
