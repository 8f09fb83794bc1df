//! A trigger's metrics, listed in docs/reference/metrics.md.

use std::time::Duration;

anabranch_telemetry::declare_metrics! {
    counter records(result) = "anabranch_trigger_records_total", "finished records";
    counter invocations(result) = "anabranch_trigger_invocations_total", "attempts to invoke the handler";
    histogram invocation_seconds = "anabranch_trigger_invocation_seconds",
        "duration of an attempt, including any start of a process";
    counter discard_failures = "anabranch_trigger_discard_failures_total",
        "failed attempts to record a discarded batch";
    counter gaps = "anabranch_trigger_retention_gaps_total", "periods in which records may have expired unread";
    counter handler_starts = "anabranch_trigger_handler_starts_total", "handler processes started";
    gauge shards = "anabranch_trigger_shards", "shards that this worker processes";
    gauge waiting_for_key = "anabranch_trigger_shards_waiting_for_key",
        "shards that wait for a disabled or missing master key";
    gauge buffered_bytes = "anabranch_trigger_buffered_bytes", "encoded records that are not finished";
}

/// Starts the counters at zero, so that an alert sees their first increase.
pub(crate) fn register() {
    describe();
    for result in ["processed", "filtered", "exhausted", "expired"] {
        records(result).increment(0);
    }
    for result in ["success", "partial", "error", "timeout", "unavailable"] {
        invocations(result).increment(0);
    }
    discard_failures().increment(0);
    gaps().increment(0);
    shards().set(0);
    waiting_for_key().set(0);
}

pub(crate) fn invoked(result: &'static str, time: Duration) {
    invocations(result).increment(1);
    invocation_seconds().record(time);
}
