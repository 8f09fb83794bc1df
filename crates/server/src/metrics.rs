//! Metrics for the disk, the users file and the shared log. The log crate only keeps plain counters.

use anabranch_walog::Counters;
use metrics::{counter, gauge};

/// Records the shared log's totals since it was opened.
pub(crate) fn log_counters(counters: Counters) {
    counter!("anabranch_log_syncs_total").absolute(counters.syncs);
    counter!("anabranch_log_written_bytes_total").absolute(counters.bytes_written);
    counter!("anabranch_log_disk_reads_total").absolute(counters.disk_reads);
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
