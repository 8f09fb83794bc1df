//! Metrics for the cluster, the disk, the users file and the shared log. The log crate only keeps plain counters and
//! calls hooks.

use anabranch_admin_api::ClusterHealth;
use anabranch_walog::Counters;
use metrics::{counter, describe_counter, describe_gauge, describe_histogram, gauge, histogram};
use std::time::Duration;

/// Registers the help texts of all metrics of a node. Call it once at startup.
pub(crate) fn describe() {
    anabranch_cluster::metrics::describe();
    anabranch_consensus::metrics::describe();
    anabranch_storage::describe();
    anabranch_metadata::describe();
    anabranch_http::describe_metrics();
    anabranch_grpc_api::describe_metrics();
    anabranch_telemetry::describe_metrics();
    describe_gauge!("anabranch_backup_last_success_timestamp_seconds", "when the last backup without gaps began");
    describe_gauge!("anabranch_cluster_feature_level", "feature level that the cluster uses");
    describe_gauge!(
        "anabranch_cluster_groups_aged",
        "groups with open shards that have used half of their log indexes"
    );
    describe_gauge!("anabranch_cluster_groups_stalled", "groups that have entries and commit none");
    describe_gauge!("anabranch_cluster_groups_under_replicated", "groups with too few healthy replicas");
    describe_gauge!("anabranch_cluster_groups_without_leader", "groups that cannot commit");
    describe_gauge!("anabranch_cluster_nodes", "nodes of the cluster");
    describe_gauge!("anabranch_cluster_nodes_down", "nodes that do not respond to this one");
    describe_gauge!("anabranch_cluster_paths_broken", "broken paths between running nodes, one per direction");
    describe_gauge!("anabranch_cluster_replica_lag_entries", "most log entries that a voter of a data group lacks");
    describe_counter!("anabranch_cluster_surveys_total", "periodic surveys of all nodes that this node made itself");
    describe_gauge!("anabranch_disk_available_bytes", "available space on the data directory's file system");
    describe_gauge!("anabranch_disk_puts_refused", "1 while puts are rejected because the disk is full");
    describe_gauge!("anabranch_disk_slow", "1 while the node should not lead because its disk is slow");
    describe_gauge!("anabranch_issuers_failing", "token issuers whose keys could not be loaded at the last attempt");
    describe_counter!("anabranch_log_disk_reads_total", "log entries read from disk instead of memory");
    describe_histogram!("anabranch_log_sync_seconds", "latency of the shared log's syncs");
    describe_counter!("anabranch_log_syncs_total", "batches synced to the shared log");
    describe_counter!("anabranch_log_written_bytes_total", "bytes written to the shared log");
    describe_counter!("anabranch_memory_claimed_back_total", "slow clients that were stopped to reclaim memory");
    describe_counter!("anabranch_memory_refused_total", "requests rejected for lack of memory");
    describe_gauge!("anabranch_memory_requests_bytes", "memory held by requests and responses");
    describe_gauge!("anabranch_memory_requests_bytes_max", "limit of the memory for requests and responses");
    describe_gauge!("anabranch_node_feature_level", "highest feature level that this node supports");
    describe_gauge!("anabranch_users_file_refused", "1 while the users file is invalid");
}

/// Records the shared log's totals since it was opened.
pub(crate) fn log_counters(counters: Counters) {
    counter!("anabranch_log_syncs_total").absolute(counters.syncs);
    counter!("anabranch_log_written_bytes_total").absolute(counters.bytes_written);
    counter!("anabranch_log_disk_reads_total").absolute(counters.disk_reads);
}

/// Records the cluster's health. `groups_without_leader` leaves out groups that are only holding an election.
pub(crate) fn cluster(health: &ClusterHealth, groups_without_leader: usize) {
    gauge!("anabranch_cluster_nodes").set(health.nodes as f64);
    gauge!("anabranch_cluster_nodes_down").set(health.nodes_down as f64);
    gauge!("anabranch_cluster_groups_without_leader").set(groups_without_leader as f64);
    gauge!("anabranch_cluster_groups_under_replicated").set(health.groups_under_replicated as f64);
    gauge!("anabranch_cluster_replica_lag_entries").set(health.replica_lag_entries as f64);
}

pub(crate) fn aged_groups(count: usize) {
    gauge!("anabranch_cluster_groups_aged").set(count as f64);
}

pub(crate) fn survey() {
    counter!("anabranch_cluster_surveys_total").increment(1);
}

pub(crate) fn vitals(is_disk_slow: bool, stalled_groups: usize, broken_paths: usize) {
    gauge!("anabranch_disk_slow").set(u8::from(is_disk_slow));
    gauge!("anabranch_cluster_groups_stalled").set(stalled_groups as f64);
    gauge!("anabranch_cluster_paths_broken").set(broken_paths as f64);
}

pub(crate) fn last_backup(began: anabranch_types::Timestamp) {
    gauge!("anabranch_backup_last_success_timestamp_seconds").set(began.as_secs() as f64);
}

pub(crate) fn node_feature_level(level: u16) {
    gauge!("anabranch_node_feature_level").set(level);
}

pub(crate) fn cluster_feature_level(level: u16) {
    gauge!("anabranch_cluster_feature_level").set(level);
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

pub(crate) fn issuers_failing(count: usize) {
    gauge!("anabranch_issuers_failing").set(count as f64);
}
