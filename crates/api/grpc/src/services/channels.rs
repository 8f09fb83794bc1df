//! `anabranch.v1.Channels`.

use crate::call::Call;
use crate::errors::CallError;
use crate::wire::channels::{channel_out, create_in, description_out, freshness_in, summary_out};
use crate::wire::queues::{arn_in, list_in};
use anabranch_proto::v1::*;
use anabranch_service::{DeleteChannel, DescribeChannel, UpdateChannel};
use anabranch_types::AttachmentKind;

pub(super) async fn create_channel(
    call: &Call,
    request: CreateChannelRequest,
) -> Result<CreateChannelResponse, CallError> {
    let context = call.context();
    let channel = call.service.create_channel(&context, create_in(request, &context)?).await?;
    Ok(CreateChannelResponse { channel: Some(channel_out(&channel)) })
}

pub(super) async fn describe_channel(
    call: &Call,
    request: DescribeChannelRequest,
) -> Result<DescribeChannelResponse, CallError> {
    let channel = arn_in(AttachmentKind::Channel, &request.channel_arn)?;
    let channel = call.service.describe_channel(&call.context(), DescribeChannel { channel }).await?;
    Ok(DescribeChannelResponse { channel: Some(description_out(channel)) })
}

pub(super) async fn update_channel(
    call: &Call,
    request: UpdateChannelRequest,
) -> Result<UpdateChannelResponse, CallError> {
    let channel = arn_in(AttachmentKind::Channel, &request.channel_arn)?;
    let input = UpdateChannel { channel, freshness: freshness_in(request.freshness_seconds), logging: None };
    let channel = call.service.update_channel(&call.context(), input).await?;
    Ok(UpdateChannelResponse { channel: Some(channel_out(&channel)) })
}

pub(super) async fn delete_channel(
    call: &Call,
    request: DeleteChannelRequest,
) -> Result<DeleteChannelResponse, CallError> {
    let channel = arn_in(AttachmentKind::Channel, &request.channel_arn)?;
    call.service.delete_channel(&call.context(), DeleteChannel { channel }).await?;
    Ok(DeleteChannelResponse {})
}

pub(super) async fn list_channels(
    call: &Call,
    request: ListChannelsRequest,
) -> Result<ListChannelsResponse, CallError> {
    let context = call.context();
    let input = list_in(request.stream, request.next_token, request.max_results, &context)?;
    let page = call.service.list_channels(&context, input).await?;
    let channels = page.attachments.iter().map(summary_out).collect();
    Ok(ListChannelsResponse { channels, next_token: page.next_token })
}
