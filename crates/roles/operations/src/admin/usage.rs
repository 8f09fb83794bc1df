//! Sums up stored bytes by stream, for `/status` and `/metrics`.

use anabranch_admin_api::StreamEntry;
use anabranch_catalog::{ShardMap, StreamMap};
use anabranch_cluster::NodeUsage;
use anabranch_types::{GroupId, NodeId, StreamUid};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt::Display;

const DISK_BYTES: &str = "anabranch_storage_replica_bytes";
const TRAFFIC: &str = "anabranch_storage_traffic_bytes_per_second";
const STREAM_BYTES: &str = "anabranch_storage_stream_bytes";
/// Only this many streams get a series, the largest ones.
const STREAM_SERIES_MAX: usize = 1_000;

/// The bytes of all replicas of a node.
pub(super) fn stored_bytes(usage: &NodeUsage) -> u64 {
    usage.replicas.iter().map(|replica| replica.disk_bytes).fold(0, u64::saturating_add)
}

/// Every stream with the bytes of one copy, largest first.
pub(super) fn stream_entries(map: &ShardMap, reports: &BTreeMap<NodeId, NodeUsage>) -> Vec<StreamEntry> {
    // A replica that is catching up has less than the others, so the largest figure counts.
    let mut groups: BTreeMap<GroupId, BTreeMap<StreamUid, u64>> = BTreeMap::new();
    for replica in reports.values().flat_map(|usage| &usage.replicas) {
        let streams = groups.entry(replica.group).or_default();
        for (stream, bytes) in &replica.streams {
            let most = streams.entry(*stream).or_default();
            *most = (*most).max(*bytes);
        }
    }
    let entry = |stream: &StreamMap| {
        let add = |sum: u64, group: GroupId| {
            Some(sum.saturating_add(groups.get(&group)?.get(&stream.stream.uid).copied().unwrap_or(0)))
        };
        StreamEntry {
            name: stream.stream.name.to_string(),
            open_shards: stream.open_count(),
            stored_bytes: stream.groups().into_iter().try_fold(0, add),
        }
    };
    let mut entries: Vec<StreamEntry> = map.streams().map(|stream| entry(stream)).collect();
    entries.sort_by_key(|entry| Reverse(entry.stored_bytes));
    entries
}

/// Renders this node's usage as Prometheus text. Streams of the same name in several accounts share a series.
pub(super) fn render_metrics(map: &ShardMap, usage: &NodeUsage) -> String {
    let mut by_name: BTreeMap<String, u64> = BTreeMap::new();
    for (uid, bytes) in usage.replicas.iter().flat_map(|replica| &replica.streams) {
        if let Some(stream) = map.stream(*uid) {
            *by_name.entry(stream.stream.name.to_string()).or_default() += bytes;
        }
    }
    let mut streams: Vec<(String, u64)> = by_name.into_iter().collect();
    streams.sort_by_key(|(_, bytes)| Reverse(*bytes));
    streams.truncate(STREAM_SERIES_MAX);
    let sizes = usage.replicas.iter().map(|replica| (replica.group.to_string(), replica.disk_bytes));
    let traffic = usage.replicas.iter().map(|replica| (replica.group.to_string(), replica.traffic_bytes_per_second));
    [
        gauge(DISK_BYTES, "Bytes that this node's replica of the group stores.", "group", sizes),
        gauge(TRAFFIC, "Recent writes and reads that this node served for the group.", "group", traffic),
        gauge(STREAM_BYTES, "Bytes of the stream in this node's replicas.", "stream", streams.into_iter()),
    ]
    .concat()
}

/// Empty without series. Neither a stream name nor a group id contains a character that a label would have to escape.
pub(super) fn gauge<V: Display>(
    name: &str,
    help: &str,
    label: &str,
    series: impl Iterator<Item = (String, V)>,
) -> String {
    let lines: Vec<String> = series.map(|(key, value)| format!("{name}{{{label}=\"{key}\"}} {value}\n")).collect();
    if lines.is_empty() {
        return String::new();
    }
    format!("# HELP {name} {help}\n# TYPE {name} gauge\n{}", lines.concat())
}
