//! CreateChannel, DescribeChannel, UpdateChannel and DeleteChannel.

use super::{change, describe, find};
use crate::delivery::ChannelHandle;
use crate::gateway::Gateway;
use crate::resolve;
use anabranch_catalog::{Attachment, AttachmentChange, AttachmentSettings, StreamMap};
use anabranch_channel::Destination;
use anabranch_service::{
    ApiError, Channel, ChannelDescription, CreateChannel, DeleteChannel, DescribeChannel, ErrorCode, IteratorStart,
    RequestContext, UpdateChannel, messages,
};
use anabranch_types::limits::CHANNEL_FRESHNESS_SECONDS;
use anabranch_types::{AttachmentId, AttachmentKind};
use std::time::Duration;

pub(crate) async fn create_channel(
    gateway: &Gateway,
    context: &RequestContext,
    request: CreateChannel,
) -> Result<Channel, ApiError> {
    let CreateChannel { name, stream, settings, tags } = request;
    check_freshness(settings.freshness)?;
    if settings.kms_key.as_ref().is_some_and(|key| key.as_str().ends_with("aws/kinesis")) {
        return Err(messages::not_supported("A channel cannot use the key aws/kinesis; specify a key of the store."));
    }

    let map = resolve::latest_stream(gateway, context, &stream).await?;
    let destination = Destination {
        settings: &settings,
        channel: name.as_str(),
        // Any random id has the same effect as the real one.
        id: AttachmentId(gateway.env.random.u128()),
        stream: map.stream.name.as_str(),
        permitted: &gateway.options.channel_buckets,
    };
    if let Err(error) = destination.check() {
        return Err(ApiError::new(ErrorCode::InvalidArgument, format!("Channel {name}: {error}.")));
    }

    let settings = AttachmentSettings::Channel { settings: Box::new(settings) };
    let created = change::create(gateway, context, &map, name, tags, settings, IteratorStart::Latest).await?;
    description(context, &map, &created)
}

pub(crate) async fn describe_channel(
    gateway: &Gateway,
    context: &RequestContext,
    request: DescribeChannel,
) -> Result<ChannelDescription, ApiError> {
    let (map, definition) = find(gateway, context, &request.channel).await?;
    let channel = description(context, &map, &definition)?;
    let (delivery, status_reason) = ChannelHandle { gateway: gateway.clone(), map, definition }.describe().await;
    Ok(ChannelDescription { channel, delivery, status_reason })
}

pub(crate) async fn update_channel(
    gateway: &Gateway,
    context: &RequestContext,
    request: UpdateChannel,
) -> Result<Channel, ApiError> {
    let UpdateChannel { channel, freshness, logging } = request;
    freshness.map_or(Ok(()), check_freshness)?;
    let wanted = AttachmentChange::Channel { freshness, logging };
    let (map, channel) = change::update(gateway, context, &channel, wanted).await?;
    description(context, &map, &channel)
}

pub(crate) async fn delete_channel(
    gateway: &Gateway,
    context: &RequestContext,
    request: DeleteChannel,
) -> Result<(), ApiError> {
    change::delete(gateway, context, &request.channel).await
}

fn check_freshness(freshness: Duration) -> Result<(), ApiError> {
    let seconds = freshness.as_secs();
    if CHANNEL_FRESHNESS_SECONDS.contains(&seconds) { Ok(()) } else { Err(messages::invalid_freshness(seconds)) }
}

fn description(context: &RequestContext, map: &StreamMap, found: &Attachment) -> Result<Channel, ApiError> {
    let settings = found.channel().ok_or_else(|| messages::attachment_not_found(AttachmentKind::Channel, found.id))?;
    Ok(describe(context, map, found, settings.clone()))
}
