//! Metrics of the cluster's health.

use anabranch_admin_api::ClusterHealth;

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
    gauge disk_slow = "anabranch_disk_slow", "1 while the node should not lead because its disk is slow";
    counter pool_pressure(pool, kind) = "anabranch_pool_pressure_total",
        "times that a shared pool was short, by what a client lost";
}

/// Records the cluster's health. `leaderless` leaves out groups that are only holding an election.
pub(crate) fn cluster(health: &ClusterHealth, leaderless: usize) {
    nodes().set(health.nodes as f64);
    nodes_down().set(health.nodes_down as f64);
    groups_without_leader().set(leaderless as f64);
    groups_under_replicated().set(health.groups_under_replicated as f64);
    replica_lag_entries().set(health.replica_lag_entries as f64);
}
