//! A trigger's metrics, listed in docs/reference/metrics.md.

use ::metrics::{Counter, Gauge, counter, describe_counter, describe_gauge, describe_histogram, gauge, histogram};
use std::time::Duration;

const RECORDS: &str = "anabranch_trigger_records_total";
const INVOCATIONS: &str = "anabranch_trigger_invocations_total";
const INVOCATION_TIME: &str = "anabranch_trigger_invocation_seconds";
const DISCARD_FAILURES: &str = "anabranch_trigger_discard_failures_total";
const GAPS: &str = "anabranch_trigger_retention_gaps_total";
const HANDLER_STARTS: &str = "anabranch_trigger_handler_starts_total";
const SHARDS: &str = "anabranch_trigger_shards";
const KEY_WAITS: &str = "anabranch_trigger_shards_waiting_for_key";
const BUFFERED: &str = "anabranch_trigger_buffered_bytes";

/// Starts the counters at zero, so that an alert sees their first increase.
pub(crate) fn register() {
    describe_counter!(RECORDS, "finished records");
    describe_counter!(INVOCATIONS, "attempts to invoke the handler");
    describe_histogram!(INVOCATION_TIME, "duration of an attempt, including any start of a process");
    describe_counter!(DISCARD_FAILURES, "failed attempts to record a discarded batch");
    describe_counter!(GAPS, "periods in which records may have expired unread");
    describe_counter!(HANDLER_STARTS, "handler processes started");
    describe_gauge!(SHARDS, "shards that this worker processes");
    describe_gauge!(KEY_WAITS, "shards that wait for a disabled or missing master key");
    describe_gauge!(BUFFERED, "encoded records that are not finished");
    for result in ["processed", "filtered", "exhausted", "expired"] {
        records(result, 0);
    }
    for result in ["success", "partial", "error", "timeout", "unavailable"] {
        counter!(INVOCATIONS, "result" => result).increment(0);
    }
    discard_failures().increment(0);
    gaps().increment(0);
    shards().set(0);
    waiting_for_key(0);
}

pub(crate) fn records(result: &'static str, count: usize) {
    counter!(RECORDS, "result" => result).increment(count as u64);
}

pub(crate) fn invoked(result: &'static str, time: Duration) {
    counter!(INVOCATIONS, "result" => result).increment(1);
    histogram!(INVOCATION_TIME).record(time);
}

pub(crate) fn discard_failures() -> Counter {
    counter!(DISCARD_FAILURES)
}

pub(crate) fn gaps() -> Counter {
    counter!(GAPS)
}

pub(crate) fn handler_started() {
    counter!(HANDLER_STARTS).increment(1);
}

pub(crate) fn shards() -> Gauge {
    gauge!(SHARDS)
}

pub(crate) fn waiting_for_key(shards: u64) {
    gauge!(KEY_WAITS).set(shards as f64);
}

pub(crate) fn buffered(bytes: usize) {
    gauge!(BUFFERED).set(bytes as f64);
}
