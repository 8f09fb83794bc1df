//! Metrics of the traffic between nodes and roles, listed in docs/reference/metrics.md.

anabranch_telemetry::declare_metrics! {
    counter checksum_failures = "anabranch_peer_checksum_failures_total",
        "Peer connections closed because corrupt bytes arrived";
    counter follower_fallbacks = "anabranch_follower_read_fallbacks_total",
        "Times that reads left a lagging or failed follower for the leader";
    counter overloaded_records = "anabranch_overload_throttled_records_total",
        "Records rejected because their replication group is overloaded";
    counter records_read = "anabranch_storage_records_read_total", "records returned to readers";
    counter read_bytes = "anabranch_storage_read_bytes_total", "data and key bytes returned to readers";
}

/// Registers the help texts, and exports the counters of failures from zero. Call it once at startup.
pub fn register() {
    describe();
    for counter in [checksum_failures(), follower_fallbacks(), overloaded_records()] {
        counter.increment(0);
    }
}

/// Counts the `records` of a put that failed with [`crate::NodeError::overloaded`].
pub fn overload_throttled(records: u64) {
    overloaded_records().increment(records);
}

/// Counts one reader's records. A replica counts the reads that it serves, and a gateway the pages of its feeds.
pub fn read_served(records: usize, bytes: u64) {
    records_read().increment(records as u64);
    read_bytes().increment(bytes);
}
