//! `anabranch.v1.QueueRecords`.

use crate::call::Call;
use crate::errors::{CallError, error_message};
use crate::wire::queues::arn_in;
use crate::wire::time_out;
use anabranch_proto::v1 as proto;
use anabranch_service::{
    AcknowledgeQueueRecords, CountQueueRecords, HandleResults, QUEUE_BATCH_MAX, QUEUE_WAIT_MAX, QueueRecord,
    ReceiveQueueRecords, UpdateQueueRecordsVisibility,
};
use anabranch_types::{AttachmentArn, AttachmentKind};
use std::ops::RangeInclusive;
use std::time::Duration;

// Source: AWS API model.
const WAITS: RangeInclusive<Duration> = Duration::from_secs(1)..=QUEUE_WAIT_MAX;
const TIMEOUTS: RangeInclusive<Duration> = Duration::ZERO..=Duration::from_secs(43_200);

/// Each method has its own messages, but several have the same fields.
macro_rules! methods {
    ($($method:ident: $request:ident, $read:ident($($field:ident),*) -> $response:ident, $list:ident;)*) => {$(
        pub(super) async fn $method(call: &Call, request: proto::$request) -> Result<proto::$response, CallError> {
            let request = $read(arn_in(AttachmentKind::Queue, &request.queue_arn)?, $(request.$field),*)?;
            let output = call.service.$method(&call.context(), request).await?;
            Ok(proto::$response { $list: $list(output) })
        }
    )*};
}

methods! {
    receive_queue_records: ReceiveQueueRecordsRequest,
        receive_in(limit, wait, visibility_timeout) -> ReceiveQueueRecordsResponse, records;
    receive_dead_letter_queue_records: ReceiveDeadLetterQueueRecordsRequest,
        receive_in(limit, wait, visibility_timeout) -> ReceiveDeadLetterQueueRecordsResponse, records;
    acknowledge_queue_records: AcknowledgeQueueRecordsRequest,
        handles_in(receipt_handles) -> AcknowledgeQueueRecordsResponse, failed;
    acknowledge_dead_letter_queue_records: AcknowledgeDeadLetterQueueRecordsRequest,
        handles_in(receipt_handles) -> AcknowledgeDeadLetterQueueRecordsResponse, failed;
    restore_dead_letter_queue_records: RestoreDeadLetterQueueRecordsRequest,
        handles_in(receipt_handles) -> RestoreDeadLetterQueueRecordsResponse, failed;
    update_queue_records_visibility: UpdateQueueRecordsVisibilityRequest,
        changes_in(entries) -> UpdateQueueRecordsVisibilityResponse, failed;
    update_dead_letter_queue_records_visibility: UpdateDeadLetterQueueRecordsVisibilityRequest,
        changes_in(entries) -> UpdateDeadLetterQueueRecordsVisibilityResponse, failed;
}

pub(super) async fn count_queue_records(
    call: &Call,
    request: proto::CountQueueRecordsRequest,
) -> Result<proto::CountQueueRecordsResponse, CallError> {
    let queue = arn_in(AttachmentKind::Queue, &request.queue_arn)?;
    let counts = call.service.count_queue_records(&call.context(), CountQueueRecords { queue }).await?;
    Ok(proto::CountQueueRecordsResponse {
        visible: counts.visible,
        has_more_visible: counts.has_more_visible,
        in_flight: counts.in_flight,
        dead_letters: counts.dead_letters,
        dead_letters_in_flight: counts.dead_letters_in_flight,
        oldest_arrival: counts.oldest_arrival.and_then(time_out),
    })
}

fn receive_in(
    queue: AttachmentArn,
    limit: Option<u32>,
    wait: Option<prost_types::Duration>,
    timeout: Option<prost_types::Duration>,
) -> Result<ReceiveQueueRecords, CallError> {
    Ok(ReceiveQueueRecords {
        queue,
        limit: limit.map(|limit| batch_in(limit as usize, "limit")).transpose()?,
        wait: wait.map(|_| duration_in(wait, WAITS, "wait")).transpose()?,
        visibility_timeout: timeout.map(|_| duration_in(timeout, TIMEOUTS, "visibility_timeout")).transpose()?,
    })
}

fn handles_in(queue: AttachmentArn, receipt_handles: Vec<String>) -> Result<AcknowledgeQueueRecords, CallError> {
    batch_in(receipt_handles.len(), "receipt_handles")?;
    Ok(AcknowledgeQueueRecords { queue, receipt_handles })
}

fn changes_in(
    queue: AttachmentArn,
    entries: Vec<proto::VisibilityChange>,
) -> Result<UpdateQueueRecordsVisibility, CallError> {
    batch_in(entries.len(), "entries")?;
    let entries = entries.into_iter().enumerate().map(|(at, entry)| {
        let timeout = duration_in(entry.visibility_timeout, TIMEOUTS, "visibility_timeout");
        timeout.map(|timeout| (entry.receipt_handle, timeout)).map_err(|error| error.within(&format!("entries[{at}]")))
    });
    Ok(UpdateQueueRecordsVisibility { queue, entries: entries.collect::<Result<_, _>>()? })
}

fn batch_in(count: usize, field: &str) -> Result<usize, CallError> {
    let invalid = || CallError::field(field, "must specify 1 to 1,000 records");
    (1..=QUEUE_BATCH_MAX).contains(&count).then_some(count).ok_or_else(invalid)
}

fn duration_in(
    span: Option<prost_types::Duration>,
    range: RangeInclusive<Duration>,
    field: &str,
) -> Result<Duration, CallError> {
    let least = range.start().as_secs();
    let most = range.end().as_secs();
    let span = span.filter(|span| span.seconds >= 0).and_then(|span| Duration::try_from(span).ok());
    let span = span.filter(|span| range.contains(span));
    span.ok_or_else(|| CallError::field(field, &format!("must be from {least} to {most} seconds")))
}

fn records(records: Vec<QueueRecord>) -> Vec<proto::QueueRecord> {
    let records = records.into_iter().map(|record| proto::QueueRecord {
        receipt_handle: record.receipt_handle,
        record_id: record.record_id,
        partition_key: record.partition_key,
        data: record.data,
        arrival: time_out(record.arrival),
        first_receive: time_out(record.first_receive),
        receive_count: record.receive_count,
    });
    records.collect()
}

fn failed(results: HandleResults) -> Vec<proto::HandleFailure> {
    let errors = (0..).zip(results).filter_map(|(index, (_, result))| Some((index, result.err()?)));
    errors.map(|(index, error)| proto::HandleFailure { index, error: Some(error_message(&error, "")) }).collect()
}
