//! PutRecords: splits the records by group, sends the parts concurrently and merges their results.
//!
//! Each part continues in [`StorageNode::put`] on its group's leader, which `anabranch-storage` implements.

use super::pacing::BacklogPermit;
use super::parking::Unrouted;
use super::route::{IndexedRecord, Part};
use super::{cap, compression, distribution, identities, plaintext};
use crate::encryption;
use crate::gateway::Gateway;
use crate::monitoring::{PutMeter, record_rejected_put};
use crate::resolve;
use anabranch_api::{
    ApiError, ErrorCode, Numbering, Operation, PutEntry, PutRecordOutput, PutRecords, PutRecordsOutput, PutResult,
    RequestContext, StreamSelector, messages,
};
use anabranch_catalog::StreamMap;
use anabranch_cluster::{Attempt, NodeError, PutReply, PutRequest, RecordResult, StorageNode};
use anabranch_runtime::Holder;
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
    let holder = Holder::Stream(map.stream.uid);
    let bytes = entries.iter().map(|entry| entry.data.len() + entry.partition_key.as_bytes().len()).sum();
    let _open = gateway.pacing.open_call(holder.clone(), bytes);
    let mut put = Put::prepare(gateway, context, map, entries).await?;
    #[cfg(feature = "planted-bugs")]
    planted::use_writer_as_request_id(&mut put);
    let capped = cap::admit(gateway, &put.map).await;

    loop {
        let former = distribution::apply(gateway, &put.map, &put.keys, &put.ids, &mut put.records);
        match put.skip_stored(&former, capped.is_err(), meter).await {
            Ok(()) => {}
            Err(error) if put.can_fail => return Err(ancestor_failed(&error)),
            // The records keep the error of the previous iteration.
            Err(_) => break,
        }

        // Not before the lookup: an earlier attempt may have stored the record while the stream was `AUTO`.
        put.reject_keyless(operation).inspect_err(|_| meter.mark_invalid())?;
        if let Err(error) = &capped {
            put.records.iter().for_each(|(position, _)| put.results[*position] = Some(Err(error.clone())));
            meter.count_capped(put.records.len() as u64);
            break;
        }

        let mut parts = compression::split(gateway, &put.map, &mut put.records, &put.ids, put.request_id).await;
        if let Ok(Some(stream)) = &capped {
            stream.charge(parts.iter().map(Part::plain_bytes).sum());
        }
        let sends = parts.iter_mut().map(|part| send(gateway, &holder, part, put.deadline));
        let sent = futures::future::join_all(sends).await;
        count(gateway, &put.map, &parts, &sent, meter);

        check_overloaded_retry(context, &put.ids, &sent)?;
        let failure = whole_call_error(&sent).filter(|_| put.can_fail);
        let failure = failure.map(|error| failed(gateway, parts[0].request.group, error));
        put.can_fail = failure.is_some();

        let unrouted = put.settle(parts, sent);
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
    /// The whole call can fail only until a record may be stored.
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
        let ids = identities::of_call(gateway, context, &map, entries.len());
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

    /// Stores the results of `parts`, and keeps only the records that need a newer map.
    fn settle(&mut self, parts: Vec<Part>, sent: Vec<PartResult>) -> Unrouted {
        let mut unrouted = Unrouted::default();
        for (part, sent) in parts.iter().zip(sent) {
            let reply = sent.reply.as_ref();
            unrouted.add(part, reply);
            unrouted.permits.extend(sent.parked);

            let outcome = reply.map_err(|error| failed(self.gateway, part.request.group, error));
            collect(self.context.account, &self.map, part, outcome, &mut self.results);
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

fn count(gateway: &Gateway, map: &StreamMap, parts: &[Part], sent: &[PartResult], meter: &mut PutMeter) {
    for (part, sent) in parts.iter().zip(sent) {
        match &sent.reply {
            Ok(reply) => meter.count(gateway, map, &part.request, reply),
            Err(error) if error.is_overloaded() => meter.count_overloaded(part.count() as u64),
            Err(_) => {}
        }
    }
}

/// Fails an SDK's retry as a whole if a part of it was not sent. An earlier attempt may have stored those records.
/// The application would resend throttled ones as a new call, whereas the SDK's next attempt is deduplicated (I13).
fn check_overloaded_retry(context: &RequestContext, ids: &[RecordId], sent: &[PartResult]) -> Result<(), ApiError> {
    let is_retry = matches!(context.numbering, Numbering::ByPositionAgain(_)) && !ids.is_empty();
    if is_retry && sent.iter().any(|part| part.reply.as_ref().is_err_and(NodeError::is_overloaded)) {
        let message = "The cluster is overloaded, and may have stored records of this call. Retry the same call.";
        return Err(ApiError::new(ErrorCode::InternalFailure, message));
    }
    Ok(())
}

/// The result of sending one group's share of a put.
///
/// Holds its backlog permit only while records wait for a new map. Otherwise a slow sibling group would make this one
/// look stalled.
struct PartResult {
    reply: Result<PutReply, NodeError>,
    parked: Option<BacklogPermit>,
}

async fn send(gateway: &Gateway, holder: &Holder, part: &mut Part, deadline: Monotonic) -> PartResult {
    let mut sent = try_send(gateway, holder, part, deadline).await;
    while sent.reply.as_ref().is_err_and(NodeError::is_plaintext_rejected)
        && let Some(request) = Box::pin(plaintext::next_attempt(gateway, &part.request, deadline)).await
    {
        part.request = request;
        sent = try_send(gateway, holder, part, deadline).await;
    }

    if let Err(error) = &sent.reply
        && !error.is_stale_routing()
        && !error.is_overloaded()
    {
        let group = part.request.group;
        let view = gateway.view.load();
        let cause = if view.map.is_available(group) { error.to_string() } else { lost_majority(group) };
        gateway.failures.record(group, part.count(), &cause, gateway.env.clock.monotonic());
    }
    sent
}

async fn try_send(gateway: &Gateway, holder: &Holder, part: &Part, deadline: Monotonic) -> PartResult {
    let permit = match gateway.pacing.enter(part.request.group, holder, part.plain_bytes()) {
        Ok(permit) => permit,
        Err(error) => return PartResult { reply: Err(error), parked: None },
    };

    let reply = paced_write(gateway, holder, part, deadline).await;
    let is_parked = match &reply {
        Ok(reply) => reply.results.iter().flatten().any(|result| *result == RecordResult::Closed),
        Err(error) => error.is_stale_routing(),
    };
    PartResult { reply, parked: is_parked.then_some(permit) }
}

async fn paced_write(
    gateway: &Gateway,
    holder: &Holder,
    part: &Part,
    deadline: Monotonic,
) -> Result<PutReply, NodeError> {
    let left = gateway.time_left(deadline);
    let slot = gateway.pacing.admit(part.request.group, holder, part.bytes(), left / 2).await?;
    let reply = write(gateway, &part.request, deadline, slot.queued_bytes).await;
    let is_stored = |result: &RecordResult| matches!(result, RecordResult::Stored { .. });
    slot.finish(reply.as_ref().map(|reply| reply.results.iter().flatten().any(is_stored)));
    reply
}

/// Sends `request` to the group's leader. If this gateway's clock is wrong, the leader rejects the first attempt as too
/// old, so it was certainly not written. It is then sent once more, as a new request with the leader's time.
async fn write(
    gateway: &Gateway,
    request: &Arc<PutRequest>,
    deadline: Monotonic,
    queued_bytes: usize,
) -> Result<PutReply, NodeError> {
    let (reply, attempt) = put_by_leader(gateway, request, deadline, queued_bytes).await?;
    let is_too_old = reply.results.iter().flatten().any(|result| *result == RecordResult::TooOld);
    if attempt == Attempt::Retry || !is_too_old {
        return Ok(reply);
    }

    // The router tries the node that just responded first.
    let request_times = |node: Arc<dyn StorageNode>| async move { node.wall_times().await };
    let Ok(times) = gateway.router.call(request.group, deadline, request_times).await else { return Ok(reply) };
    tracing::debug!(
        group = %request.group,
        issued = %request.issued,
        leader = %times.stamped,
        "put rejected for clock skew: resending with the leader's time"
    );

    let request_id = RequestId(gateway.env.random.u128());
    let reissued = PutRequest { request_id, issued: times.stamped, ..PutRequest::clone(request) };
    put_by_leader(gateway, &Arc::new(reissued), deadline, queued_bytes).await.map(|(reply, _)| reply)
}

/// Returns the leader's reply and the attempt that produced it.
async fn put_by_leader(
    gateway: &Gateway,
    request: &Arc<PutRequest>,
    deadline: Monotonic,
    queued_bytes: usize,
) -> Result<(PutReply, Attempt), NodeError> {
    let call = gateway.router.call_write(request.group, deadline, queued_bytes, |node, attempt| {
        let request = Arc::clone(request);
        async move { node.put(request, attempt).await.map(|reply| (reply, attempt)) }
    });
    let (reply, attempt) = call.await?;
    check_counts(request, &reply)?;
    Ok((reply, attempt))
}

/// Checks that `reply`, which can come from another node, has one result per record.
fn check_counts(request: &PutRequest, reply: &PutReply) -> Result<(), NodeError> {
    if request.items.iter().map(|item| item.records.len()).eq(reply.results.iter().map(Vec::len)) {
        return Ok(());
    }
    Err(NodeError::Unknown { reason: "the leader's reply does not have one result per record".to_owned() })
}

/// Returns an error for the whole call if every part failed and was certainly not written. Overload and unknown
/// outcomes are reported per record. The AWS frontend fails the call for those too.
fn whole_call_error(parts: &[PartResult]) -> Option<&NodeError> {
    let mut failures = parts.iter().map(|part| part.reply.as_ref().err());
    let first = failures.next()??;
    let not_written = |error: &NodeError| {
        matches!(error, NodeError::Unavailable { .. } | NodeError::NotLeader { .. }) && !error.is_overloaded()
    };
    (not_written(first) && failures.all(|rejection| rejection.is_some_and(not_written))).then_some(first)
}

/// Stores the result of each record of `part` at its position in `results`.
fn collect(
    account: AccountId,
    map: &StreamMap,
    part: &Part,
    reply: Result<&PutReply, ApiError>,
    results: &mut [Option<PutResult>],
) {
    for (index, (item, positions)) in part.request.items.iter().zip(&part.positions).enumerate() {
        let epoch = epoch_of(map, item.shard.shard);
        for (nth, (position, record)) in positions.iter().zip(item.records.infos()).enumerate() {
            results[*position] = Some(match &reply {
                Ok(reply) => to_result(account, map, epoch, record.is_encrypted, reply.results[index][nth]),
                Err(error) => Err(error.clone()),
            });
        }
    }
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
        RecordResult::Closed | RecordResult::Misrouted | RecordResult::TooOld => Err(internal_failure()),
    }
}

/// Like [`not_acknowledged`], with the cause if the catalog knows it.
fn failed(gateway: &Gateway, group: GroupId, error: &NodeError) -> ApiError {
    let error = not_acknowledged(error);
    if gateway.view.load().map.is_available(group) { error } else { ApiError::new(error.code, lost_majority(group)) }
}

fn lost_majority(group: GroupId) -> String {
    format!("The shard is in group {group}, which has lost its majority: see `anabranch health`.")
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
fn ancestor_failed(error: &NodeError) -> ApiError {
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
    use anabranch_api::Numbering;
    use anabranch_runtime::planted::{Bug, is_planted};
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
    use anabranch_cluster::{PutItem, PutRecordIn, ShardKey};
    use anabranch_types::{StreamUid, Timestamp};

    #[test]
    fn a_reply_without_one_result_per_record_has_an_unknown_outcome() {
        let record = |_| PutRecordIn { hash_key: HashKey::MIN, partition_key: None, data: vec![7; 100].into() };
        let shard = ShardKey { stream: StreamUid(1), shard: ShardId(0) };
        let items = vec![PutItem { shard, records: (0..2).map(record).collect(), ids: Vec::new() }];
        let request = PutRequest {
            group: GroupId(7),
            request_id: RequestId(1),
            issued: Timestamp::EPOCH,
            items,
            routed_by: None,
        };
        let check = |counts: &[usize]| {
            let results = counts.iter().map(|count| vec![RecordResult::Closed; *count]).collect();
            check_counts(&request, &PutReply { results })
        };
        assert!(check(&[2]).is_ok());
        for counts in [&[][..], &[1], &[3], &[1, 1], &[2, 0]] {
            assert!(matches!(check(counts), Err(NodeError::Unknown { .. })), "{counts:?}");
        }
    }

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
        let part = |error| PartResult { reply: Err(error), parked: None };
        let full = || part(NodeError::unavailable("the disk is full"));
        let away = || part(NodeError::NotLeader { group: GroupId(7), leader: None });
        let unknown = part(NodeError::Unknown { reason: "no response".to_owned() });
        assert!(whole_call_error(&[away(), full()]).is_some());
        assert!(whole_call_error(&[full(), away()]).is_some());
        assert!(whole_call_error(&[away(), unknown]).is_none(), "some of it may be written");
    }
}
