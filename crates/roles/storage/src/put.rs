//! The put path: admits records, proposes them, and derives each record's result.
//!
//! `put/admission.rs` checks the records, and `put/batches.rs` proposes them to the group. Once the entry commits,
//! `machine.rs` applies it on every replica.
//!
//! A gateway's retry is recognised by its request id. A client's retry has a new one, and is recognised only if its
//! records have identities. `put/idempotent.rs` handles every put that has them.

mod admission;
mod batches;
mod idempotent;
mod plaintext;
mod replication_lag;
mod routing;

use crate::error::{corrupt, unknown};
use crate::hosted_group::HostedGroup;
use crate::metrics;
use admission::AdmittedPut;
use anabranch_catalog::EXHAUSTED_LOG_INDEX;
use anabranch_cluster::{Attempt, NodeError, PutItem, PutReply, PutRequest, RecordResult};
use anabranch_shard::{ItemOutcome, RequestOutcome};
use anabranch_types::{Counter, Timestamp};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The volatile state of one group's puts.
#[derive(Default)]
pub(crate) struct Puts {
    batches: batches::PutBatches,
    plaintext: plaintext::PlaintextFence,
    routing: routing::RoutingFences,
    receipt_bytes_max: AtomicU64,
}

impl Puts {
    /// Sets this group's part of the node's memory for receipts.
    pub fn limit_receipts(&self, bytes_max: u64) {
        self.receipt_bytes_max.store(bytes_max, Ordering::Relaxed);
    }
}

#[tracing::instrument(name = "storage.put", level = "debug", skip_all, fields(group = %host.id(), request_id = %request.request_id))]
pub(crate) async fn put(
    host: &Arc<HostedGroup>,
    request: Arc<PutRequest>,
    attempt: Attempt,
) -> Result<PutReply, NodeError> {
    // The peer server has charged the memory budget only for the compressed size of a forwarded bundle (D16).
    let expanded_bytes = request.bundle().and_then(|bundle| bundle.received_bytes());
    let _charge = expanded_bytes.map(|bytes| host.options().memory.charge(bytes)).transpose()?;
    crate::tier::extension::before_put(host.for_tier(), &request).await?;

    let is_lookup = request.is_lookup();
    let results = if is_lookup {
        idempotent::look_up(host, &request).await?
    } else if request.has_ids() {
        idempotent::write(host, request, attempt).await?
    } else {
        write(host, request, attempt).await?
    };

    until_readable(host, &results).await?;
    let reply = PutReply { results };
    // Count retries too: their earlier attempts got no response.
    metrics::put_results(&reply, is_lookup);
    Ok(reply)
}

/// Delays the acknowledgement until reads can see its records. A retry can find its outcome in the state before those
/// records are published.
async fn until_readable(host: &HostedGroup, results: &[Vec<RecordResult>]) -> Result<(), NodeError> {
    let published = host.shared().published();
    let is_unpublished = |result: &RecordResult| match result {
        RecordResult::Stored { counter, .. } | RecordResult::Repeated { counter, .. } => *counter >= published,
        _ => false,
    };
    if results.iter().flatten().any(is_unpublished) {
        // Any other error would mean that the records were not written.
        Box::pin(host.read_barrier()).await.map_err(unknown)?;
    }
    Ok(())
}

/// Writes records that have no identities.
async fn write(
    host: &Arc<HostedGroup>,
    request: Arc<PutRequest>,
    attempt: Attempt,
) -> Result<Vec<Vec<RecordResult>>, NodeError> {
    host.check_leader()?;
    #[cfg(feature = "planted-bugs")]
    if anabranch_runtime::planted::is_planted(anabranch_runtime::planted::Bug::TombstoneBeforeLookup)
        && request.items.iter().any(|item| host.unless_moved(item.shard, Ok(())).is_err())
        && host.shared().state.read().recorded(request.request_id).is_some()
    {
        return Ok(request.items.iter().map(|item| vec![RecordResult::Closed; item.records.len()]).collect());
    }

    // Deduplicate before any check can reject: a written record must not be reported as rejected.
    let recorded = host.shared().state.read().recorded(request.request_id);
    if let Some(outcome) = recorded {
        return Ok(results_from_recorded(&request, &outcome));
    }

    prepare(host, &request, attempt).await?;
    let shards = admission::shards_of(&host.shared().state.read(), &request);
    let undecided = request.items.iter().map(|item| vec![None; item.records.len()]).collect();
    // Dropping this refunds the budget if nothing is written.
    let admitted = Arc::new(admission::admit(host, request, attempt, shards, undecided)?);
    if attempt == Attempt::Retry
        && admitted.has_closed_shard()
        && let Some(results) = results_of_earlier_attempt(host, &admitted)
    {
        return Ok(results);
    }
    if admitted.items.is_empty() {
        return Ok(merge_results(&admitted, &[]));
    }

    let (index, outcome) = propose(host, &admitted).await?;
    match &outcome {
        RequestOutcome::Items(items) if is_duplicate(&admitted, items, index) => {
            admitted.mark_not_written();
            Ok(results_from_recorded(&admitted.request, &outcome))
        }
        RequestOutcome::Items(items) => Ok(merge_results(&admitted, items)),
        RequestOutcome::TooOld => {
            admitted.mark_not_written();
            Ok(all_too_old(&admitted))
        }
        RequestOutcome::Overlap => Err(corrupt("the put outcome does not match its request")),
    }
}

/// Checks that the group can accept `request` now, and loads the budgets of its shards.
async fn prepare(host: &HostedGroup, request: &PutRequest, attempt: Attempt) -> Result<(), NodeError> {
    host.check_writable()?;
    if host.shared().published().log_index() >= EXHAUSTED_LOG_INDEX {
        let reason =
            format!("group {} has run out of log indexes: run `anabranch stream rebalance` on this stream", host.id());
        return Err(NodeError::unavailable(reason));
    }

    host.count_put(request);
    batches::check_backlog(host, attempt)?;

    let shards: Vec<_> = request.items.iter().map(|item| item.shard).collect();
    host.ensure_budgets(&shards).await?;
    plaintext::check(host, request).await?;
    routing::check(host, request)
}

/// Proposes `admitted`, and refunds its budget if it was certainly not written.
async fn propose(host: &Arc<HostedGroup>, admitted: &Arc<AdmittedPut>) -> batches::PutResult {
    let proposed = batches::propose(host, admitted).await;
    if matches!(proposed, Err(NodeError::NotLeader { .. } | NodeError::Unavailable { .. })) {
        admitted.mark_not_written();
    }
    proposed
}

/// The results of a retry that finds a shard closed. `None` if its records were certainly not written.
///
/// An earlier attempt can store records in that shard only if it precedes the seal in the log, so it has been applied
/// by now. Returning `Closed` for it would write its records to a child shard a second time (I12).
fn results_of_earlier_attempt(host: &HostedGroup, admitted: &AdmittedPut) -> Option<Vec<Vec<RecordResult>>> {
    let request = &admitted.request;
    let shared = host.shared();
    // Read both under one lock, or an eviction in between would go unnoticed.
    let state = shared.state.read();
    match state.recorded(request.request_id) {
        Some(outcome) => Some(results_from_recorded(request, &outcome)),
        None if request.issued < state.requests_from() => Some(all_too_old(admitted)),
        None => None,
    }
}

/// Whether the entry at `index` only returned the outcome of an earlier attempt. That attempt may have proposed other
/// shards, and stored nothing.
fn is_duplicate(admitted: &AdmittedPut, items: &[ItemOutcome], index: u64) -> bool {
    let is_earlier =
        |item: &ItemOutcome| matches!(item, ItemOutcome::Accepted { first, .. } if first.log_index() != index);
    items.len() != admitted.items.len() || items.iter().any(is_earlier)
}

/// Reconstructs the results of the attempt that was applied.
///
/// The outcome does not list the admitted records. They are a prefix of each shard's records, because an exhausted
/// budget stays exhausted for the rest of a call. If the attempt omitted a whole shard, the outcomes cannot be matched
/// to the shards, and every record gets `TooOld` (I12).
fn results_from_recorded(request: &PutRequest, outcome: &RequestOutcome) -> Vec<Vec<RecordResult>> {
    let outcomes = match outcome {
        RequestOutcome::Items(items) if items.len() == request.items.len() => items.as_slice(),
        RequestOutcome::Items(_) | RequestOutcome::TooOld | RequestOutcome::Overlap => &[],
    };

    let result = |outcome: Option<&ItemOutcome>, nth: u64| match outcome {
        Some(ItemOutcome::Accepted { first, records, arrival }) if nth < u64::from(*records) => {
            stored(*first, nth, *arrival)
        }
        Some(ItemOutcome::Accepted { .. }) | None => RecordResult::TooOld,
        Some(ItemOutcome::Closed) => RecordResult::Closed,
        Some(ItemOutcome::NotFound | ItemOutcome::OutOfRange) => RecordResult::Misrouted,
    };

    let results = |(index, item): (usize, &PutItem)| {
        (0..item.records.len() as u64).map(|nth| result(outcomes.get(index), nth)).collect()
    };
    request.items.iter().enumerate().map(results).collect()
}

fn stored(first: Counter, nth: u64, arrival: Timestamp) -> RecordResult {
    let counter = Counter::from_bits(first.bits() + nth).expect("positions stay within an entry");
    RecordResult::Stored { counter, arrival }
}

/// Fills in the results of the proposed records.
fn merge_results(admitted: &AdmittedPut, outcomes: &[ItemOutcome]) -> Vec<Vec<RecordResult>> {
    let mut results = admitted.results.clone();
    for (item, outcome) in admitted.items.iter().zip(outcomes) {
        let proposed = results[item.item].iter_mut().filter(|result| result.is_none());
        for (position, result) in (0u64..).zip(proposed) {
            *result = Some(match *outcome {
                ItemOutcome::Accepted { first, arrival, .. } => stored(first, position, arrival),
                ItemOutcome::Closed => RecordResult::Closed,
                ItemOutcome::NotFound | ItemOutcome::OutOfRange => RecordResult::Misrouted,
            });
        }
    }
    let decided = |result: Option<RecordResult>| result.expect("every record was rejected or proposed");
    results.into_iter().map(|item| item.into_iter().map(decided).collect()).collect()
}

/// The results of an attempt older than the deduplication window. `Closed` also becomes `TooOld`, because the shard may
/// have been open for an earlier attempt.
fn all_too_old(admitted: &AdmittedPut) -> Vec<Vec<RecordResult>> {
    let final_result = |result: &Option<RecordResult>| match result {
        Some(RecordResult::Closed) | None => RecordResult::TooOld,
        Some(result) => *result,
    };
    admitted.results.iter().map(|item| item.iter().map(final_result).collect()).collect()
}
