//! Queues, and what they share with channels.

use super::{consumer_name_in, limit_in, stream_arn_in, stream_in, tags_in, time_in, time_out};
use crate::errors::CallError;
use anabranch_proto::v1 as proto;
use anabranch_service::{
    Attached, CreateQueue, ListAttachments, Queue, QueueAttributes, RequestContext, StreamFilter, attachment_arn,
};
use anabranch_types::{AttachmentArn, AttachmentKind, QueuePosition, QueueSettings};
use std::num::NonZeroU32;
use std::time::Duration;

/// Reads the field `queue_arn` or `channel_arn`.
pub(crate) fn arn_in(kind: AttachmentKind, arn: &str) -> Result<AttachmentArn, CallError> {
    attachment_arn(kind, arn).map_err(|error| CallError::about(format!("{kind}_arn"), error))
}

pub(crate) fn list_in(
    stream: Option<proto::StreamRef>,
    next_token: Option<String>,
    max_results: Option<u32>,
    context: &RequestContext,
) -> Result<ListAttachments, CallError> {
    let stream = stream.map(|stream| stream_arn_in(Some(stream), context)).transpose()?;
    let streams = stream.map(|stream| StreamFilter { stream, created: None }).into_iter().collect();
    Ok(ListAttachments { streams, next_token, max_results: limit_in(max_results, "max_results")? })
}

pub(crate) fn create_in(request: proto::CreateQueueRequest) -> Result<CreateQueue, CallError> {
    Ok(CreateQueue {
        name: consumer_name_in(&request.name, "name")?,
        stream: stream_in(request.stream)?,
        position: match proto::QueuePosition::try_from(request.position) {
            Ok(proto::QueuePosition::Unspecified | proto::QueuePosition::Latest) => QueuePosition::Latest,
            Ok(proto::QueuePosition::TrimHorizon) => QueuePosition::TrimHorizon,
            Ok(proto::QueuePosition::AtTimestamp) => QueuePosition::AtTimestamp,
            Err(_) => return Err(CallError::field("position", "must be LATEST, TRIM_HORIZON or AT_TIMESTAMP")),
        },
        timestamp: request.start.map(|start| time_in(&start, "start")).transpose()?,
        attributes: attributes_in(request.attributes)?,
        tags: tags_in(request.tags)?,
    })
}

/// Source of the bounds: AWS API model.
pub(crate) fn attributes_in(attributes: Option<proto::QueueAttributes>) -> Result<QueueAttributes, CallError> {
    let proto::QueueAttributes { visibility_timeout_seconds, max_receive_count } = attributes.unwrap_or_default();
    if visibility_timeout_seconds > Some(43_200) {
        return Err(CallError::field("attributes.visibility_timeout_seconds", "must be from 0 to 43,200"));
    }
    if max_receive_count > Some(1_000) {
        return Err(CallError::field("attributes.max_receive_count", "must be from 0 to 1,000"));
    }
    Ok(QueueAttributes {
        visibility_timeout: visibility_timeout_seconds.map(|seconds| Duration::from_secs(seconds.into())),
        max_receive_count: max_receive_count.map(NonZeroU32::new),
    })
}

pub(crate) fn summary_out<S>(queue: &Attached<S>) -> proto::Queue {
    proto::Queue {
        name: queue.name.to_string(),
        arn: queue.arn.to_string(),
        created: time_out(queue.created),
        stream_arn: queue.stream.to_string(),
        ..proto::Queue::default()
    }
}

pub(crate) fn queue_out(queue: &Queue) -> proto::Queue {
    let QueueSettings { position, start, visibility_timeout, max_receive_count } = queue.settings;
    let position = match position {
        QueuePosition::Latest => proto::QueuePosition::Latest,
        QueuePosition::TrimHorizon => proto::QueuePosition::TrimHorizon,
        QueuePosition::AtTimestamp => proto::QueuePosition::AtTimestamp,
    };
    let attributes = Some(proto::QueueAttributes {
        visibility_timeout_seconds: visibility_timeout.as_secs().try_into().ok(),
        max_receive_count: Some(max_receive_count.map_or(0, NonZeroU32::get)),
    });
    proto::Queue { position: position.into(), start: time_out(start), attributes, ..summary_out(queue) }
}
