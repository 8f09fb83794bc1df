//! PutRecords: splits the records by group, sends the parts concurrently and merges their results.
//!
//! A large call's parts can wait for those of other calls in `merging.rs`. Each part then goes through `send.rs` to
//! `StorageNode::put` on its group's leader, which `anabranch-storage` implements.

use super::cap::CappedStream;
use super::parking::Unrouted;
use super::route::{IndexedRecord, Part, SMALL_ITEM_BYTES, plain_bytes_max, shard_of};
use super::send::{SentPart, lost_majority, send};
use super::{cap, compression, distribution, identities, merging};
use crate::encryption;
use crate::gateway::Gateway;
use crate::monitoring::{PutMeter, record_rejected_put};
use crate::resolve;
use anabranch_catalog::StreamMap;
use anabranch_cluster::{NodeError, RecordResult};
use anabranch_service::{
    ApiError, ErrorCode, Numbering, Operation, PutEntry, PutRecordOutput, PutRecords, PutRecordsOutput, PutResult,
    RequestContext, StreamSelector, messages,
};
use anabranch_types::Holder;
use anabranch_types::{
    AccountId, GroupId, HashKey, Monotonic, RecordId, RequestId, SequenceNumber, ShardEpoch, ShardId, limits,
};
use std::sync::Arc;

pub(crate) async fn put_records(
    gateway: &Gateway,
    context: &RequestContext,
    request: PutRecords,
) -> Result<PutRecordsOutput, ApiError> {
    let map = resolve::served_stream(gateway, context, &request.stream).await?;
    check_sizes(&map, &request.entries).inspect_err(|_| record_rejected_put(gateway, &map))?;

    let mut meter = PutMeter::start(gateway, request.entries.len());
    let results = put(gateway, context, &map, Operation::PutRecords, request.entries, &mut meter).await;
    meter.finish(gateway, &map, Operation::PutRecords);
    Ok(PutRecordsOutput { results: results? })
}

/// Fails as [`put`] does if a partition key is missing or the stream's master key is unavailable.
pub(crate) async fn check_keys(
    gateway: &Gateway,
    context: &RequestContext,
    map: &Arc<StreamMap>,
    operation: Operation,
    entries: Vec<PutEntry>,
) -> Result<(), ApiError> {
    Put::prepare(gateway, context, map, entries).await?.reject_keyless(operation)
}

/// Writes `entries` independently and returns their results in order. Records are routed again if their shard or the
/// record distribution changes meanwhile.
///
/// # Errors
/// `ServiceUnavailable` if nothing was written because the nodes accept no writes (disk full, draining, no leader).
/// A key service error if the stream's key is unavailable, or an error for a missing partition key. Nothing was
/// written then either.
pub(crate) async fn put(
    gateway: &Gateway,
    context: &RequestContext,
    map: &Arc<StreamMap>,
    operation: Operation,
    entries: Vec<PutEntry>,
    meter: &mut PutMeter,
) -> Result<Vec<PutResult>, ApiError> {
    let bytes = entries.iter().map(|entry| entry.data.len() + entry.partition_key.as_bytes().len()).sum();
    let _open = gateway.pacing.open_call(Holder::Stream(map.stream.uid), bytes);
    let mut put = Put::prepare(gateway, context, map, entries).await?;
    #[cfg(feature = "planted-bugs")]
    planted::use_writer_as_request_id(&mut put);
    let cap_admission = cap::admit(gateway, &put.map).await;

    loop {
        let former_hash_keys = distribution::apply(gateway, &put.map, &put.keys, &put.ids, &mut put.records);
        match put.skip_stored(&former_hash_keys, cap_admission.is_err(), meter).await {
            Ok(()) => {}
            Err(error) if put.can_fail => return Err(lookup_failed(&error)),
            // The records keep the error of the previous iteration.
            Err(_) => break,
        }

        // Not before the lookup: an earlier attempt may have stored the record while the stream was `AUTO`.
        put.reject_keyless(operation).inspect_err(|_| meter.mark_invalid())?;
        put.reject_outside_shard();
        if let Err(error) = &cap_admission {
            put.records.iter().for_each(|(position, _)| put.results[*position] = Some(Err(error.clone())));
            meter.count_capped(put.records.len() as u64);
            break;
        }

        let sent = put.send(cap_admission.as_ref().ok().and_then(Option::as_deref)).await;
        for part in &sent {
            meter.count(gateway, &put.map, part);
        }

        check_overloaded_retry(context, &put.ids, &sent)?;
        let failure = whole_call_error(&sent).filter(|_| put.can_fail);
        let failure = failure.map(|error| failed(gateway, sent[0].group, error));
        put.can_fail = failure.is_some();

        let unrouted = put.settle(sent);
        match (unrouted.next_map(&gateway.view, &put.map, gateway.time_left(put.deadline)).await, failure) {
            (Some(next), _) => put.reroute(next),
            (None, Some(error)) => return Err(error),
            (None, None) => break,
        }
    }

    Ok(put.results.into_iter().map(|result| result.expect("every record was routed to one part")).collect())
}

/// The state of a call to [`put`]. `keys`, `ids` and `results` are by position in the request.
struct Put<'a> {
    gateway: &'a Gateway,
    context: &'a RequestContext,
    deadline: Monotonic,
    map: Arc<StreamMap>,
    request_id: RequestId,
    keys: Vec<distribution::Keys>,
    ids: Vec<RecordId>,
    /// The records that remain to be sent.
    records: Vec<IndexedRecord>,
    results: Vec<Option<PutResult>>,
    /// True while no record can have been stored. Later errors are per record, but see [`check_overloaded_retry`].
    can_fail: bool,
}

impl<'a> Put<'a> {
    async fn prepare(
        gateway: &'a Gateway,
        context: &'a RequestContext,
        map: &Arc<StreamMap>,
        entries: Vec<PutEntry>,
    ) -> Result<Self, ApiError> {
        let results = vec![None; entries.len()];
        let deadline = gateway.deadline(context, gateway.options.put_timeout);
        let map = distribution::map_for(gateway, map, &entries).await?;
        let ids = identities::of_call(context, &map, entries.len());
        let request_id = context.request_id;

        let (keys, records) = distribution::records(&map, entries);
        // Encrypt once, so that a retry sends identical bytes to whichever shard it reaches.
        let records = encryption::encrypt_records(gateway, &map, records, deadline).await?;
        Ok(Put { gateway, context, deadline, map, request_id, keys, ids, records, results, can_fail: true })
    }

    /// Gives the records that [`identities::find_stored`] finds their earlier results.
    async fn skip_stored(
        &mut self,
        former: &[HashKey],
        is_capped: bool,
        meter: &mut PutMeter,
    ) -> Result<(), NodeError> {
        let Put { gateway, context, map, ids, records, results, .. } = self;
        let found = identities::find_stored(gateway, map, ids, records, former, is_capped, self.deadline).await?;
        if found.is_empty() {
            return Ok(());
        }

        self.can_fail = false;
        records.iter().for_each(|(position, _)| results[*position] = None);
        for (position, shard, result) in found {
            results[position] = Some(to_result(context.account, map, epoch_of(map, shard), false, result));
            meter.count_repeated(result);
        }
        records.retain(|(position, _)| results[*position].is_none());
        Ok(())
    }

    fn reject_keyless(&mut self, operation: Operation) -> Result<(), ApiError> {
        for (position, error) in distribution::reject_keyless(&self.map, operation, &self.keys, &mut self.records) {
            if self.can_fail {
                return Err(error);
            }
            self.results[position] = Some(Err(error));
        }
        Ok(())
    }

    /// Call it after the lookup: an earlier attempt may have stored the record before the reshard.
    fn reject_outside_shard(&mut self) {
        let Put { context, map, records, results, .. } = self;
        if context.spans.is_empty() {
            return;
        }

        let is_outside = |(position, record): &mut IndexedRecord| {
            context.spans.get(position).is_some_and(|span| !shard_of(map, record).range.covers(*span))
        };
        for (position, _) in records.extract_if(.., is_outside) {
            let message =
                "The record's shard lacks some hash keys of its span. Pack its parts again for the new shards.";
            results[position] = Some(Err(ApiError::new(ErrorCode::OutsideShard, message)));
        }
    }

    /// Sends the remaining records, and charges them to the stream's `cap`.
    async fn send(&mut self, cap: Option<&CappedStream>) -> Vec<SentPart> {
        let Put { gateway, context, deadline, request_id, ref map, ref ids, ref mut records, .. } = *self;
        if merging::suits(gateway, context, map, records, deadline) {
            if let Some(cap) = cap {
                cap.charge(plain_bytes_max(records));
            }
            return Box::pin(merging::send(gateway, map, records, ids, request_id, deadline)).await;
        }

        let parts = compression::split(gateway, map, records, ids, request_id, SMALL_ITEM_BYTES).await;
        if let Some(cap) = cap {
            cap.charge(parts.iter().map(Part::plain_bytes).sum());
        }
        let holder = Holder::Stream(map.stream.uid);
        futures::future::join_all(parts.into_iter().map(|part| send(gateway, &holder, part, deadline))).await
    }

    /// Stores the results of `parts`, and keeps only the records that need a newer map.
    fn settle(&mut self, parts: Vec<SentPart>) -> Unrouted {
        let mut unrouted = Unrouted::default();
        for part in parts {
            let results = part.results.as_deref().map_err(|error| failed(self.gateway, part.group, error));
            for (nth, record) in part.records.iter().enumerate() {
                let epoch = epoch_of(&self.map, record.shard);
                let result = |results: &[RecordResult]| {
                    to_result(self.context.account, &self.map, epoch, record.is_encrypted, results[nth])
                };
                self.results[record.position] = Some(results.clone().and_then(result));
            }
            unrouted.add(part);
        }
        self.records.retain(|(position, _)| unrouted.positions.contains(position));
        unrouted
    }

    fn reroute(&mut self, map: Arc<StreamMap>) {
        self.map = map;
        // Use a new request id. The next group may be the same one or a copy of it, which would deduplicate the old id
        // and report the shard closed again.
        self.request_id = RequestId(self.gateway.env.random.u128());
    }
}

/// Fails an SDK's retry as a whole if a part of it was not sent. An earlier attempt may have stored those records.
/// The application would resend throttled ones as a new call, whereas the SDK's next attempt is deduplicated (I13).
fn check_overloaded_retry(context: &RequestContext, ids: &[RecordId], sent: &[SentPart]) -> Result<(), ApiError> {
    let is_retry = matches!(context.numbering, Numbering::ByPositionAgain(_)) && !ids.is_empty();
    if is_retry && sent.iter().any(|part| part.results.as_ref().is_err_and(NodeError::is_overloaded)) {
        let message = "The cluster is overloaded, and may have stored records of this call. Retry the same call.";
        return Err(ApiError::new(ErrorCode::InternalFailure, message));
    }
    Ok(())
}

/// Returns an error for the whole call if every part failed and was certainly not written. Overload and unknown
/// outcomes are reported per record. The AWS frontend fails the call for those too.
fn whole_call_error(parts: &[SentPart]) -> Option<&NodeError> {
    let mut failures = parts.iter().map(|part| part.results.as_ref().err());
    let first = failures.next()??;
    let not_written = |error: &NodeError| {
        matches!(error, NodeError::Unavailable { .. } | NodeError::NotLeader { .. }) && !error.is_overloaded()
    };
    (not_written(first) && failures.all(|rejection| rejection.is_some_and(not_written))).then_some(first)
}

fn epoch_of(map: &StreamMap, shard: ShardId) -> ShardEpoch {
    map.shard(shard).expect("the record was routed to a shard of this map").epoch()
}

fn to_result(
    account: AccountId,
    map: &StreamMap,
    epoch: ShardEpoch,
    is_encrypted: bool,
    result: RecordResult,
) -> PutResult {
    let shard = epoch.shard;
    let stored = |counter, arrival, is_encrypted| {
        Ok(PutRecordOutput { shard, sequence_number: SequenceNumber::of_record(epoch, counter, arrival), is_encrypted })
    };
    match result {
        RecordResult::Stored { counter, arrival } => stored(counter, arrival, is_encrypted),
        RecordResult::Repeated { counter, arrival, is_encrypted } => stored(counter, arrival, is_encrypted),
        RecordResult::Settled => {
            let message = "The record's number is below its writer's settled_below, so it may have been stored and \
                           forgotten. To store it anyway, send it with a new number.";
            Err(ApiError::new(ErrorCode::NumberSettled, message))
        }
        RecordResult::Throttled { bucket, retry_after } => {
            Err(messages::rate_exceeded(shard, &map.stream.name, account, bucket, retry_after))
        }
        // `put` routes the first two again, and replaces this error, if a newer map arrives before the deadline.
        RecordResult::Closed | RecordResult::Misrouted | RecordResult::TooOld => Err(internal_failure()),
    }
}

/// Like [`not_acknowledged`], with the cause if the catalog knows it.
fn failed(gateway: &Gateway, group: GroupId, error: &NodeError) -> ApiError {
    let error = not_acknowledged(error);
    if gateway.view.load().map.is_available(group) { error } else { ApiError::new(error.code, lost_majority(group)) }
}

/// The error for an unacknowledged record: `ServiceUnavailable` if it was certainly not written, otherwise
/// `InternalFailure`. The AWS frontend reports both with one code. A produce stream retries only the former.
fn not_acknowledged(error: &NodeError) -> ApiError {
    #[cfg(feature = "planted-bugs")]
    if anabranch_runtime::planted::is_planted(anabranch_runtime::planted::Bug::TellsUnknownAsNotWritten) {
        return ApiError::new(ErrorCode::ServiceUnavailable, "planted");
    }
    match error {
        NodeError::Unavailable { .. } if error.is_overloaded() => messages::group_overloaded(),
        NodeError::Unavailable { .. } => resolve::node_failed(error),
        NodeError::NotLeader { group, .. } => {
            let message = format!("Service temporarily unavailable: group {group} has no leader. Retry.");
            ApiError::new(ErrorCode::ServiceUnavailable, message)
        }
        NodeError::Unknown { .. }
        | NodeError::NoSuchShard { .. }
        | NodeError::Moved { .. }
        | NodeError::Throttled { .. }
        | NodeError::SubscriptionInUse { .. }
        | NodeError::SubscriptionTakenOver
        | NodeError::Corrupt { .. }
        | NodeError::CorruptRecords { .. } => internal_failure(),
    }
}

/// The error of a call that wrote nothing, because it could not rule out a duplicate.
fn lookup_failed(error: &NodeError) -> ApiError {
    let message =
        format!("Service temporarily unavailable: cannot query a shard for earlier attempts: {error}. Retry.");
    ApiError::new(ErrorCode::ServiceUnavailable, message)
}

fn internal_failure() -> ApiError {
    ApiError::new(ErrorCode::InternalFailure, messages::INTERNAL_FAILURE)
}

/// Checks each record against the stream's limit, and their total against the limit of a call.
///
/// # Errors
/// `Validation` for one record, `InvalidArgument` for the total. Either fails the whole call.
pub(crate) fn check_sizes(map: &StreamMap, entries: &[PutEntry]) -> Result<(), ApiError> {
    let limit = map.stream.max_record_bytes;
    let mut total = 0;
    for (index, entry) in entries.iter().enumerate() {
        if !entry.fits(limit) {
            return Err(messages::record_too_large(&format!("records.{}.member.data", index + 1), limit));
        }
        total += entry.bytes();
    }
    if total > limits::PUT_RECORDS_BYTES_MAX {
        return Err(messages::records_too_large(limits::PUT_RECORDS_BYTES_MAX));
    }
    Ok(())
}

/// The stream's record size limit, if the stream is in this node's view.
pub(crate) fn record_bytes_max(gateway: &Gateway, context: &RequestContext, stream: &StreamSelector) -> Option<u64> {
    let name = resolve::stream_name(context, stream).ok()?;
    let view = gateway.view.load();
    view.map.stream_named(context.account, &name).map(|map| map.stream.max_record_bytes)
}

#[cfg(feature = "planted-bugs")]
mod planted {
    use anabranch_runtime::planted::{Bug, is_planted};
    use anabranch_service::Numbering;
    use anabranch_types::RequestId;

    pub(super) fn use_writer_as_request_id(put: &mut super::Put<'_>) {
        if let Numbering::ByPosition(writer) = put.context.numbering
            && is_planted(Bug::InvocationAsRequestId)
        {
            put.request_id = RequestId(writer.0);
            put.ids.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_records_that_were_certainly_not_written_get_service_unavailable() {
        let reason = || "the disk is full".to_owned();
        let group = GroupId(7);
        for (error, code) in [
            (NodeError::NotLeader { group, leader: None }, ErrorCode::ServiceUnavailable),
            (NodeError::unavailable(reason()), ErrorCode::ServiceUnavailable),
            (NodeError::Unknown { reason: reason() }, ErrorCode::InternalFailure),
            (NodeError::Corrupt { reason: reason() }, ErrorCode::InternalFailure),
            (NodeError::NoSuchShard { group }, ErrorCode::InternalFailure),
        ] {
            assert_eq!(not_acknowledged(&error).code, code, "{error}");
        }
    }

    #[test]
    fn a_call_that_wrote_nothing_fails_as_a_whole() {
        let part = |error| SentPart { group: GroupId(7), records: Vec::new(), results: Err(error), parked: None };
        let full = || part(NodeError::unavailable("the disk is full"));
        let away = || part(NodeError::NotLeader { group: GroupId(7), leader: None });
        let unknown = part(NodeError::Unknown { reason: "no response".to_owned() });
        assert!(whole_call_error(&[away(), full()]).is_some());
        assert!(whole_call_error(&[full(), away()]).is_some());
        assert!(whole_call_error(&[away(), unknown]).is_none(), "some of it may be written");
    }
}
