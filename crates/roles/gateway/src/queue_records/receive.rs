//! ReceiveQueueRecords and ReceiveDeadLetterQueueRecords.

use super::handles::{Handle, HandleKey};
use super::watch::Watch;
use super::{Queue, millis, settle};
use crate::gateway::Gateway;
use crate::{encryption, resolve};
use anabranch_cluster::ClusterView;
use anabranch_metric_store::KinesisMetric as Metric;
use anabranch_queue::{Call, Delivered, Kind, Receive};
use anabranch_service::{ApiError, ErrorCode, QueueRecord, ReceiveQueueRecords, RequestContext, messages};
use anabranch_types::Holder;
use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;

// Source: AWS API model.
const LIMIT_DEFAULT: usize = 10;
const WAIT_DEFAULT: Duration = Duration::from_secs(9);
/// The data and key bytes of a response. It then stays under the 4 MiB that a gRPC channel accepts by default.
const RESPONSE_BYTES_MAX: u64 = 3 << 20;
/// After so long, a receive turns to other groups.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(3);
/// A wait ends this long before the request's deadline, because records claimed later would reach no worker.
const DEADLINE_MARGIN: Duration = Duration::from_millis(100);
/// How long decryption continues after its first failure. Each further one may wait for another node.
const DECRYPT_TIME: Duration = Duration::from_secs(1);

type Received = Result<Vec<QueueRecord>, ApiError>;

/// A record as its producer sent it.
struct Plain {
    partition_key: Bytes,
    data: Bytes,
}

pub(crate) async fn receive_queue_records(
    gateway: &Gateway,
    context: &RequestContext,
    request: ReceiveQueueRecords,
) -> Received {
    receive(gateway, context, request, Kind::Ordinary).await
}

pub(crate) async fn receive_dead_letter_queue_records(
    gateway: &Gateway,
    context: &RequestContext,
    request: ReceiveQueueRecords,
) -> Received {
    receive(gateway, context, request, Kind::DeadLetter).await
}

async fn receive(gateway: &Gateway, context: &RequestContext, request: ReceiveQueueRecords, kind: Kind) -> Received {
    let clock = &gateway.env.clock;
    let records_max = request.limit.unwrap_or(LIMIT_DEFAULT);
    let until = clock.monotonic() + request.wait.unwrap_or(WAIT_DEFAULT);
    let until = until.min(context.deadline.minus(DEADLINE_MARGIN));

    // Reported only if the wait ends without a readable record.
    let mut unreadable = None;
    loop {
        let queue = Queue::find(gateway, context, &request.queue).await?;
        let key = queue.key();
        let left = until.saturating_sub(clock.monotonic());
        let watch = Watch::of(gateway, key, kind);
        if left.is_zero() {
            queue.record(gateway, &[(Metric::EmptyReceives, u64::from(kind == Kind::Ordinary))]);
            let failure = watch.failure().map(|error| resolve::read_failed(&error));
            return failure.or(unreadable).map_or(Ok(Vec::new()), Err);
        }

        let is_changed =
            |view: &ClusterView| view.map.stream(key.stream).is_none_or(|map| !Arc::ptr_eq(map, &queue.map));
        let (group, leader) = tokio::select! {
            biased;
            _ = gateway.queue_watches.ended.wait() => return Ok(Vec::new()),
            found = watch.next(gateway, &queue, records_max) => found,
            _ = gateway.view.wait_within(left, is_changed) => continue,
        };

        // The reply is charged where it is made, and as it arrives. So the grant only finds its size.
        let bytes_max =
            gateway.options.memory.of(Holder::Stream(key.stream)).grant_of_read().reserve(RESPONSE_BYTES_MAX, true);
        let settings = queue.attachment.queue().expect("the ARN is a queue's");
        let timeout_ms = millis(request.visibility_timeout.unwrap_or(settings.visibility_timeout));
        let call = Call::Receive(Receive { kind, records_max, bytes_max, timeout_ms });

        // The group's next wait finds its new leader, or reports its failure.
        let claim = leader.queue(group, call.encode(key), false);
        let delivered = match anabranch_cluster::call_within(&gateway.env, CLAIM_TIMEOUT, claim).await {
            Some(Ok(reply)) => Delivered::decode_list(&reply).map_err(messages::not_yet)?,
            _ => Vec::new(),
        };
        if delivered.len() < records_max {
            watch.reset(group);
        }

        if !delivered.is_empty() {
            match respond(gateway, context, &queue, kind, &delivered).await {
                Ok(records) => return Ok(records),
                Err(error) => unreadable = Some(error),
            }
        }
    }
}

/// Returns the records that can be decrypted, or an error if there is none. The others are given back, because an
/// unavailable key must not turn them into dead letters.
async fn respond(
    gateway: &Gateway,
    context: &RequestContext,
    queue: &Queue,
    kind: Kind,
    delivered: &[Delivered],
) -> Received {
    let mut plain = Vec::with_capacity(delivered.len());
    let mut undone = Vec::new();
    let mut failure = None;
    for (result, one) in decrypt_each(gateway, queue, delivered).await.into_iter().zip(delivered) {
        match result {
            Ok(record) => plain.push((record, one)),
            Err(error) => {
                // A corrupt record would fail forever, so its delivery counts.
                undone.extend((error.code != ErrorCode::InternalFailure).then(|| one.undo(kind)));
                failure.get_or_insert(error);
            }
        }
    }

    if let Some(error) = failure {
        queue.record(gateway, &[(Metric::QueueUnreadable, (delivered.len() - plain.len()) as u64)]);
        let deadline = gateway.deadline(context, CLAIM_TIMEOUT);
        let _left_to_their_timeout = settle::send(gateway, queue, &undone, deadline).await;
        if plain.is_empty() {
            return Err(error);
        }
    }

    let metric = if kind == Kind::Ordinary { Metric::QueueReceived } else { Metric::DeadLettersReceived };
    queue.record(gateway, &[(metric, plain.len() as u64)]);
    let handles = HandleKey::new(queue.attachment.secret().expect("the ARN is a queue's"));
    // Unlike the stream's uid, its creation time survives a restore.
    let stream = queue.map.stream.created.as_millis();

    let records = plain.into_iter().map(|(plain, Delivered { shard, record, delivery })| QueueRecord {
        receipt_handle: handles.issue(Handle { kind, record: (*shard, record.counter), delivery: delivery.id }),
        record_id: format!("{stream:012x}{:08x}{:016x}", shard.0, record.counter.bits()),
        partition_key: Some(String::from_utf8_lossy(&plain.partition_key).into_owned()).filter(|key| !key.is_empty()),
        data: plain.data,
        arrival: record.arrival,
        first_receive: delivery.first_receive,
        receive_count: delivery.receive_count,
    });
    Ok(records.collect())
}

/// Returns one result per record.
async fn decrypt_each(gateway: &Gateway, queue: &Queue, delivered: &[Delivered]) -> Vec<Result<Plain, ApiError>> {
    let mut plain = Vec::with_capacity(delivered.len());
    let failure = decrypt(gateway, queue, delivered, &mut plain).await.err();
    let mut results: Vec<_> = plain.drain(..).map(Ok).chain(failure.map(Err)).collect();
    let until = gateway.env.clock.monotonic() + DECRYPT_TIME;
    for one in delivered[results.len()..].chunks(1) {
        let failure = if gateway.env.clock.monotonic() < until {
            decrypt(gateway, queue, one, &mut plain).await.err()
        } else {
            Some(messages::not_yet("decryption took too long"))
        };
        results.extend(plain.pop().map(Ok).or(failure.map(Err)));
    }
    results
}

/// Stops at the first record that fails.
async fn decrypt(
    gateway: &Gateway,
    queue: &Queue,
    mut rest: &[Delivered],
    plain: &mut Vec<Plain>,
) -> Result<(), ApiError> {
    while let Some(first) = rest.first() {
        let map = resolve::with_shard(gateway, Arc::clone(&queue.map), first.shard).await?;
        let shard = map.shard(first.shard).ok_or_else(|| messages::not_yet("the records have just expired"))?;
        let is_encrypted = |one: &Delivered| one.record.partition_key.is_none();
        let count =
            rest.iter().take_while(|one| one.shard == shard.id && is_encrypted(one) == is_encrypted(first)).count();
        let run = rest[..count].iter().map(|one| one.record.clone());
        rest = &rest[count..];
        if !is_encrypted(first) {
            plain.extend(run.map(|one| Plain { partition_key: one.partition_key.unwrap_or_default(), data: one.data }));
            continue;
        }

        let stream = map.stream.uid;
        let (records, failure) =
            encryption::decrypt_prefix(gateway, stream, shard, Some(Holder::Stream(stream)), run.collect()).await?;
        plain.extend(
            records.unpack()?.into_iter().map(|one| Plain { partition_key: one.partition_key, data: one.data }),
        );
        failure.map_or(Ok(()), Err)?;
    }
    Ok(())
}
