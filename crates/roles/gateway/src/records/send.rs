//! Sends one part of a put to its group's leader.

use super::pacing::BacklogPermit;
use super::plaintext;
use super::route::Part;
use crate::gateway::Gateway;
use anabranch_cluster::{Attempt, NodeError, PutReply, PutRequest, RecordResult, StorageNode};
use anabranch_types::Holder;
use anabranch_types::{GroupId, Monotonic, RequestId, ShardId};
use std::sync::Arc;

/// The outcome of the records that went to one group.
#[derive(Clone)]
pub(crate) struct SentPart {
    pub group: GroupId,
    /// Those of one shard are adjacent.
    pub records: Vec<SentRecord>,
    /// One for each of `records`.
    pub results: Result<Vec<RecordResult>, NodeError>,
    /// Held only while records wait for a new map. Otherwise a slow sibling group would make this one look stalled.
    pub parked: Option<Arc<BacklogPermit>>,
}

#[derive(Clone, Copy)]
pub(crate) struct SentRecord {
    /// Its position in the client's request.
    pub position: usize,
    pub shard: ShardId,
    pub counted_bytes: u64,
    pub is_encrypted: bool,
}

struct PartResult {
    reply: Result<PutReply, NodeError>,
    parked: Option<BacklogPermit>,
}

pub(super) async fn send(gateway: &Gateway, holder: &Holder, mut part: Part, deadline: Monotonic) -> SentPart {
    let mut sent = try_send(gateway, holder, &part, deadline).await;
    while sent.reply.as_ref().is_err_and(NodeError::is_plaintext_rejected)
        && let Some(request) = Box::pin(plaintext::next_attempt(gateway, &part.request, deadline)).await
    {
        part.request = request;
        sent = try_send(gateway, holder, &part, deadline).await;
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

    SentPart {
        group: part.request.group,
        records: records_of(&part),
        results: sent.reply.map(|reply| reply.results.concat()),
        parked: sent.parked.map(Arc::new),
    }
}

fn records_of(part: &Part) -> Vec<SentRecord> {
    let mut records = Vec::with_capacity(part.count());
    for (item, positions) in part.request.items.iter().zip(&part.positions) {
        records.extend(positions.iter().zip(item.records.infos()).map(|(position, info)| SentRecord {
            position: *position,
            shard: item.shard.shard,
            counted_bytes: info.counted_bytes,
            is_encrypted: info.is_encrypted,
        }));
    }
    records
}

pub(super) fn lost_majority(group: GroupId) -> String {
    format!("The shard is in group {group}, which has lost its majority: see `anabranch health`.")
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
pub(super) async fn put_by_leader(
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

/// Checks that `reply`, which can come from another node, has one result per record or identity.
fn check_counts(request: &PutRequest, reply: &PutReply) -> Result<(), NodeError> {
    if request.items.iter().map(|item| item.records.len().max(item.ids.len())).eq(reply.results.iter().map(Vec::len)) {
        return Ok(());
    }
    Err(NodeError::Unknown { reason: "the leader's reply does not have one result per record".to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_cluster::{PutItem, PutRecordIn, ShardKey};
    use anabranch_types::{HashKey, StreamUid, Timestamp};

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
}
