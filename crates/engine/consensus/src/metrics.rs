//! Consensus metrics, listed in docs/reference/metrics.md.

use metrics::{Unit, counter, describe_counter, describe_gauge, describe_histogram, gauge, histogram};
use std::time::Duration;

const APPLY: &str = "anabranch_consensus_apply_seconds";
const FLUSH: &str = "anabranch_consensus_flush_seconds";
const CREATED: &str = "anabranch_consensus_snapshots_made_total";
const INSTALLED: &str = "anabranch_consensus_snapshots_installed_total";
const INCOMING: &str = "anabranch_consensus_snapshots_incoming";
const SENT: &str = "anabranch_consensus_snapshot_sent_bytes_total";
const RECEIVED: &str = "anabranch_consensus_snapshot_received_bytes_total";
const REUSED: &str = "anabranch_consensus_snapshot_reused_bytes_total";
const ENTRIES_RECEIVED: &str = "anabranch_consensus_entry_received_bytes_total";
const PIECES_REJECTED: &str = "anabranch_consensus_snapshot_pieces_refused_total";

/// Registers units and help texts. Call it once at startup.
pub fn describe() {
    describe_histogram!(APPLY, Unit::Seconds, "Duration of applying one batch of committed entries");
    describe_histogram!(FLUSH, Unit::Seconds, "Duration of flushing one group's applied state");
    describe_counter!(CREATED, Unit::Count, "Snapshots created for lagging replicas");
    describe_counter!(INSTALLED, Unit::Count, "Snapshots installed from other replicas");
    describe_gauge!(INCOMING, Unit::Count, "Snapshots being pulled from other nodes");
    describe_counter!(SENT, Unit::Bytes, "Snapshot bytes sent to other nodes");
    describe_counter!(RECEIVED, Unit::Bytes, "Snapshot bytes received and verified");
    describe_counter!(REUSED, Unit::Bytes, "Bytes of installed snapshots that this node already had");
    describe_counter!(ENTRIES_RECEIVED, Unit::Bytes, "Bytes of log entries received from leaders");
    describe_counter!(
        PIECES_REJECTED,
        Unit::Count,
        "Snapshot pieces that failed verification and were requested again"
    );
}

pub(crate) fn applied(took: Duration) {
    histogram!(APPLY).record(took);
}

pub(crate) fn flushed(took: Duration) {
    histogram!(FLUSH).record(took);
}

pub(crate) fn snapshot_created() {
    counter!(CREATED).increment(1);
}

pub(crate) fn snapshot_installed(reused_bytes: u64) {
    counter!(REUSED).increment(reused_bytes);
    counter!(INSTALLED).increment(1);
}

pub(crate) fn entries_received(bytes: usize) {
    counter!(ENTRIES_RECEIVED).increment(bytes as u64);
}

pub(crate) fn snapshot_sent(bytes: usize) {
    counter!(SENT).increment(bytes as u64);
}

pub(crate) fn snapshot_received(bytes: usize) {
    counter!(RECEIVED).increment(bytes as u64);
}

pub(crate) fn snapshot_piece_rejected() {
    counter!(PIECES_REJECTED).increment(1);
}

/// Counts a running pull until it is dropped.
pub(crate) struct Incoming(());

impl Incoming {
    pub(crate) fn begin() -> Self {
        gauge!(INCOMING).increment(1.0);
        Incoming(())
    }
}

impl Drop for Incoming {
    fn drop(&mut self) {
        gauge!(INCOMING).decrement(1.0);
    }
}
