//! Consensus metrics, listed in docs/reference/metrics.md.

anabranch_telemetry::declare_metrics! {
    histogram apply_seconds = "anabranch_consensus_apply_seconds",
        "Duration of applying one batch of committed entries";
    histogram flush_seconds = "anabranch_consensus_flush_seconds", "Duration of flushing one group's applied state";
    counter elections_won = "anabranch_consensus_elections_won_total", "Terms in which a replica of this node became leader";
    counter snapshots_created = "anabranch_consensus_snapshots_made_total", "Snapshots created for lagging replicas";
    counter snapshots_installed = "anabranch_consensus_snapshots_installed_total",
        "Snapshots installed from other replicas";
    gauge snapshots_incoming = "anabranch_consensus_snapshots_incoming", "Snapshots being pulled from other nodes";
    counter snapshot_sent_bytes = "anabranch_consensus_snapshot_sent_bytes_total", "Snapshot bytes sent to other nodes";
    counter snapshot_received_bytes = "anabranch_consensus_snapshot_received_bytes_total",
        "Snapshot bytes received and verified";
    counter snapshot_reused_bytes = "anabranch_consensus_snapshot_reused_bytes_total",
        "Bytes of installed snapshots that this node already had";
    counter entry_received_bytes = "anabranch_consensus_entry_received_bytes_total",
        "Bytes of log entries received from leaders";
    counter snapshot_pieces_rejected = "anabranch_consensus_snapshot_pieces_refused_total",
        "Snapshot pieces that failed verification and were requested again";
}
