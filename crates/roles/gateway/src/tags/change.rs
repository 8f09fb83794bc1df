//! Changes the tags of a resource with one catalog command.

use super::rules;
use crate::consumers::lookup;
use crate::gateway::Gateway;
use crate::{attachments, resolve};
use anabranch_catalog::{
    AttachmentChange, Command, Recorded, TagChange, TagConsumer, TagConsumerError, TagStream, TagStreamError,
    UntagStream, UntagStreamError,
};
use anabranch_service::{
    ApiError, ConsumerSelector, RequestContext, ResourceArn, StreamSelector, StreamStatus, messages,
};
use anabranch_types::limits::TAGS_PER_STREAM_MAX;
use anabranch_types::{ConsumerArn, StreamName, Tags};
use futures::future::{Either, select};
use std::pin::pin;
use std::time::Duration;

/// How long a call waits for its change to appear in this node's view.
const VIEW_TIMEOUT: Duration = Duration::from_secs(5);

/// Changes the tags of `resource`, and waits until this node's view shows them.
///
/// # Errors
/// Those of [`change`], [`lookup::consumer`] or [`attachments::find`].
pub(super) async fn change_resource(
    gateway: &Gateway,
    context: &RequestContext,
    resource: &ResourceArn,
    wanted: TagChange,
) -> Result<(), ApiError> {
    match resource {
        ResourceArn::Stream(arn) => {
            let selector = StreamSelector { name: None, arn: Some(arn.clone()) };
            change(gateway, context, &selector, wanted).await
        }
        ResourceArn::Consumer(arn) => change_consumer(gateway, context, arn, wanted).await,
        ResourceArn::Attachment(arn) => {
            let (map, _) = attachments::find(gateway, context, arn).await?;
            match &wanted {
                TagChange::Add { tags } => rules::check(tags, &map.stream.name, context.account)?,
                TagChange::Remove { keys } => rules::check_keys(keys, &map.stream.name, context.account)?,
            }
            attachments::update(gateway, context, arn, AttachmentChange::Tags { change: wanted }).await.map(drop)
        }
        ResourceArn::Other(arn) => Err(messages::resource_not_found(arn, context.account)),
    }
}

/// Changes the tags of a stream, and waits until this node's view shows them.
///
/// The command names the stream by uid, so a retry cannot affect a newer stream of the same name (I12).
///
/// # Errors
/// Those of [`resolve::stream`]. `InvalidArgument` for invalid or too many tags. `ResourceInUse` while the stream is
/// being deleted.
pub(super) async fn change(
    gateway: &Gateway,
    context: &RequestContext,
    selector: &StreamSelector,
    change: TagChange,
) -> Result<(), ApiError> {
    let map = resolve::latest_stream(gateway, context, selector).await?;
    let uid = map.stream.uid;
    let name = &map.stream.name;
    let request = context.request_id;
    match change {
        TagChange::Add { tags } => {
            check(context, name, &tags)?;
            let tagged = propose(gateway, &TagStream { uid, tags, request }).await?;
            tagged.map_err(|rejection| add_error(context, name, &rejection))
        }
        TagChange::Remove { keys } => {
            rules::check_keys(&keys, name, context.account)?;
            let untagged = propose(gateway, &UntagStream { uid, keys, request }).await?;
            untagged.map_err(|rejection| remove_error(context, name, &rejection))
        }
    }
}

/// Like [`change`], for a consumer. The command names it by id.
async fn change_consumer(
    gateway: &Gateway,
    context: &RequestContext,
    arn: &ConsumerArn,
    change: TagChange,
) -> Result<(), ApiError> {
    gateway.refresh().await?;
    let selector = ConsumerSelector { arn: Some(arn.clone()), stream: None, name: None };
    let found = lookup::consumer(gateway, context, &selector).await?;
    let stream = &found.map.stream;
    let consumer = found.consumer;

    match &change {
        TagChange::Add { tags } => check(context, &stream.name, tags)?,
        TagChange::Remove { keys } => rules::check_keys(keys, &stream.name, context.account)?,
    }

    let command =
        TagConsumer { uid: stream.uid, name: consumer.name, id: consumer.id, change, request: context.request_id };
    propose(gateway, &command).await?.map_err(|rejection| match rejection {
        TagConsumerError::NoStream { .. } | TagConsumerError::NoConsumer { .. } => {
            messages::consumer_arn_not_found(arn)
        }
        TagConsumerError::Deleting { .. } => deleting(context, &stream.name),
        TagConsumerError::TagLimit { .. } => {
            messages::too_many_tags(&stream.name, context.account, TAGS_PER_STREAM_MAX)
        }
        TagConsumerError::NotBootstrapped | TagConsumerError::FeatureLevel { .. } => messages::not_yet(rejection),
    })
}

/// Validates tags without the catalog. A set that is too large by itself is never proposed.
pub(crate) fn check(context: &RequestContext, stream: &StreamName, tags: &Tags) -> Result<(), ApiError> {
    rules::check(tags, stream, context.account)?;
    if tags.len() > TAGS_PER_STREAM_MAX {
        return Err(messages::too_many_tags(stream, context.account, TAGS_PER_STREAM_MAX));
    }
    Ok(())
}

/// Proposes `command`, and waits until this node's view shows its effect.
pub(super) async fn propose<C: Command<Output = Recorded>>(
    gateway: &Gateway,
    command: &C,
) -> Result<Result<(), C::Error>, ApiError> {
    let outcome = gateway.propose(command).await?;
    let version = match outcome {
        Ok(Recorded { version }) => version,
        Err(rejection) => return Ok(Err(rejection)),
    };
    let seen = pin!(gateway.view.wait(|view| view.map.version() >= version));
    let timeout = pin!(gateway.env.sleep(VIEW_TIMEOUT));
    if let Either::Right(_) = select(seen, timeout).await {
        tracing::warn!("this node's view of the catalog lags behind the leader's");
    }
    Ok(Ok(()))
}

pub(super) fn add_error(context: &RequestContext, stream: &StreamName, rejection: &TagStreamError) -> ApiError {
    match rejection {
        TagStreamError::NoStream { .. } => messages::stream_not_found(stream, context.account),
        TagStreamError::Deleting { .. } => deleting(context, stream),
        TagStreamError::TagLimit { .. } => messages::too_many_tags(stream, context.account, TAGS_PER_STREAM_MAX),
        TagStreamError::NotBootstrapped | TagStreamError::FeatureLevel { .. } => messages::not_yet(rejection),
    }
}

fn remove_error(context: &RequestContext, stream: &StreamName, rejection: &UntagStreamError) -> ApiError {
    match rejection {
        UntagStreamError::NoStream { .. } => messages::stream_not_found(stream, context.account),
        UntagStreamError::Deleting { .. } => deleting(context, stream),
        UntagStreamError::NotBootstrapped | UntagStreamError::FeatureLevel { .. } => messages::not_yet(rejection),
    }
}

fn deleting(context: &RequestContext, stream: &StreamName) -> ApiError {
    messages::stream_not_active(stream, context.account, StreamStatus::Deleting.as_str())
}
