//! Valid requests about queues and channels.

use super::{Operation, STREAM};
use serde_json::{Value, json};

const QUEUE: &str = "arn:aws:kinesis:eu-west-1:000000000042:queue/0123456789abcdef0123456789abcdef";
const CHANNEL: &str = "arn:aws:kinesis:eu-west-1:000000000042:channel/0123456789abcdef0123456789abcdef";
const BUCKET: &str = "arn:aws:s3:::archive";
const OWNER: &str = "000000000042";

pub(super) fn good_input(operation: Operation) -> Option<Value> {
    Some(match operation {
        Operation::CreateQueue => json!({"QueueName": "jobs", "StreamConfigurationList": [{"StreamARN": STREAM}]}),
        Operation::CreateChannel => new_channel(),
        Operation::DeleteQueue | Operation::DescribeQueue => json!({"QueueARN": QUEUE}),
        Operation::UpdateQueue => json!({"QueueARN": QUEUE, "QueueAttributes": {}}),
        Operation::DeleteChannel | Operation::DescribeChannel | Operation::UpdateChannel => {
            json!({"ChannelARN": CHANNEL})
        }
        Operation::ReceiveQueueRecords | Operation::ReceiveDeadLetterQueueRecords => json!({"QueueARN": QUEUE}),
        Operation::AcknowledgeQueueRecords
        | Operation::AcknowledgeDeadLetterQueueRecords
        | Operation::RestoreDeadLetterQueueRecords => json!({"QueueARN": QUEUE, "Entries": [{"ReceiptHandle": "h"}]}),
        Operation::UpdateQueueRecordsVisibility | Operation::UpdateDeadLetterQueueRecordsVisibility => {
            json!({"QueueARN": QUEUE, "Entries": [{"ReceiptHandle": "h", "VisibilityTimeoutSeconds": 5}]})
        }
        _ => return None,
    })
}

fn new_channel() -> Value {
    json!({
        "ChannelName": "archive",
        "ServiceExecutionRoleARN": "arn:aws:iam::000000000042:role/delivery",
        "StreamConfigurationList": [{"StreamARN": STREAM, "RecordConfiguration": {"RecordFormatType": "JSON"}}],
        "S3DestinationConfiguration": {
            "StorageConfiguration": {"BucketARN": BUCKET, "ExpectedBucketOwner": OWNER, "CompressionType": "GZIP"},
            "DeadLetterQueueS3Configuration": {"BucketARN": BUCKET, "ExpectedBucketOwner": OWNER},
        },
    })
}

/// A text that fits the pattern of `shape`.
pub(super) fn sample_text(shape: &str) -> &'static str {
    match shape {
        "StreamARN" => STREAM,
        "BucketARN" => BUCKET,
        "ExpectedBucketOwner" => OWNER,
        "TableBucketARN" => "arn:aws:s3tables:eu-west-1:000000000042:bucket/tables",
        _ => "1",
    }
}
