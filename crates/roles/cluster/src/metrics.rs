//! Metrics of the traffic between nodes, listed in docs/reference/metrics.md.

use metrics::{Unit, counter, describe_counter, describe_gauge, gauge};

const CHECKSUM_FAILURES: &str = "anabranch_peer_checksum_failures_total";
const DELETION_DELAY: &str = "anabranch_clock_deletion_delay_seconds";
const FOLLOWERS_AVOIDED: &str = "anabranch_follower_read_fallbacks_total";
const OVERLOAD_THROTTLED: &str = "anabranch_overload_throttled_records_total";

/// Registers units and help texts. Call it once at startup.
pub fn describe() {
    describe_gauge!(DELETION_DELAY, Unit::Seconds, "Time that does not count for deletion yet on this node");
    describe_counter!(CHECKSUM_FAILURES, Unit::Count, "Peer connections closed because corrupt bytes arrived");
    counter!(CHECKSUM_FAILURES).increment(0);
    describe_counter!(
        FOLLOWERS_AVOIDED,
        Unit::Count,
        "Times that reads left a lagging or failed follower for the leader"
    );
    counter!(FOLLOWERS_AVOIDED).increment(0);
    describe_counter!(
        OVERLOAD_THROTTLED,
        Unit::Count,
        "Records rejected because their replication group is overloaded"
    );
    counter!(OVERLOAD_THROTTLED).increment(0);
}

pub(crate) fn deletion_delay(delay: std::time::Duration) {
    gauge!(DELETION_DELAY).set(delay.as_secs_f64());
}

pub(crate) fn checksum_failed() {
    counter!(CHECKSUM_FAILURES).increment(1);
}

pub(crate) fn follower_avoided() {
    counter!(FOLLOWERS_AVOIDED).increment(1);
}

/// Counts the `records` of a put that failed with [`crate::NodeError::overloaded`].
pub fn overload_throttled(records: u64) {
    counter!(OVERLOAD_THROTTLED).increment(records);
}
