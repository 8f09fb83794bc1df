//! The usage controller. Measures stored bytes and traffic for the placement and leader controllers, and records the
//! groups that new shards should avoid.
//!
//! It runs on the catalog's leader, once every node reports its usage and the cluster has a stream.

use crate::metadata::MetadataService;
use crate::propose::propose;
use anabranch_catalog::{SetBusyGroups, ShardMap, Usage, busy_groups};
use anabranch_cluster::{NodeUsage, UsageDetail, collect_usage, combine_usage};
use anabranch_types::{Monotonic, NodeId};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How often the usage of a small cluster is collected.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// How soon it is collected again if a group is new. The next split waits for that.
const NEW_GROUP_INTERVAL: Duration = Duration::from_millis(500);
/// Both intervals grow by this with each shard, which keeps the cost of the reports per second constant.
const INTERVAL_PER_SHARD: Duration = Duration::from_micros(100);
/// How long a node may take to report.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a node's last report stands in for a late one. Without it, the node's groups would appear idle.
const REPORT_AGE_MAX: Duration = Duration::from_secs(30);
/// The least time between two changes of the busy groups. Each is an entry in the catalog's log.
const BUSY_INTERVAL: Duration = Duration::from_secs(30);

/// What the controller keeps between polls.
#[derive(Default)]
struct History {
    reports: BTreeMap<NodeId, NodeUsage>,
    reported_at: BTreeMap<NodeId, Monotonic>,
    polled_at: Monotonic,
    next_busy_change: Monotonic,
}

impl History {
    fn record(&mut self, map: &ShardMap, reports: BTreeMap<NodeId, NodeUsage>, now: Monotonic) {
        self.polled_at = now;
        self.reported_at.extend(reports.keys().map(|node| (*node, now)));
        self.reported_at.retain(|node, at| now < *at + REPORT_AGE_MAX && map.node(*node).is_some());
        self.reports.extend(reports);
        self.reports.retain(|node, _| self.reported_at.contains_key(node));
    }

    /// Whether this is the check that is nearest to the end of the interval.
    fn is_due(&self, map: &ShardMap, previous: &Usage, now: Monotonic) -> bool {
        let knows_all =
            map.data_groups().all(|group| previous.groups.contains_key(&group.id) || !map.is_available(group.id));
        let shards = u32::try_from(previous.shards.values().map(Vec::len).sum::<usize>()).unwrap_or(u32::MAX);
        let interval = if knows_all { POLL_INTERVAL } else { NEW_GROUP_INTERVAL } + INTERVAL_PER_SHARD * shards;
        now + NEW_GROUP_INTERVAL / 2 >= self.polled_at + interval
    }
}

/// Runs until the node stops.
pub(crate) async fn run(service: MetadataService) {
    let env = &service.metadata.env;
    let mut history = History::default();
    loop {
        env.sleep(NEW_GROUP_INTERVAL).await;
        poll(&service, &mut history).await;
    }
}

/// Publishes the usage if that is due, and records a change of the busy groups.
async fn poll(service: &MetadataService, history: &mut History) {
    let metadata = &service.metadata;
    let view = metadata.view.load();
    let map = &view.map;
    let leads = metadata.group.is_leader();
    if !leads || map.streams().next().is_none() {
        *history = History::default();
        // The placement controller waits for a usage, so a leader without measurements publishes an empty one.
        let empty = leads.then(Arc::default);
        if *metadata.usage.borrow() != empty {
            metadata.usage.send_replace(empty);
        }
        return;
    }

    let previous = metadata.usage.borrow().clone().unwrap_or_default();
    if !history.is_due(map, &previous, metadata.env.clock.monotonic()) {
        return;
    }

    let nodes = map.nodes().map(|node| node.id).collect();
    let reports = collect_usage(&service.router, nodes, UsageDetail::Shards, REPORT_TIMEOUT).await;
    let now = metadata.env.clock.monotonic();
    history.record(map, reports, now);

    let usage = combine_usage(map, &history.reports).significant(&metadata.placement.thresholds, &previous);
    let groups = busy_groups(map, &usage);
    let may_change = usage.unsteady.is_empty() && now >= history.next_busy_change && groups != *map.busy_groups();
    metadata.usage.send_replace(Some(Arc::new(usage)));

    if may_change {
        history.next_busy_change = now + BUSY_INTERVAL;
        let command = SetBusyGroups { groups };
        match propose(&metadata.group, &command).await {
            Ok(Ok(_)) => tracing::info!(groups = ?command.groups, "new shards avoid these groups"),
            Ok(Err(rejection)) => tracing::debug!(%rejection, "busy groups rejected"),
            Err(error) => tracing::info!(%error, "failed to record the busy groups; will retry"),
        }
    }
}
