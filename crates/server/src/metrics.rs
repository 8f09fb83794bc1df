//! Metrics for the disk, the users file and the shared log. The log crate only keeps plain counters and
//! calls hooks.

use anabranch_walog::Counters;

anabranch_telemetry::declare_metrics! {
    gauge disk_available_bytes = "anabranch_disk_available_bytes",
        "available space on the data directory's file system";
    gauge disk_free_for_puts_bytes = "anabranch_disk_free_for_puts_bytes",
        "space that can fill before the node rejects puts";
    gauge disk_size_bytes = "anabranch_disk_size_bytes", "size of the data directory's file system";
    gauge deletion_delay = "anabranch_clock_deletion_delay_seconds",
        "Longest delay of expiry in this node's replicas";
    gauge disk_puts_rejected = "anabranch_disk_puts_refused", "1 while puts are rejected because the disk is full";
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
    gauge users_file_rejected = "anabranch_users_file_refused", "1 while the users file is invalid";
}

/// Registers the help texts of all metrics of a node. Call it once at startup.
pub(crate) fn register() {
    describe();
    anabranch_cluster::metrics::register();
    anabranch_consensus::metrics::describe();
    anabranch_operations::describe_metrics();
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
