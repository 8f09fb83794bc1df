//! The five operations that take receipt handles.

use super::handles::{Handle, HandleKey};
use super::{Queue, millis};
use crate::gateway::Gateway;
use crate::resolve;
use anabranch_cluster::NodeError;
use anabranch_metric_store::KinesisMetric as Metric;
use anabranch_queue::{Action, Call, Kind, Settled, Settlement};
use anabranch_service::{
    AcknowledgeQueueRecords, ApiError, ErrorCode, HandleResults, RequestContext, UpdateQueueRecordsVisibility,
};
use anabranch_types::{AttachmentArn, GroupId, Monotonic};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;

const INVALID: &str = "This queue did not issue the receipt handle. Pass it exactly as it was received.";
const OF_DEAD_LETTER: &str = "The receipt handle is that of a dead letter. Use the operation for dead letters.";
const OF_ORDINARY: &str = "The receipt handle is not that of a dead letter. Use the operation for ordinary records.";
const OUTDATED: &str = "The delivery of this receipt handle has ended. Receive the record again.";
const GONE: &str = "The record was acknowledged, or has expired.";

pub(crate) async fn acknowledge_queue_records(
    gateway: &Gateway,
    context: &RequestContext,
    request: AcknowledgeQueueRecords,
) -> Result<HandleResults, ApiError> {
    settle(gateway, context, &request.queue, Kind::Ordinary, each(request.receipt_handles, Action::Acknowledge)).await
}

pub(crate) async fn acknowledge_dead_letter_queue_records(
    gateway: &Gateway,
    context: &RequestContext,
    request: AcknowledgeQueueRecords,
) -> Result<HandleResults, ApiError> {
    settle(gateway, context, &request.queue, Kind::DeadLetter, each(request.receipt_handles, Action::Acknowledge)).await
}

pub(crate) async fn restore_dead_letter_queue_records(
    gateway: &Gateway,
    context: &RequestContext,
    request: AcknowledgeQueueRecords,
) -> Result<HandleResults, ApiError> {
    settle(gateway, context, &request.queue, Kind::DeadLetter, each(request.receipt_handles, Action::Restore)).await
}

pub(crate) async fn update_queue_records_visibility(
    gateway: &Gateway,
    context: &RequestContext,
    request: UpdateQueueRecordsVisibility,
) -> Result<HandleResults, ApiError> {
    settle(gateway, context, &request.queue, Kind::Ordinary, timeouts(request.entries)).await
}

pub(crate) async fn update_dead_letter_queue_records_visibility(
    gateway: &Gateway,
    context: &RequestContext,
    request: UpdateQueueRecordsVisibility,
) -> Result<HandleResults, ApiError> {
    settle(gateway, context, &request.queue, Kind::DeadLetter, timeouts(request.entries)).await
}

fn each(handles: Vec<String>, action: Action) -> Vec<(String, Action)> {
    handles.into_iter().map(|handle| (handle, action)).collect()
}

fn timeouts(entries: Vec<(String, Duration)>) -> Vec<(String, Action)> {
    entries.into_iter().map(|(handle, timeout)| (handle, Action::Hide { timeout_ms: millis(timeout) })).collect()
}

async fn settle(
    gateway: &Gateway,
    context: &RequestContext,
    arn: &AttachmentArn,
    kind: Kind,
    entries: Vec<(String, Action)>,
) -> Result<HandleResults, ApiError> {
    let mut queue = Queue::find(gateway, context, arn).await?;
    let verified = verify(&queue, kind, &entries);
    let newest = verified.iter().flatten().map(|settlement| settlement.record.0).max();
    if let Some(newest) = newest {
        queue.map = resolve::with_shard(gateway, queue.map, newest).await?;
    }

    let valid: Vec<Settlement> = verified.iter().flatten().copied().collect();
    let deadline = gateway.deadline(context, gateway.options.put_timeout);
    let mut replies = send(gateway, &queue, &valid, deadline).await.into_iter();
    let mut results = Vec::new();
    for settlement in verified {
        results.push(settlement.and_then(|_| replies.next().expect("each settlement has a result")));
    }

    if let Some(metric) = entries.first().and_then(|(_, action)| metric_of(kind, *action)) {
        queue.record(gateway, &[(metric, results.iter().flatten().count() as u64)]);
    }
    Ok(entries.into_iter().map(|(handle, _)| handle).zip(results).collect())
}

/// Sends each settlement to the group of its shard, and returns the results in the same order.
pub(super) async fn send(
    gateway: &Gateway,
    queue: &Queue,
    settlements: &[Settlement],
    deadline: Monotonic,
) -> Vec<Result<(), ApiError>> {
    let results = Mutex::new(vec![None; settlements.len()]);
    let send_part = async |group: GroupId, places: Vec<usize>| {
        let call = Call::Settle(places.iter().map(|place| settlements[*place]).collect());
        let own: Vec<_> = match queue.call::<Vec<Settled>>(gateway, group, call, deadline).await {
            Ok(settled) => settled.into_iter().map(result_of).collect(),
            // Nothing of this part was settled.
            Err(error @ NodeError::Moved { .. }) => return Err(error),
            Err(error) => vec![Err(failed(&error)); places.len()],
        };
        places.into_iter().zip(own).for_each(|(place, result)| results.lock()[place] = Some(result));
        Ok(())
    };

    let send_rest = || {
        let map = gateway.current_map(&queue.map);
        let mut parts = BTreeMap::<GroupId, Vec<usize>>::new();
        for (place, settlement) in settlements.iter().enumerate() {
            if let Some(shard) = map.shard(settlement.record.0).filter(|_| results.lock()[place].is_none()) {
                parts.entry(shard.group).or_default().push(place);
            }
        }
        let calls: Vec<_> = parts.into_iter().map(|(group, places)| send_part(group, places)).collect();
        async { futures::future::join_all(calls).await.into_iter().collect::<Result<(), NodeError>>() }
    };

    let sent = gateway.view.follow_moves(&gateway.env, deadline, send_rest).await;
    let unsent = |settlement: &Settlement| match &sent {
        Err(error) => Err(failed(error)),
        // The whole shard has expired.
        Ok(()) => result_of(if settlement.action == Action::Acknowledge { Settled::Done } else { Settled::Gone }),
    };
    let results = std::mem::take(&mut *results.lock());
    results.into_iter().zip(settlements).map(|(result, own)| result.unwrap_or_else(|| unsent(own))).collect()
}

fn failed(error: &NodeError) -> ApiError {
    ApiError { code: ErrorCode::InternalFailure, ..resolve::node_failed(error) }
}

fn verify(queue: &Queue, kind: Kind, entries: &[(String, Action)]) -> Vec<Result<Settlement, ApiError>> {
    let key = HandleKey::new(queue.attachment.secret().expect("the ARN is a queue's"));
    let verified = entries.iter().map(|(text, action)| match key.verify(text) {
        Some(Handle { kind: own, record, delivery }) if own == kind => {
            Ok(Settlement { record, delivery, kind, action: *action })
        }
        Some(Handle { kind: Kind::DeadLetter, .. }) => Err(OF_DEAD_LETTER),
        Some(_) => Err(OF_ORDINARY),
        None => Err(INVALID),
    });
    verified.map(|result| result.map_err(|message| ApiError::new(ErrorCode::InvalidArgument, message))).collect()
}

fn result_of(settled: Settled) -> Result<(), ApiError> {
    match settled {
        Settled::Done => Ok(()),
        Settled::Outdated => Err(ApiError::new(ErrorCode::InvalidArgument, OUTDATED)),
        Settled::Gone => Err(ApiError::new(ErrorCode::ResourceNotFound, GONE)),
    }
}

fn metric_of(kind: Kind, action: Action) -> Option<Metric> {
    match (action, kind) {
        (Action::Acknowledge, Kind::Ordinary) => Some(Metric::QueueAcknowledged),
        (Action::Acknowledge, Kind::DeadLetter) => Some(Metric::DeadLettersAcknowledged),
        (Action::Restore, _) => Some(Metric::DeadLettersRestored),
        (Action::Hide { .. } | Action::Undo, _) => None,
    }
}
