//! Metrics of the storage role, listed in docs/reference/metrics.md.

use anabranch_cluster::{PutReply, RecordResult};
use anabranch_types::GroupId;
use metrics::{Unit, counter, describe_counter, describe_gauge, gauge};
use std::time::Duration;

const PUT_ENTRIES: &str = "anabranch_storage_put_entries_total";
const PUT_BYTES: &str = "anabranch_storage_put_bytes_total";
const RECORDS_STORED: &str = "anabranch_storage_records_stored_total";
const RECORDS_REJECTED: &str = "anabranch_storage_records_refused_total";
const RECORDS_DEDUPLICATED: &str = "anabranch_storage_records_deduplicated_total";
const IDEMPOTENCE_WINDOW: &str = "anabranch_storage_idempotence_window_seconds";
const RECEIPT_BYTES: &str = "anabranch_storage_receipt_bytes";
const RECORDS_READ: &str = "anabranch_storage_records_read_total";
const READ_BYTES: &str = "anabranch_storage_read_bytes_total";
const FOLLOWER_READ_BYTES: &str = "anabranch_storage_follower_read_bytes_total";
const READS_THROTTLED: &str = "anabranch_storage_reads_throttled_total";
const QUEUE_RECORDS: &str = "anabranch_storage_queue_records";
const QUEUE_RECORDS_MAX: &str = "anabranch_storage_queue_records_max";
const QUEUE_SKIPS: &str = "anabranch_storage_queue_skipped_ranges_total";
const SCRUBBED_BYTES: &str = "anabranch_storage_scrubbed_bytes_total";
const SCRUB_PASSES: &str = "anabranch_storage_scrub_passes_total";
const SPLITS: &str = "anabranch_storage_splits_total";
const SPLIT_HOLDS: &str = "anabranch_storage_split_holds_total";
const SPLIT_HELD: &str = "anabranch_storage_split_held_seconds";
const UNFLUSHED: &str = "anabranch_storage_unflushed_bytes";
const BUCKETS: &str = "anabranch_storage_buckets";
const RECLAIMABLE: &str = "anabranch_storage_reclaimable_bytes";
const TIER_STORED: &str = "anabranch_tier_stored_bytes";
const TIER_BACKLOG: &str = "anabranch_tier_backlog_bytes";
const TIER_OVERDUE: &str = "anabranch_tier_overdue_bytes";
const TIER_FAILING: &str = "anabranch_tier_failing";
const TIER_REPAIRS: &str = "anabranch_tier_repaired_objects_total";
const TIER_REQUESTS: &str = "anabranch_tier_requests_total";
const TIER_FAILURES: &str = "anabranch_tier_request_failures_total";
const TIER_BYTES: &str = "anabranch_tier_request_bytes_total";

/// Registers the metrics' units and help texts. Call it once at startup.
pub fn describe() {
    describe_counter!(PUT_ENTRIES, Unit::Count, "put commands applied; one command may hold several calls");
    describe_counter!(PUT_BYTES, Unit::Bytes, "bytes of put commands that were applied");
    describe_counter!(RECORDS_STORED, Unit::Count, "records acknowledged");
    describe_counter!(RECORDS_REJECTED, Unit::Count, "records not written, by reason");
    describe_counter!(RECORDS_DEDUPLICATED, Unit::Count, "resent records that were acknowledged and not stored again");
    describe_gauge!(IDEMPOTENCE_WINDOW, Unit::Seconds, "how far back a resent record is recognised, by group");
    describe_gauge!(RECEIPT_BYTES, Unit::Bytes, "memory for recognising resent records, by group");
    describe_counter!(RECORDS_READ, Unit::Count, "records returned to readers");
    describe_counter!(READ_BYTES, Unit::Bytes, "data and key bytes returned to readers");
    describe_counter!(FOLLOWER_READ_BYTES, Unit::Bytes, "the part of the read bytes that followers served");
    describe_counter!(READS_THROTTLED, Unit::Count, "read calls throttled by shard limits or a busy disk");
    describe_gauge!(QUEUE_RECORDS, Unit::Count, "delivered and unacknowledged records of all queues, by group");
    describe_gauge!(QUEUE_RECORDS_MAX, Unit::Count, "queue records that the node has memory for, by group");
    describe_counter!(QUEUE_SKIPS, Unit::Count, "ranges of records that a queue skipped as corrupt on every replica");
    describe_counter!(SCRUBBED_BYTES, Unit::Bytes, "bytes read by the scrub and by verifications for repairs");
    describe_counter!(SCRUB_PASSES, Unit::Count, "completed passes of the scrub over all replicas of this node");
    describe_counter!(SPLITS, Unit::Count, "splits of the groups that this node led, by verdict");
    describe_counter!(SPLIT_HOLDS, Unit::Count, "pauses of a group's writes for a split");
    describe_gauge!(SPLIT_HELD, Unit::Seconds, "the length of the latest pause for a split");
    describe_gauge!(UNFLUSHED, Unit::Bytes, "memory of the applied writes that await a flush, by group");
    describe_gauge!(BUCKETS, Unit::Count, "buckets of records, by group");
    describe_gauge!(RECLAIMABLE, Unit::Bytes, "disk space that pending rewrites of buckets will free, by group");
    describe_gauge!(TIER_STORED, Unit::Bytes, "records in the tier before compression, by group that this node leads");
    describe_gauge!(TIER_BACKLOG, Unit::Bytes, "records of tiered streams that are not uploaded yet, by group");
    describe_gauge!(TIER_OVERDUE, Unit::Bytes, "the backlog that is past its local retention, by group");
    describe_gauge!(TIER_FAILING, "1 while this node cannot use the tier, or has met an unreadable object");
    describe_counter!(TIER_REPAIRS, Unit::Count, "lost or damaged objects that were uploaded again");
    describe_counter!(TIER_REQUESTS, Unit::Count, "requests to the tier's store, by operation");
    describe_counter!(TIER_FAILURES, Unit::Count, "requests that the tier's store did not serve, by operation");
    describe_counter!(TIER_BYTES, Unit::Bytes, "bytes written to and read from the tier's store, by operation");
}

pub(crate) fn entry_applied(bytes: usize) {
    counter!(PUT_ENTRIES).increment(1);
    counter!(PUT_BYTES).increment(bytes as u64);
}

pub(crate) fn put_results(reply: &PutReply, is_lookup: bool) {
    let (mut stored, mut repeated, mut settled, mut throttled, mut misrouted) = (0, 0, 0, 0, 0);
    for result in reply.results.iter().flatten() {
        match result {
            RecordResult::Stored { .. } => stored += 1,
            RecordResult::Repeated { .. } => repeated += 1,
            RecordResult::Settled => settled += 1,
            RecordResult::Throttled { .. } => throttled += 1,
            RecordResult::Closed if is_lookup => {}
            RecordResult::Closed | RecordResult::Misrouted | RecordResult::TooOld => misrouted += 1,
        }
    }
    counter!(RECORDS_STORED).increment(stored);
    if repeated > 0 {
        counter!(RECORDS_DEDUPLICATED).increment(repeated);
    }
    for (reason, count) in [("throttled", throttled), ("misrouted", misrouted), ("settled", settled)] {
        if count > 0 {
            counter!(RECORDS_REJECTED, "reason" => reason).increment(count);
        }
    }
}

pub(crate) fn receipts(group: GroupId, window: Duration, bytes: u64) {
    gauge!(IDEMPOTENCE_WINDOW, "group" => group.to_string()).set(window.as_secs_f64());
    gauge!(RECEIPT_BYTES, "group" => group.to_string()).set(bytes as f64);
}

pub(crate) fn read_served(records: usize, bytes: u64) {
    counter!(RECORDS_READ).increment(records as u64);
    counter!(READ_BYTES).increment(bytes);
}

pub(crate) fn follower_read_served(records: usize, bytes: u64) {
    read_served(records, bytes);
    counter!(FOLLOWER_READ_BYTES).increment(bytes);
}

pub(crate) fn queue_records(group: GroupId, count: usize, max: usize) {
    gauge!(QUEUE_RECORDS_MAX, "group" => group.to_string()).set(max as f64);
    gauge!(QUEUE_RECORDS, "group" => group.to_string()).set(count as f64);
}

pub(crate) fn queue_skipped_range() {
    counter!(QUEUE_SKIPS).increment(1);
}

pub(crate) fn scrubbed(bytes: u64) {
    counter!(SCRUBBED_BYTES).increment(bytes);
}

/// Exports the count of passes before the first one ends, which can take days.
pub(crate) fn scrub_started() {
    counter!(SCRUB_PASSES).increment(0);
}

pub(crate) fn scrub_finished() {
    counter!(SCRUB_PASSES).increment(1);
}

pub(crate) fn split_ended(verdict: &'static str) {
    counter!(SPLITS, "verdict" => verdict).increment(1);
}

pub(crate) fn split_held(held: Duration) {
    counter!(SPLIT_HOLDS).increment(1);
    gauge!(SPLIT_HELD).set(held.as_secs_f64());
}

pub(crate) fn read_throttled() {
    counter!(READS_THROTTLED).increment(1);
}

pub(crate) fn buckets(group: GroupId, count: usize, reclaimable_bytes: u64) {
    gauge!(BUCKETS, "group" => group.to_string()).set(count as f64);
    gauge!(RECLAIMABLE, "group" => group.to_string()).set(reclaimable_bytes as f64);
}

pub(crate) fn unflushed(group: GroupId, bytes: u64) {
    gauge!(UNFLUSHED, "group" => group.to_string()).set(bytes as f64);
}

pub(crate) fn tier_usage(group: GroupId, stored_bytes: u64, backlog_bytes: u64, overdue_bytes: u64) {
    for (name, bytes) in [(TIER_STORED, stored_bytes), (TIER_BACKLOG, backlog_bytes), (TIER_OVERDUE, overdue_bytes)] {
        gauge!(name, "group" => group.to_string()).set(bytes as f64);
    }
}

pub(crate) fn tier_repaired() {
    counter!(TIER_REPAIRS).increment(1);
}

pub(crate) fn tier_failing(is_failing: bool) {
    gauge!(TIER_FAILING).set(u8::from(is_failing));
}

/// `bytes` is `None` for a request that has failed.
pub(crate) fn tier_request(operation: &'static str, bytes: Option<usize>) {
    counter!(TIER_REQUESTS, "operation" => operation).increment(1);
    counter!(TIER_FAILURES, "operation" => operation).increment(bytes.is_none().into());
    counter!(TIER_BYTES, "operation" => operation).increment(bytes.unwrap_or(0) as u64);
}
