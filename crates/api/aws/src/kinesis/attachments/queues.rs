//! CreateQueue, DescribeQueue, UpdateQueue and DeleteQueue.

use super::members::Members;
use super::{only_stream, text};
use crate::kinesis::consumers::consumer_name;
use crate::kinesis::input::stream_arn;
use crate::kinesis::{Call, tags};
use crate::model::Fields;
use anabranch_service::{
    ApiError, CreateQueue, DeleteQueue, DescribeQueue, ErrorCode, Queue, QueueAttributes, StreamSelector, UpdateQueue,
    attachment_arn,
};
use anabranch_types::{AttachmentArn, AttachmentKind, QueuePosition, QueueSettings};
use bytes::Bytes;
use serde_json::json;
use std::num::NonZeroU32;
use std::time::Duration;

pub(crate) async fn create_queue(call: Call<'_>, mut fields: Fields) -> Result<Bytes, ApiError> {
    let mut entry = only_stream(&mut fields)?;
    let mut start = entry.fields("StartingPosition");
    let request = CreateQueue {
        name: consumer_name(&text(&mut fields, "QueueName")),
        stream: StreamSelector { name: None, arn: stream_arn(&mut entry)? },
        position: match start.as_mut().map(|start| text(start, "Type")).as_deref() {
            Some("TRIM_HORIZON") => QueuePosition::TrimHorizon,
            Some("AT_TIMESTAMP") => QueuePosition::AtTimestamp,
            _ => QueuePosition::Latest,
        },
        timestamp: start.and_then(|mut start| start.timestamp("Timestamp")),
        attributes: attributes(&mut fields)?,
        tags: tags::read(&mut fields),
    };
    Ok(encode(call, &call.service.create_queue(call.context, request).await?, "CREATING"))
}

pub(crate) async fn describe_queue(call: Call<'_>, mut fields: Fields) -> Result<Bytes, ApiError> {
    let queue = arn(&mut fields)?;
    Ok(encode(call, &call.service.describe_queue(call.context, DescribeQueue { queue }).await?, "ACTIVE"))
}

pub(crate) async fn update_queue(call: Call<'_>, mut fields: Fields) -> Result<Bytes, ApiError> {
    let request = UpdateQueue { attributes: attributes(&mut fields)?, queue: arn(&mut fields)? };
    Ok(encode(call, &call.service.update_queue(call.context, request).await?, "UPDATING"))
}

pub(crate) async fn delete_queue(call: Call<'_>, mut fields: Fields) -> Result<Bytes, ApiError> {
    let queue = arn(&mut fields)?;
    call.service.delete_queue(call.context, DeleteQueue { queue }).await.map(|()| Bytes::new())
}

fn arn(fields: &mut Fields) -> Result<AttachmentArn, ApiError> {
    attachment_arn(AttachmentKind::Queue, &text(fields, "QueueARN"))
}

fn attributes(fields: &mut Fields) -> Result<QueueAttributes, ApiError> {
    let Some(mut given) = fields.fields("QueueAttributes") else { return Ok(QueueAttributes::default()) };
    let seconds = given.integer("VisibilityTimeoutSeconds");
    Ok(QueueAttributes {
        visibility_timeout: seconds.map(|seconds| Duration::from_secs(seconds.unsigned_abs())),
        max_receive_count: given.fields("DeadLetterConfiguration").map(max_receive_count).transpose()?,
    })
}

fn max_receive_count(mut dead_letters: Fields) -> Result<Option<NonZeroU32>, ApiError> {
    let count = dead_letters.integer("MaxReceiveCount").and_then(|count| NonZeroU32::new(count.try_into().ok()?));
    if count.is_some() != (text(&mut dead_letters, "TargetType") == "BUILT_IN") {
        let message = "MaxReceiveCount is required with the TargetType BUILT_IN, and is not allowed with NONE.";
        return Err(ApiError::new(ErrorCode::Validation, message));
    }
    Ok(count)
}

fn encode(call: Call<'_>, queue: &Queue, status: &str) -> Bytes {
    let QueueSettings { position, start, visibility_timeout, max_receive_count } = queue.settings;
    let position = match position {
        QueuePosition::Latest => "LATEST",
        QueuePosition::TrimHorizon => "TRIM_HORIZON",
        QueuePosition::AtTimestamp => "AT_TIMESTAMP",
    };
    let stream = Members::default()
        .value("StreamARN", queue.stream.to_string())
        .structure("StartingPosition", Members::default().value("Type", position).time("Timestamp", start));
    let dead_letters = match max_receive_count {
        Some(count) => json!({"TargetType": "BUILT_IN", "MaxReceiveCount": count}),
        None => json!({"TargetType": "NONE"}),
    };
    let attributes =
        json!({"VisibilityTimeoutSeconds": visibility_timeout.as_secs(), "DeadLetterConfiguration": dead_letters});
    let description = Members::identity(queue, status)
        .list("StreamConfigurationList", vec![stream])
        .value("QueueAttributes", attributes);
    call.encode(&Members::default().structure("QueueDescription", description))
}
