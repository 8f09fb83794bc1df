//! CreateQueue, DescribeQueue, UpdateQueue and DeleteQueue.

use super::{change, describe, find};
use crate::gateway::Gateway;
use crate::resolve;
use anabranch_catalog::{Attachment, AttachmentChange, AttachmentSettings, StreamMap, TokenSecret};
use anabranch_service::{
    ApiError, CreateQueue, DeleteQueue, DescribeQueue, IteratorStart, Queue, QueueAttributes, RequestContext,
    UpdateQueue, messages,
};
use anabranch_types::{AttachmentKind, QueuePosition, QueueSettings};
use std::num::NonZeroU32;
use std::time::Duration;

/// Source of both defaults: AWS API reference, QueueAttributes.
const VISIBILITY_TIMEOUT_DEFAULT: Duration = Duration::from_secs(30);
const MAX_RECEIVE_COUNT_DEFAULT: Option<NonZeroU32> = NonZeroU32::new(6);

pub(crate) async fn create_queue(
    gateway: &Gateway,
    context: &RequestContext,
    request: CreateQueue,
) -> Result<Queue, ApiError> {
    let CreateQueue { name, stream, position, timestamp, attributes, tags } = request;
    if timestamp.is_some() != (position == QueuePosition::AtTimestamp) {
        return Err(messages::queue_timestamp_and_position_differ());
    }

    let map = resolve::latest_stream(gateway, context, &stream).await?;
    let now = gateway.now();
    let oldest = map.stream.created.max(now.minus(map.stream.retention));
    let settings = QueueSettings {
        position,
        start: if position == QueuePosition::Latest { now } else { timestamp.unwrap_or(oldest).max(oldest) },
        visibility_timeout: attributes.visibility_timeout.unwrap_or(VISIBILITY_TIMEOUT_DEFAULT),
        max_receive_count: attributes.max_receive_count.unwrap_or(MAX_RECEIVE_COUNT_DEFAULT),
    };

    let mut secret = [0; 32];
    gateway.env.random.fill(&mut secret);
    let settings = AttachmentSettings::Queue { settings, secret: TokenSecret::new(secret) };

    // Records from before `oldest` are still served after a shutdown, so it limits only the reported start.
    let start = match timestamp {
        Some(at) => IteratorStart::AtTimestamp(at),
        None if position == QueuePosition::Latest => IteratorStart::Latest,
        None => IteratorStart::TrimHorizon,
    };
    let created = change::create(gateway, context, &map, name, tags, settings, start).await?;
    description(context, &map, &created)
}

pub(crate) async fn describe_queue(
    gateway: &Gateway,
    context: &RequestContext,
    request: DescribeQueue,
) -> Result<Queue, ApiError> {
    let (map, queue) = find(gateway, context, &request.queue).await?;
    description(context, &map, &queue)
}

pub(crate) async fn update_queue(
    gateway: &Gateway,
    context: &RequestContext,
    request: UpdateQueue,
) -> Result<Queue, ApiError> {
    let QueueAttributes { visibility_timeout, max_receive_count } = request.attributes;
    let wanted = AttachmentChange::Queue { visibility_timeout, max_receive_count };
    let (map, queue) = change::update(gateway, context, &request.queue, wanted).await?;
    description(context, &map, &queue)
}

pub(crate) async fn delete_queue(
    gateway: &Gateway,
    context: &RequestContext,
    request: DeleteQueue,
) -> Result<(), ApiError> {
    change::delete(gateway, context, &request.queue).await
}

fn description(context: &RequestContext, map: &StreamMap, found: &Attachment) -> Result<Queue, ApiError> {
    let settings = found.queue().ok_or_else(|| messages::attachment_not_found(AttachmentKind::Queue, found.id))?;
    Ok(describe(context, map, found, *settings))
}
