//! The operations on a queue's records. Those on dead letters have the same members as their ordinary forms.

use super::input::count;
use super::{Call, output};
use crate::model::Fields;
use anabranch_service::{
    AcknowledgeQueueRecords, ApiError, ErrorCode, HandleResults, QueueRecord, ReceiveQueueRecords,
    UpdateQueueRecordsVisibility, attachment_arn,
};
use anabranch_types::{AttachmentArn, AttachmentKind, Timestamp};
use bytes::Bytes;
use serde::{Serialize, Serializer};
use std::borrow::Cow;
use std::time::Duration;

macro_rules! operations {
    ($($method:ident: $read:ident -> $output:ident;)*) => {$(
        pub(super) async fn $method(call: Call<'_>, mut fields: Fields) -> Result<Bytes, ApiError> {
            let arn = fields.text("QueueARN").expect("the model requires it");
            let request = $read(attachment_arn(AttachmentKind::Queue, &arn)?, fields);
            Ok(call.encode(&$output::from(call.service.$method(call.context, request).await?)))
        }
    )*};
}

operations! {
    receive_queue_records: receive -> Received;
    receive_dead_letter_queue_records: receive -> Received;
    acknowledge_queue_records: handles -> Results;
    acknowledge_dead_letter_queue_records: handles -> Results;
    restore_dead_letter_queue_records: handles -> Results;
    update_queue_records_visibility: timeouts -> Results;
    update_dead_letter_queue_records_visibility: timeouts -> Results;
}

fn receive(queue: AttachmentArn, mut fields: Fields) -> ReceiveQueueRecords {
    let limit = count(&mut fields, "Limit");
    let wait = seconds(&mut fields, "WaitTimeSeconds");
    ReceiveQueueRecords { queue, limit, wait, visibility_timeout: seconds(&mut fields, "VisibilityTimeoutSeconds") }
}

fn handles(queue: AttachmentArn, fields: Fields) -> AcknowledgeQueueRecords {
    AcknowledgeQueueRecords { queue, receipt_handles: entries(fields, |entry| entry.text("ReceiptHandle")) }
}

fn timeouts(queue: AttachmentArn, fields: Fields) -> UpdateQueueRecordsVisibility {
    let entries = entries(fields, |entry| entry.text("ReceiptHandle").zip(seconds(entry, "VisibilityTimeoutSeconds")));
    UpdateQueueRecordsVisibility { queue, entries }
}

fn entries<T>(mut fields: Fields, read: fn(&mut Fields) -> Option<T>) -> Vec<T> {
    let mut entries = fields.structures("Entries").expect("the model requires it");
    entries.iter_mut().map(|entry| read(entry).expect("the model requires all members")).collect()
}

fn seconds(fields: &mut Fields, name: &str) -> Option<Duration> {
    fields.integer(name).map(|seconds| Duration::from_secs(seconds.unsigned_abs()))
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Received {
    queue_records: Vec<WireRecord>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct WireRecord {
    receipt_handle: String,
    record_id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    partition_key: Option<String>,
    #[serde(serialize_with = "blob")]
    data: Bytes,
    #[serde(rename = "ApproximateArrivalTimestamp", serialize_with = "output::timestamp")]
    arrival: Timestamp,
    #[serde(rename = "FirstReceiveTimestamp", serialize_with = "output::timestamp")]
    first_receive: Timestamp,
    receive_count: u32,
}

impl From<Vec<QueueRecord>> for Received {
    fn from(records: Vec<QueueRecord>) -> Self {
        let records = records.into_iter().map(|one| {
            let QueueRecord { receipt_handle, record_id, partition_key, data, arrival, first_receive, receive_count } =
                one;
            WireRecord { receipt_handle, record_id, partition_key, data, arrival, first_receive, receive_count }
        });
        Received { queue_records: records.collect() }
    }
}

fn blob<S: Serializer>(data: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    if serializer.is_human_readable() {
        serializer.serialize_str(&base64_simd::STANDARD.encode_to_string(data))
    } else {
        serializer.serialize_bytes(data)
    }
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Results {
    successful: Vec<HandleResult>,
    failed: Vec<HandleResult>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct HandleResult {
    receipt_handle: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    error_code: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error_message: Option<Cow<'static, str>>,
}

impl From<HandleResults> for Results {
    fn from(results: HandleResults) -> Self {
        // Unlike the entries of PutRecords, these have the suffix. Source: AWS API model.
        let name =
            |code: ErrorCode| if code == ErrorCode::InternalFailure { "InternalFailureException" } else { code.name() };
        let results = results.into_iter().map(|(receipt_handle, result)| {
            let (error_code, error_message) = result.err().map(|error| (name(error.code), error.message)).unzip();
            HandleResult { receipt_handle, error_code, error_message }
        });
        let (successful, failed) = results.partition(|result| result.error_code.is_none());
        Results { successful, failed }
    }
}
