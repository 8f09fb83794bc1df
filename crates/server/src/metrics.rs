//! Metrics for the cluster, the disk, the users file and the shared log. The log crate only keeps plain counters and
//! calls hooks.

use anabranch_admin_api::ClusterHealth;
use anabranch_walog::Counters;

anabranch_telemetry::declare_metrics! {
    gauge last_backup = "anabranch_backup_last_success_timestamp_seconds", "when the last backup without gaps began";
    gauge backup_interval = "anabranch_backup_interval_seconds", "the interval of the continuous backup, or 0";
    gauge cluster_feature_level = "anabranch_cluster_feature_level", "feature level that the cluster uses";
    gauge groups_aged = "anabranch_cluster_groups_aged",
        "groups with open shards that have used half of their log indexes";
    gauge groups_diverged = "anabranch_cluster_groups_diverged", "groups whose replicas differ at the same log index";
    gauge groups_stalled = "anabranch_cluster_groups_stalled", "groups that have entries and commit none";
    gauge groups_under_replicated = "anabranch_cluster_groups_under_replicated", "groups with too few healthy replicas";
    gauge groups_without_leader = "anabranch_cluster_groups_without_leader", "groups that cannot commit";
    gauge nodes = "anabranch_cluster_nodes", "nodes of the cluster";
    gauge nodes_down = "anabranch_cluster_nodes_down", "nodes that do not respond to this one";
    gauge paths_broken = "anabranch_cluster_paths_broken", "broken paths between running nodes, one per direction";
    gauge replica_lag_entries = "anabranch_cluster_replica_lag_entries",
        "most log entries that a voter of a data group lacks";
    counter surveys = "anabranch_cluster_surveys_total", "periodic surveys of all nodes that this node made itself";
    gauge disk_available_bytes = "anabranch_disk_available_bytes",
        "available space on the data directory's file system";
    gauge disk_free_for_puts_bytes = "anabranch_disk_free_for_puts_bytes",
        "space that can fill before the node rejects puts";
    gauge disk_size_bytes = "anabranch_disk_size_bytes", "size of the data directory's file system";
    gauge deletion_delay = "anabranch_clock_deletion_delay_seconds",
        "Longest delay of expiry in this node's replicas";
    gauge disk_puts_rejected = "anabranch_disk_puts_refused", "1 while puts are rejected because the disk is full";
    gauge disk_slow = "anabranch_disk_slow", "1 while the node should not lead because its disk is slow";
    gauge issuers_failing = "anabranch_issuers_failing",
        "token issuers whose keys could not be loaded at the last attempt";
    counter log_disk_reads = "anabranch_log_disk_reads_total", "log entries read from disk instead of memory";
    histogram log_sync_seconds = "anabranch_log_sync_seconds", "latency of the shared log's syncs";
    counter log_syncs = "anabranch_log_syncs_total", "batches synced to the shared log";
    counter log_written_bytes = "anabranch_log_written_bytes_total", "bytes written to the shared log";
    counter memory_reclaimed = "anabranch_memory_claimed_back_total",
        "slow clients that were stopped to reclaim memory";
    counter memory_rejected = "anabranch_memory_refused_total", "requests rejected for lack of memory";
    gauge memory_requests_bytes = "anabranch_memory_requests_bytes", "memory held by requests and responses";
    gauge memory_requests_bytes_max = "anabranch_memory_requests_bytes_max",
        "limit of the memory for requests and responses";
    gauge node_feature_level = "anabranch_node_feature_level", "highest feature level that this node supports";
    gauge node_info(version) = "anabranch_node_info", "1, with the version of this node";
    gauge start_time = "process_start_time_seconds", "when the process started, in Unix time";
    counter pool_pressure(pool, kind) = "anabranch_pool_pressure_total",
        "times that a shared pool was short, by what a client lost";
    gauge users_file_rejected = "anabranch_users_file_refused", "1 while the users file is invalid";
}

/// Registers the help texts of all metrics of a node. Call it once at startup.
pub(crate) fn register() {
    describe();
    anabranch_cluster::metrics::register();
    anabranch_consensus::metrics::describe();
    anabranch_storage::describe();
    anabranch_metadata::describe();
    anabranch_http::describe_metrics();
    anabranch_grpc_api::describe_metrics();
    anabranch_telemetry::describe_metrics();
}

/// Records the shared log's totals since it was opened.
pub(crate) fn log_counters(counters: Counters) {
    log_syncs().absolute(counters.syncs);
    log_written_bytes().absolute(counters.bytes_written);
    log_disk_reads().absolute(counters.disk_reads);
}

/// Records the cluster's health. `leaderless` leaves out groups that are only holding an election.
pub(crate) fn cluster(health: &ClusterHealth, leaderless: usize) {
    nodes().set(health.nodes as f64);
    nodes_down().set(health.nodes_down as f64);
    groups_without_leader().set(leaderless as f64);
    groups_under_replicated().set(health.groups_under_replicated as f64);
    replica_lag_entries().set(health.replica_lag_entries as f64);
}
