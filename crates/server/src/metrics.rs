//! What the assembly itself measures: the shared log, which counts without naming metrics, the disk, and the users
//! file.

use anabranch_walog::Counters;
use metrics::{counter, gauge};

/// The shared log has done this much since it was opened.
pub(crate) fn log_counters(counters: Counters) {
    counter!("anabranch_log_syncs_total").absolute(counters.syncs);
    counter!("anabranch_log_written_bytes_total").absolute(counters.bytes_written);
    counter!("anabranch_log_disk_reads_total").absolute(counters.disk_reads);
}

/// So much of the data directory's disk is available.
pub(crate) fn disk_available(bytes: u64) {
    gauge!("anabranch_disk_available_bytes").set(bytes as f64);
}

/// The disk was looked at: it is too short of room for puts, or not.
pub(crate) fn puts_rejected(refused: bool) {
    gauge!("anabranch_disk_puts_refused").set(if refused { 1.0 } else { 0.0 });
}

/// The users file was looked at and had changed: it cannot be used, or it is in force.
pub(crate) fn users_file_rejected(refused: bool) {
    gauge!("anabranch_users_file_refused").set(if refused { 1.0 } else { 0.0 });
}
