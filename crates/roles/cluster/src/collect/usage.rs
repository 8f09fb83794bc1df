//! Collects the stored bytes and traffic of nodes, and combines them for placement.

use crate::roles::reports::{NodeUsage, UsageDetail};
use crate::router::Router;
use anabranch_catalog::{GroupUsage, ReplicaState, ShardMap, ShardUsage, Usage};
use anabranch_types::{GroupId, NodeId, ShardId, StreamUid};
use futures::future::BoxFuture;
use std::collections::BTreeMap;
use std::time::Duration;

/// Bytes on disk are rounded down to a multiple of this, so that a nearly empty replica fits anywhere.
const BYTES_UNIT: u64 = 64 << 20;
/// Reported figures are limited to this, so that the planner's sums cannot overflow.
const FIGURE_MAX: u64 = 1 << 44;

/// The usage of each of `nodes`. Omits nodes that are down, too old for the call, or slower than `timeout`.
pub fn collect_usage(
    router: &Router,
    nodes: Vec<NodeId>,
    detail: UsageDetail,
    timeout: Duration,
) -> BoxFuture<'_, BTreeMap<NodeId, NodeUsage>> {
    Box::pin(async move {
        let queries = nodes.into_iter().filter_map(|id| Some((id, router.node(id)?)));
        let queries = queries.map(|(id, node)| async move {
            let reply = tokio::time::timeout(timeout, node.usage(detail)).await;
            reply.ok().and_then(Result::ok).map(|usage| (id, usage))
        });
        futures::future::join_all(queries).await.into_iter().flatten().collect()
    })
}

/// Combines the nodes' reports. A group or a shard is as large as its largest copy, and has the traffic of all.
pub fn combine_usage(map: &ShardMap, reports: &BTreeMap<NodeId, NodeUsage>) -> Usage {
    let mut usage = Usage { shards: shards_by_group(map, reports), ..Usage::default() };
    let mut replicas: BTreeMap<GroupId, GroupUsage> = BTreeMap::new();
    let rounded = |bytes: u64| bytes.min(FIGURE_MAX) / BYTES_UNIT * BYTES_UNIT;
    for (node, report) in reports {
        let mut capacity = report.free_bytes.unwrap_or(u64::MAX);
        for replica in &report.replicas {
            let own = GroupUsage { bytes: replica.disk_bytes, traffic: replica.traffic_bytes_per_second };
            merge(replicas.entry(replica.group).or_default(), own);
            capacity = capacity.saturating_add(rounded(own.bytes));
        }
        usage.capacities.insert(*node, capacity);
    }

    let lists_shards = reports.values().any(|report| !report.shards.is_empty());
    for group in map.groups().filter(|group| group.id != GroupId::METADATA) {
        for own in &group.replicas {
            let report = reports.get(&own.node);
            let is_steady = match own.state {
                ReplicaState::Member => report.is_some_and(|all| all.replicas.iter().any(|one| one.group == group.id)),
                // A dead node keeps its retired replicas until it returns, and has no capacity that they could distort.
                ReplicaState::Retired => report.is_none(),
                ReplicaState::Observer | ReplicaState::Joining | ReplicaState::Leaving => false,
            };
            usage.unsteady.extend((!is_steady).then_some(own.node));
        }

        // A group that is newer than `map` stays out, because its shards would be counted for its parent.
        let Some(&measured) = replicas.get(&group.id) else { continue };
        let sum: GroupUsage = usage.shards.get(&group.id).into_iter().flatten().map(|shard| shard.usage).sum();
        // The records are smaller on disk if they compress, and the newest ones are still in memory.
        let bytes = sum.bytes.min(measured.bytes + BYTES_UNIT);
        let weight = if lists_shards { GroupUsage { bytes, traffic: sum.traffic.min(FIGURE_MAX) } } else { measured };
        usage.weights.insert(group.id, weight);
        usage.groups.insert(group.id, GroupUsage { bytes: rounded(measured.bytes), ..weight });
    }
    usage
}

/// Every shard of `map`, under the group that holds it now.
fn shards_by_group(map: &ShardMap, reports: &BTreeMap<NodeId, NodeUsage>) -> BTreeMap<GroupId, Vec<ShardUsage>> {
    let mut measured: BTreeMap<(StreamUid, ShardId), GroupUsage> = BTreeMap::new();
    for own in reports.values().flat_map(|report| &report.shards) {
        merge(measured.entry((own.stream, own.shard)).or_default(), own.usage);
    }
    let mut groups: BTreeMap<GroupId, Vec<ShardUsage>> = BTreeMap::new();
    for stream in map.streams() {
        let uid = stream.stream.uid;
        for shard in stream.shards() {
            let usage = measured.get(&(uid, shard.id)).copied().unwrap_or_default();
            groups.entry(shard.group).or_default().push(ShardUsage { stream: uid, shard: shard.id, usage });
        }
    }
    groups
}

fn merge(all: &mut GroupUsage, copy: GroupUsage) {
    all.bytes = all.bytes.max(copy.bytes).min(FIGURE_MAX);
    all.traffic = all.traffic.saturating_add(copy.traffic).min(FIGURE_MAX);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::roles::reports::ReplicaUsage;
    use anabranch_catalog::{Bootstrap, Catalog, Command, CreateStream, FEATURE_LEVEL, NodeAddresses, TokenSecret};
    use anabranch_types::{AccountId, ClusterId, Incarnation, RequestId, StreamName, Timestamp};
    use std::num::NonZeroU32;
    use std::sync::Arc;

    const GROUP: GroupId = GroupId(1);

    fn map_of_one_shard() -> Arc<ShardMap> {
        let now = Timestamp::from_millis(1_742_000_000_000);
        let bootstrap = Bootstrap {
            cluster: ClusterId(7),
            node: NodeId(1),
            incarnation: Incarnation(1),
            addresses: NodeAddresses::new("a:1", "a:2").unwrap(),
            feature_level: FEATURE_LEVEL,
            data_groups: 1,
            token_secret: TokenSecret::new([1; 32]),
            now,
        };
        let create = CreateStream {
            account: AccountId::DEFAULT,
            name: StreamName::new("s").unwrap(),
            shard_count: NonZeroU32::MIN,
            now,
            shard_limit: 1,
            request: RequestId(1),
        };
        let mut catalog = Catalog::default();
        catalog.apply(1, &bootstrap.encode(), &mut Vec::new()).unwrap();
        catalog.apply(2, &create.encode(), &mut Vec::new()).unwrap();
        catalog.shard_map()
    }

    fn report(free_bytes: Option<u64>, disk_bytes: u64, traffic_bytes_per_second: u64) -> NodeUsage {
        let replica = ReplicaUsage { group: GROUP, disk_bytes, traffic_bytes_per_second, streams: Vec::new() };
        NodeUsage { free_bytes, replicas: vec![replica], shards: Vec::new() }
    }

    #[test]
    fn a_group_has_the_bytes_of_its_largest_replica_and_the_traffic_of_all() {
        let reports = BTreeMap::from([
            (NodeId(1), report(Some(5), 3 * BYTES_UNIT + 1, 700)),
            (NodeId(2), report(Some(0), BYTES_UNIT - 1, 300)),
            (NodeId(3), report(None, 2 * BYTES_UNIT, 0)),
        ]);
        let usage = combine_usage(&map_of_one_shard(), &reports);
        assert_eq!(usage.groups[&GROUP], GroupUsage { bytes: 3 * BYTES_UNIT, traffic: 1_000 });
        assert_eq!(usage.capacities.into_values().collect::<Vec<_>>(), [3 * BYTES_UNIT + 5, 0, u64::MAX]);
    }

    #[test]
    fn a_group_weighs_its_live_bytes_and_keeps_the_traffic_of_a_deleted_replica() {
        let shards = |bytes, traffic| {
            vec![ShardUsage { stream: StreamUid(1), shard: ShardId(0), usage: GroupUsage { bytes, traffic } }]
        };
        let reports = BTreeMap::from([
            (NodeId(1), NodeUsage { shards: shards(500, 100), ..report(None, 9_000, 100) }),
            (NodeId(2), NodeUsage { free_bytes: None, replicas: Vec::new(), shards: shards(0, 900) }),
        ]);
        let usage = combine_usage(&map_of_one_shard(), &reports);
        assert_eq!(usage.weights[&GROUP], GroupUsage { bytes: 500, traffic: 1_000 });
    }
}
