//! The usage controller. Measures stored bytes and traffic for the placement and leader controllers, and records the
//! groups that new shards should avoid.
//!
//! It runs on the catalog's leader, once every node reports its usage and the cluster has a stream.

use crate::metadata::MetadataService;
use crate::propose::propose;
use anabranch_catalog::{CommandKind, GroupUsage, ReplicaState, SetBusyGroups, ShardMap, Usage, busy_groups};
use anabranch_cluster::{NodeUsage, collect_usage};
use anabranch_types::{GroupId, NodeId};
use std::collections::BTreeMap;
use std::time::Duration;

/// How often the usage is collected.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// How long a node may take to report.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);
/// The least time between two changes of the busy groups. Each is an entry in the catalog's log.
const BUSY_INTERVAL: Duration = Duration::from_secs(30);
/// Stored bytes are rounded down to a multiple of this, so that a nearly empty cluster is placed like an empty one.
const BYTES_UNIT: u64 = 64 << 20;
/// Reported figures are limited to this, so that the planner's sums cannot overflow.
const FIGURE_MAX: u64 = 1 << 44;

/// Runs until the node stops.
pub(crate) async fn run(service: &MetadataService) {
    let env = &service.metadata.env;
    let stopping = env.tasks.stopping();
    let mut next_change = Duration::ZERO;
    loop {
        let work = async {
            env.sleep(POLL_INTERVAL).await;
            poll(service, &mut next_change).await;
        };
        tokio::select! {
            () = stopping.cancelled() => return,
            () = work => {}
        }
    }
}

/// Publishes the usage. Records a change of the busy groups, but not before the monotonic time `next_change`.
async fn poll(service: &MetadataService, next_change: &mut Duration) {
    let metadata = &service.metadata;
    let view = metadata.view.load();
    let is_supported = view.feature_level >= CommandKind::SetBusyGroups.level();
    if !metadata.group.is_leader() || !is_supported || view.map.streams().next().is_none() {
        metadata.usage.send_replace(Usage::default());
        return;
    }
    let nodes = view.map.nodes().map(|node| node.id).collect();
    let usage = combine(&view.map, &collect_usage(&service.router, nodes, false, REPORT_TIMEOUT).await);
    let (groups, now) = (busy_groups(&view.map, &usage), metadata.env.clock.monotonic());
    let is_due = usage.is_steady && now >= *next_change && groups != *view.map.busy_groups();
    metadata.usage.send_replace(usage);
    if is_due {
        *next_change = now + BUSY_INTERVAL;
        let command = SetBusyGroups { groups };
        match propose(&metadata.group, &command).await {
            Ok(Ok(_)) => tracing::info!(groups = ?command.groups, "new shards avoid these groups"),
            Ok(Err(rejection)) => tracing::debug!(%rejection, "busy groups rejected"),
            Err(error) => tracing::info!(%error, "failed to record the busy groups; will retry"),
        }
    }
}

/// Combines the nodes' reports. A group is as large as its largest replica, and has the traffic of all.
fn combine(map: &ShardMap, reports: &BTreeMap<NodeId, NodeUsage>) -> Usage {
    let mut usage = Usage::default();
    for (node, report) in reports {
        let mut capacity = report.free_bytes.unwrap_or(u64::MAX);
        for replica in &report.replicas {
            let bytes = replica.disk_bytes.min(FIGURE_MAX) / BYTES_UNIT * BYTES_UNIT;
            let group = usage.groups.entry(replica.group).or_default();
            let traffic = group.traffic.saturating_add(replica.traffic_bytes_per_second).min(FIGURE_MAX);
            *group = GroupUsage { bytes: group.bytes.max(bytes), traffic };
            capacity = capacity.saturating_add(bytes);
        }
        usage.capacities.insert(*node, capacity);
    }
    let has_reported = |node: NodeId, group: GroupId| {
        reports.get(&node).is_some_and(|report| report.replicas.iter().any(|replica| replica.group == group))
    };
    usage.is_steady = map.groups().filter(|group| group.id != GroupId::METADATA).all(|group| {
        group.replicas.iter().all(|own| match own.state {
            ReplicaState::Member => has_reported(own.node, group.id),
            // A dead node keeps its retired replicas until it returns, and has no capacity that they could distort.
            ReplicaState::Retired => !reports.contains_key(&own.node),
            ReplicaState::Observer | ReplicaState::Joining | ReplicaState::Leaving => false,
        })
    });
    usage
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_cluster::ReplicaUsage;

    #[test]
    fn a_group_has_the_bytes_of_its_largest_replica_and_the_traffic_of_all() {
        let report = |free_bytes, disk_bytes, traffic_bytes_per_second| {
            let replica = ReplicaUsage { group: GroupId(1), disk_bytes, traffic_bytes_per_second, streams: Vec::new() };
            NodeUsage { free_bytes, replicas: vec![replica] }
        };
        let reports = BTreeMap::from([
            (NodeId(1), report(Some(5), 3 * BYTES_UNIT + 1, 700)),
            (NodeId(2), report(Some(0), BYTES_UNIT - 1, 300)),
            (NodeId(3), report(None, 2 * BYTES_UNIT, 0)),
        ]);
        let usage = combine(&ShardMap::default(), &reports);
        assert_eq!(usage.groups[&GroupId(1)], GroupUsage { bytes: 3 * BYTES_UNIT, traffic: 1_000 });
        assert_eq!(usage.capacities.into_values().collect::<Vec<_>>(), [3 * BYTES_UNIT + 5, 0, u64::MAX]);
    }
}
