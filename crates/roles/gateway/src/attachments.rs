//! Manages queues and channels. `change` and `list` serve both kinds.

mod change;
mod channels;
mod list;
mod queues;
pub(crate) mod starts;

pub(crate) use change::update;
pub(crate) use channels::{create_channel, delete_channel, describe_channel, update_channel};
pub(crate) use list::{list_channels, list_queues};
pub(crate) use queues::{create_queue, delete_queue, describe_queue, update_queue};

use crate::convert;
use crate::gateway::Gateway;
use anabranch_catalog::{Attachment, ShardMap, StreamMap};
use anabranch_service::{ApiError, Attached, RequestContext, messages};
use anabranch_types::AttachmentArn;
use std::sync::Arc;

/// Finds a queue or a channel with its stream, and refreshes the view on a miss.
///
/// # Errors
/// `ResourceNotFound` unless the caller's account has one of this kind and id.
pub(crate) async fn find(
    gateway: &Gateway,
    context: &RequestContext,
    arn: &AttachmentArn,
) -> Result<(Arc<StreamMap>, Arc<Attachment>), ApiError> {
    let look = || {
        let view = gateway.view.load();
        find_in(&view.map, context, arn).map(|(map, attachment)| (Arc::clone(map), Arc::clone(attachment)))
    };
    if let Some(found) = look() {
        return Ok(found);
    }
    gateway.refresh().await?;
    look().ok_or_else(|| messages::attachment_not_found(arn.kind, arn))
}

pub(crate) fn find_in<'a>(
    map: &'a ShardMap,
    context: &RequestContext,
    arn: &AttachmentArn,
) -> Option<(&'a Arc<StreamMap>, &'a Arc<Attachment>)> {
    let (stream, attachment) = map.attachment(arn.id)?;
    let is_own = stream.stream.account == context.account && context.account_of(arn.account) == context.account;
    (is_own && attachment.kind() == arn.kind).then_some((stream, attachment))
}

fn describe<S>(context: &RequestContext, map: &StreamMap, attachment: &Attachment, settings: S) -> Attached<S> {
    let region = context.region.clone();
    let account = context.account;
    Attached {
        name: attachment.name.clone(),
        arn: AttachmentArn { region, account, kind: attachment.kind(), id: attachment.id },
        created: attachment.created,
        stream: convert::arn(context, map),
        stream_created: map.stream.created,
        settings,
    }
}
