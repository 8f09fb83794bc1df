//! How the tags of a stream or a consumer are changed: one command to the catalog, seen here when it is answered.

use super::rules;
use crate::consumers::lookup;
use crate::gateway::Gateway;
use crate::resolve::{self};
use anabranch_api::{ApiError, ConsumerSelector, RequestContext, ResourceArn, StreamSelector, StreamStatus, messages};
use anabranch_catalog::{
    Command, Recorded, TagChange, TagConsumer, TagConsumerError, TagStream, TagStreamError, UntagStream,
    UntagStreamError,
};
use anabranch_types::limits::TAGS_PER_STREAM_MAX;
use anabranch_types::{ConsumerArn, StreamName, Tags};
use futures::future::{Either, select};
use std::pin::pin;
use std::time::Duration;

/// How long a call waits for this node to see what it has done; the node sees it a moment later in
/// any case.
const VIEW_TIMEOUT: Duration = Duration::from_secs(5);

/// Changes the tags of the resource that `resource` means, and returns once this node shows it.
///
/// # Errors
/// Those of [`change`], and of [`lookup::consumer`] for a consumer; `ResourceNotFound` for channels and queues, which
/// are not there to be found.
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
        ResourceArn::Other(arn) => Err(messages::resource_not_found(arn, context.account)),
    }
}

/// Changes the tags of the stream that `selector` means, and returns once this node shows it.
///
/// The catalog's leader is asked first which stream has the name now: the command names it by its
/// uid, so that a call which is repeated never meets another one of the name (I12).
///
/// # Errors
/// Those of [`resolve::stream`]; `InvalidArgument` for tags that cannot be or that are too many;
/// `ResourceInUse` while the stream is being deleted.
pub(super) async fn change(
    gateway: &Gateway,
    context: &RequestContext,
    selector: &StreamSelector,
    change: TagChange,
) -> Result<(), ApiError> {
    let map = resolve::latest_stream(gateway, context, selector).await?;
    let (uid, name, request) = (map.stream.uid, &map.stream.name, context.request_id);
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

/// The same for a consumer, which the command names by its id.
async fn change_consumer(
    gateway: &Gateway,
    context: &RequestContext,
    arn: &ConsumerArn,
    change: TagChange,
) -> Result<(), ApiError> {
    gateway.refresh().await?;
    let selector = ConsumerSelector { arn: Some(arn.clone()), stream: None, name: None };
    let found = lookup::consumer(gateway, context, &selector).await?;
    let (stream, consumer) = (&found.map.stream, found.consumer);
    match &change {
        TagChange::Add { tags } => check(context, &stream.name, tags)?,
        TagChange::Remove { keys } => rules::check_keys(keys, &stream.name, context.account)?,
    }
    let (uid, request) = (stream.uid, context.request_id);
    let command = TagConsumer { uid, name: consumer.name, id: consumer.id, change, request };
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

/// What can be said of tags for a stream, or for a consumer of it, without asking the catalog. More than any can
/// have are not sent to it: they would be refused there in any case.
pub(crate) fn check(context: &RequestContext, stream: &StreamName, tags: &Tags) -> Result<(), ApiError> {
    rules::check(tags, stream, context.account)?;
    if tags.len() > TAGS_PER_STREAM_MAX {
        return Err(messages::too_many_tags(stream, context.account, TAGS_PER_STREAM_MAX));
    }
    Ok(())
}

/// Proposes `command`, and returns once this node shows what it has done.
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

/// What the refusal of tags for `stream` means to the client.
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
