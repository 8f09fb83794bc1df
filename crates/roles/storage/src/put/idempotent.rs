//! Puts whose records have identities (I13). Records that the group already has get their original results, and only
//! the others are admitted and proposed.
//!
//! Another attempt may store some of them between that lookup and apply. Apply then rejects the whole request, and the
//! leader looks again.

use super::admission::{self, OpenShard};
use super::{all_too_old, merge_results, prepare, propose, routing};
use crate::hosted_group::HostedGroup;
use anabranch_cluster::{Attempt, NodeError, PutItem, PutRequest, RecordResult};
use anabranch_shard::{GroupState, ItemOutcome, Recalled, RequestOutcome, ShardState};
use anabranch_types::Timestamp;
use std::sync::Arc;

/// A pass is repeated only after another attempt has stored some of the same records.
const PASSES_MAX: usize = 8;

/// The result of each record of each item, as far as the receipts decide it.
type Known = Vec<Vec<Option<RecordResult>>>;

/// The group's knowledge of a request's earlier attempts. It is read under one lock, so that a shard that is seen
/// sealed has all its receipts.
struct Earlier {
    known: Known,
    shards: Vec<OpenShard>,
    recorded: Option<RequestOutcome>,
    requests_from: Timestamp,
}

impl Earlier {
    fn of(state: &GroupState, request: &PutRequest) -> Self {
        Earlier {
            known: recall(state, request),
            shards: admission::shards_of(state, request),
            recorded: state.recorded(request.request_id),
            requests_from: state.requests_from(),
        }
    }
}

pub(super) async fn write(
    host: &Arc<HostedGroup>,
    request: Arc<PutRequest>,
    attempt: Attempt,
) -> Result<Vec<Vec<RecordResult>>, NodeError> {
    host.check_leader()?;
    // Return this error only after deduplication: a written record must not be reported as rejected.
    let prepared = prepare(host, &request, attempt).await;

    for _ in 0..PASSES_MAX {
        let Earlier { known, shards, recorded, requests_from } = Earlier::of(&host.shared().state.read(), &request);
        if let Some(outcome) = recorded {
            return Ok(results_of_applied(known, &shards, &outcome));
        }
        if known.iter().flatten().all(Option::is_some) {
            return Ok(known.into_iter().map(|item| item.into_iter().flatten().collect()).collect());
        }

        prepared.clone()?;
        let admitted = Arc::new(admission::admit(host, Arc::clone(&request), attempt, shards, known)?);
        if attempt == Attempt::Retry && request.issued < requests_from && admitted.has_closed_shard() {
            return Ok(all_too_old(&admitted));
        }
        if admitted.items.is_empty() {
            return Ok(merge_results(&admitted, &[]));
        }

        let (index, outcome) = propose(host, &admitted).await?;
        if let RequestOutcome::Items(items) = &outcome
            && accepted(&outcome).is_some_and(|(entry, _)| entry == index)
        {
            return Ok(merge_results(&admitted, items));
        }
        admitted.mark_not_written();
        if outcome == RequestOutcome::TooOld {
            return Ok(all_too_old(&admitted));
        }
    }
    Err(NodeError::unavailable("other attempts are writing the same records"))
}

/// Finds the records of earlier attempts. A record that its shard lacks gets `Closed`.
///
/// A sealed shard gains no receipts, so any replica that has applied the seal can respond. An open shard is
/// queried after a change of the record distribution, and its leader first fences the earlier attempts.
pub(super) async fn look_up(host: &HostedGroup, request: &PutRequest) -> Result<Vec<Vec<RecordResult>>, NodeError> {
    let is_sealed = |item: &PutItem| {
        let shared = host.shared();
        let state = shared.state.read();
        state.shard(item.shard.stream, item.shard.shard).is_some_and(|shard| shard.state != ShardState::Open)
    };
    if !request.items.iter().all(is_sealed) {
        host.read_barrier().await?;
        let shards = admission::shards_of(&host.shared().state.read(), request);
        if shards.iter().any(Result::is_ok) {
            Box::pin(routing::fence(host, request)).await?;
        }
    }

    let known = recall(&host.shared().state.read(), request);
    // The shard's new group may have later receipts.
    request.items.iter().try_for_each(|item| host.unless_moved(item.shard, Ok(())))?;
    let or_closed = |result: Option<RecordResult>| result.unwrap_or(RecordResult::Closed);
    Ok(known.into_iter().map(|item| item.into_iter().map(or_closed).collect()).collect())
}

fn recall(state: &GroupState, request: &PutRequest) -> Known {
    let result = |recalled| match recalled {
        Recalled::Stored { counter, arrival, is_encrypted } => {
            RecordResult::Repeated { counter, arrival, is_encrypted }
        }
        Recalled::Settled => RecordResult::Settled,
    };

    let may_recall = state.may_recall(request.items.iter().flat_map(|item| &item.ids));
    let of_item = |item: &PutItem| {
        let Some(no) = state.number_of(item.shard.stream, item.shard.shard) else { return vec![None; item.ids.len()] };
        let recalled = if may_recall { state.recall(no, &item.ids) } else { Vec::new() };
        #[cfg(feature = "planted-bugs")]
        let recalled = planted::by_highest_number(state, no, &item.ids).unwrap_or(recalled);
        (0..item.ids.len()).map(|at| recalled.get(at).copied().flatten().map(result)).collect()
    };
    request.items.iter().map(of_item).collect()
}

/// The log index at which a request stored records, and their count.
fn accepted(outcome: &RequestOutcome) -> Option<(u64, usize)> {
    let RequestOutcome::Items(items) = outcome else { return None };
    let stored = items.iter().filter_map(|item| match item {
        ItemOutcome::Accepted { first, records, .. } => Some((first.log_index(), *records as usize)),
        ItemOutcome::Closed | ItemOutcome::NotFound | ItemOutcome::OutOfRange => None,
    });
    stored.reduce(|(index, sum), (_, records)| (index, sum + records))
}

/// The results of a request that was applied, and must not be applied again (I12).
///
/// Its outcome does not show which records were proposed, so the results come from the receipts. If any receipt of the
/// request was evicted, a record without one may have been written, and gets `TooOld`.
fn results_of_applied(mut known: Known, shards: &[OpenShard], outcome: &RequestOutcome) -> Vec<Vec<RecordResult>> {
    let (index, mut missing) = accepted(outcome).unwrap_or_default();
    for result in known.iter_mut().flatten().flatten() {
        if let RecordResult::Repeated { counter, arrival, .. } = *result
            && counter.log_index() == index
        {
            *result = RecordResult::Stored { counter, arrival };
            missing = missing.saturating_sub(1);
        }
    }
    let of_item = |(results, shard): (Vec<Option<RecordResult>>, &OpenShard)| {
        let other = shard.err().filter(|_| missing == 0).unwrap_or(RecordResult::TooOld);
        results.into_iter().map(|result| result.unwrap_or(other)).collect()
    };
    known.into_iter().zip(shards).map(of_item).collect()
}

#[cfg(feature = "planted-bugs")]
mod planted {
    use anabranch_runtime::planted::{Bug, is_planted};
    use anabranch_shard::{GroupState, Recalled, ShardNo};
    use anabranch_types::RecordId;

    /// Takes a record for stored if the shard has it or one of the writer's next numbers.
    pub fn by_highest_number(state: &GroupState, shard: ShardNo, ids: &[RecordId]) -> Option<Vec<Option<Recalled>>> {
        let at_or_above = |id: &RecordId| {
            let next: Vec<_> = (0..256).map(|step| RecordId { number: id.number + step, ..*id }).collect();
            state.recall(shard, &next).into_iter().flatten().next()
        };
        is_planted(Bug::KeepsHighestNumber).then(|| ids.iter().map(at_or_above).collect())
    }
}
