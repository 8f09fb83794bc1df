//! Metrics for the cluster, the disk, the users file and the shared log. The log crate only keeps plain counters and
//! calls hooks.

use crate::operations::ClusterHealth;
use anabranch_walog::Counters;
use metrics::{counter, describe_gauge, gauge, histogram};
use std::time::Duration;

/// Records the shared log's totals since it was opened.
pub(crate) fn log_counters(counters: Counters) {
    counter!("anabranch_log_syncs_total").absolute(counters.syncs);
    counter!("anabranch_log_written_bytes_total").absolute(counters.bytes_written);
    counter!("anabranch_log_disk_reads_total").absolute(counters.disk_reads);
}

/// Records the cluster's health. `groups_without_leader` leaves out groups that are only holding an election.
pub(crate) fn cluster(health: &ClusterHealth, groups_without_leader: usize) {
    let set = |name: &'static str, help: &'static str, value: f64| {
        describe_gauge!(name, help);
        gauge!(name).set(value);
    };
    set("anabranch_cluster_nodes", "nodes of the cluster", health.nodes as f64);
    set("anabranch_cluster_nodes_down", "nodes that do not respond to this one", health.nodes_down as f64);
    set("anabranch_cluster_groups_without_leader", "groups that cannot commit", groups_without_leader as f64);
    let short = health.groups_under_replicated as f64;
    set("anabranch_cluster_groups_under_replicated", "groups with too few healthy replicas", short);
    let lag = health.replica_lag_entries as f64;
    set("anabranch_cluster_replica_lag_entries", "most log entries that a voter of a data group lacks", lag);
}

/// Records the duration of one sync of the shared log.
pub(crate) fn log_synced(took: Duration) {
    histogram!("anabranch_log_sync_seconds").record(took);
}

/// Records the available space on the data directory's file system.
pub(crate) fn disk_available(bytes: u64) {
    gauge!("anabranch_disk_available_bytes").set(bytes as f64);
}

/// Records whether puts are rejected for lack of disk space.
pub(crate) fn puts_rejected(rejected: bool) {
    gauge!("anabranch_disk_puts_refused").set(if rejected { 1.0 } else { 0.0 });
}

/// Records whether the current version of the users file is invalid.
pub(crate) fn users_file_rejected(rejected: bool) {
    gauge!("anabranch_users_file_refused").set(if rejected { 1.0 } else { 0.0 });
}
