//! Requests and responses of the operations on a queue's records.

use crate::error::ApiError;
use anabranch_types::{AttachmentArn, Timestamp};
use bytes::Bytes;
use std::time::Duration;

/// The most records or handles of one call. The AWS API allows 10.
pub const QUEUE_BATCH_MAX: usize = 1_000;
/// The longest wait of a receive. Source: AWS API model.
pub const QUEUE_WAIT_MAX: Duration = Duration::from_secs(20);

/// Receives visible records, and hides them from other receives.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReceiveQueueRecords {
    pub queue: AttachmentArn,
    /// 1 to [`QUEUE_BATCH_MAX`]. Defaults to 10.
    pub limit: Option<usize>,
    /// How long to wait for the first record. Defaults to 9 s.
    pub wait: Option<Duration>,
    /// Defaults to the queue's.
    pub visibility_timeout: Option<Duration>,
}

/// One delivery of a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueRecord {
    /// New for each delivery.
    pub receipt_handle: String,
    /// The same in every delivery, and in every queue of the stream.
    pub record_id: String,
    pub partition_key: Option<String>,
    pub data: Bytes,
    pub arrival: Timestamp,
    pub first_receive: Timestamp,
    /// Includes this delivery, unless the record is a dead letter.
    pub receive_count: u32,
}

/// Finishes records, so that they are not delivered again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AcknowledgeQueueRecords {
    pub queue: AttachmentArn,
    pub receipt_handles: Vec<String>,
}

/// Gives records in flight new deadlines.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdateQueueRecordsVisibility {
    pub queue: AttachmentArn,
    /// Receipt handles, each with a timeout that counts from this call.
    pub entries: Vec<(String, Duration)>,
}

pub type ReceiveDeadLetterQueueRecords = ReceiveQueueRecords;
pub type AcknowledgeDeadLetterQueueRecords = AcknowledgeQueueRecords;
pub type RestoreDeadLetterQueueRecords = AcknowledgeQueueRecords;
pub type UpdateDeadLetterQueueRecordsVisibility = UpdateQueueRecordsVisibility;

/// Each receipt handle of a request with its result, in request order. An error is `InvalidArgument`,
/// `ResourceNotFound` or `InternalFailure`. Only the last leaves the outcome unknown.
pub type HandleResults = Vec<(String, Result<(), ApiError>)>;

/// Counts the records that a queue has yet to finish.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CountQueueRecords {
    pub queue: AttachmentArn,
}

/// The unacknowledged records of a queue.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct QueueCounts {
    /// Records that a receive can return, including those that were never delivered.
    pub visible: u64,
    /// Whether counting stopped early, so that there are more visible records.
    pub has_more_visible: bool,
    pub in_flight: u64,
    /// Including those in flight.
    pub dead_letters: u64,
    pub dead_letters_in_flight: u64,
    /// The arrival of the oldest record that is neither acknowledged nor dead.
    pub oldest_arrival: Option<Timestamp>,
}
