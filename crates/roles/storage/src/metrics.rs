//! Metrics of the storage role, listed in docs/reference/metrics.md.

pub(crate) use anabranch_cluster::metrics::read_served;
use anabranch_cluster::{PutReply, RecordResult};
use anabranch_types::GroupId;

anabranch_telemetry::declare_metrics! {
    counter put_entries = "anabranch_storage_put_entries_total",
        "put commands applied; one command may hold several calls";
    counter put_bytes = "anabranch_storage_put_bytes_total", "bytes of put commands that were applied";
    counter put_plain_bytes = "anabranch_storage_put_plain_bytes_total",
        "data and key bytes in put commands that were applied, before compression";
    counter records_stored = "anabranch_storage_records_stored_total", "records acknowledged";
    counter records_rejected(reason) = "anabranch_storage_records_refused_total", "records not written, by reason";
    counter records_deduplicated = "anabranch_storage_records_deduplicated_total",
        "resent records that were acknowledged and not stored again";
    gauge idempotence_window(group) = "anabranch_storage_idempotence_window_seconds",
        "how far back a resent record is recognised, by group";
    gauge receipt_bytes(group) = "anabranch_storage_receipt_bytes", "memory for recognising resent records, by group";
    counter follower_read_bytes = "anabranch_storage_follower_read_bytes_total",
        "the part of the read bytes that followers served";
    counter reads_throttled = "anabranch_storage_reads_throttled_total",
        "read calls throttled by shard limits or a busy disk";
    gauge queue_records(group) = "anabranch_storage_queue_records",
        "delivered and unacknowledged records of all queues, by group";
    gauge queue_records_max(group) = "anabranch_storage_queue_records_max",
        "queue records that the node has memory for, by group";
    counter queue_skips = "anabranch_storage_queue_skipped_ranges_total",
        "ranges of records that a queue skipped as corrupt on every replica";
    counter scrubbed_bytes = "anabranch_storage_scrubbed_bytes_total",
        "bytes read by the scrub and by verifications for repairs";
    counter scrub_passes = "anabranch_storage_scrub_passes_total",
        "completed passes of the scrub over all replicas of this node";
    counter splits(verdict) = "anabranch_storage_splits_total", "splits of the groups that this node led, by verdict";
    counter split_holds = "anabranch_storage_split_holds_total", "pauses of a group's writes for a split";
    gauge split_held = "anabranch_storage_split_held_seconds", "the length of the latest pause for a split";
    gauge unflushed(group) = "anabranch_storage_unflushed_bytes",
        "memory of the applied writes that await a flush, by group";
    gauge buckets(group) = "anabranch_storage_buckets", "buckets of records, by group";
    gauge reclaimable(group) = "anabranch_storage_reclaimable_bytes",
        "disk space that pending rewrites of buckets will free, by group";
    gauge tier_stored(group) = "anabranch_tier_stored_bytes",
        "records in the tier before compression, by group that this node leads";
    gauge tier_backlog(group) = "anabranch_tier_backlog_bytes",
        "records of tiered streams that are not uploaded yet, by group";
    gauge tier_overdue(group) = "anabranch_tier_overdue_bytes",
        "the backlog that is past its local retention, by group";
    gauge tier_failing = "anabranch_tier_failing",
        "1 while this node cannot use the tier, or has met an unreadable object";
    counter tier_repairs = "anabranch_tier_repaired_objects_total", "lost or damaged objects that were uploaded again";
    counter tier_requests(operation) = "anabranch_tier_requests_total", "requests to the tier's store, by operation";
    counter tier_failures(operation) = "anabranch_tier_request_failures_total",
        "requests that the tier's store did not serve, by operation";
    counter tier_bytes(operation) = "anabranch_tier_request_bytes_total",
        "bytes written to and read from the tier's store, by operation";
}

pub(crate) fn put_results(reply: &PutReply, is_lookup: bool) {
    let mut stored = 0;
    let mut repeated = 0;
    let mut settled = 0;
    let mut throttled = 0;
    let mut misrouted = 0;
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

    records_stored().increment(stored);
    if repeated > 0 {
        records_deduplicated().increment(repeated);
    }
    for (reason, count) in [("throttled", throttled), ("misrouted", misrouted), ("settled", settled)] {
        if count > 0 {
            records_rejected(reason).increment(count);
        }
    }
}

pub(crate) fn bucket_usage(group: GroupId, count: usize, reclaimable_bytes: u64) {
    buckets(group.to_string()).set(count as f64);
    reclaimable(group.to_string()).set(reclaimable_bytes as f64);
}

pub(crate) fn tier_usage(group: GroupId, stored_bytes: u64, backlog_bytes: u64, overdue_bytes: u64) {
    tier_stored(group.to_string()).set(stored_bytes as f64);
    tier_backlog(group.to_string()).set(backlog_bytes as f64);
    tier_overdue(group.to_string()).set(overdue_bytes as f64);
}

/// `bytes` is `None` for a request that has failed.
pub(crate) fn tier_request(operation: &'static str, bytes: Option<usize>) {
    tier_requests(operation).increment(1);
    tier_failures(operation).increment(bytes.is_none().into());
    tier_bytes(operation).increment(bytes.unwrap_or(0) as u64);
}
