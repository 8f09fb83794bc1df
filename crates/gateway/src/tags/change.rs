//! How the tags of a stream or a consumer are changed: one command to the catalog, seen here when it is answered.

use super::rules;
use crate::consumers::named;
use crate::gateway::Gateway;
use crate::resolve::{self};
use anabranch_api::{ApiError, ConsumerSelector, RequestContext, ResourceArn, StreamSelector, StreamStatus, messages};
use anabranch_catalog::{
    Command, Recorded, TagChange, TagConsumer, TagConsumerRefused, TagStream, TagStreamRefused, UntagStream,
    UntagStreamRefused,
};
use anabranch_types::limits::TAGS_PER_STREAM_MAX;
use anabranch_types::{ConsumerArn, StreamName, Tags};
use futures::future::{Either, select};
use std::pin::pin;
use std::time::Duration;

/// How long a call waits for this node to see what it has done; the node sees it a moment later in
/// any case.
const VIEW_PATIENCE: Duration = Duration::from_secs(5);

/// Changes the tags of the resource that `resource` means, and returns once this node shows it.
///
/// # Errors
/// Those of [`change`], and of [`named::consumer`] for a consumer; `ResourceNotFound` for channels and queues, which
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
            tagged.map_err(|refused| add_refused(context, name, &refused))
        }
        TagChange::Remove { keys } => {
            rules::check_keys(&keys, name, context.account)?;
            let untagged = propose(gateway, &UntagStream { uid, keys, request }).await?;
            untagged.map_err(|refused| remove_refused(context, name, &refused))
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
    let found = named::consumer(gateway, context, &selector).await?;
    let (stream, consumer) = (&found.map.stream, found.consumer);
    match &change {
        TagChange::Add { tags } => check(context, &stream.name, tags)?,
        TagChange::Remove { keys } => rules::check_keys(keys, &stream.name, context.account)?,
    }
    let (uid, request) = (stream.uid, context.request_id);
    let command = TagConsumer { uid, name: consumer.name, id: consumer.id, change, request };
    propose(gateway, &command).await?.map_err(|refused| match refused {
        TagConsumerRefused::NoStream { .. } | TagConsumerRefused::NoConsumer { .. } => {
            messages::consumer_arn_not_found(arn)
        }
        TagConsumerRefused::Deleting { .. } => deleting(context, &stream.name),
        TagConsumerRefused::TagLimit { .. } => {
            messages::too_many_tags(&stream.name, context.account, TAGS_PER_STREAM_MAX)
        }
        TagConsumerRefused::NotBootstrapped | TagConsumerRefused::FeatureLevel { .. } => messages::not_yet(refused),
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
pub(super) async fn propose<C: Command<Done = Recorded>>(
    gateway: &Gateway,
    command: &C,
) -> Result<Result<(), C::Refused>, ApiError> {
    let answer = gateway.propose(command).await?;
    let version = match answer {
        Ok(Recorded { version }) => version,
        Err(refused) => return Ok(Err(refused)),
    };
    let seen = pin!(gateway.view.wait(|view| view.map.version() >= version));
    let patience = pin!(gateway.env.sleep(VIEW_PATIENCE));
    if let Either::Right(_) = select(seen, patience).await {
        tracing::warn!("this node's view of the catalog lags behind the leader's");
    }
    Ok(Ok(()))
}

/// What the refusal of tags for `stream` means to the client.
pub(super) fn add_refused(context: &RequestContext, stream: &StreamName, refused: &TagStreamRefused) -> ApiError {
    match refused {
        TagStreamRefused::NoStream { .. } => messages::stream_not_found(stream, context.account),
        TagStreamRefused::Deleting { .. } => deleting(context, stream),
        TagStreamRefused::TagLimit { .. } => messages::too_many_tags(stream, context.account, TAGS_PER_STREAM_MAX),
        TagStreamRefused::NotBootstrapped | TagStreamRefused::FeatureLevel { .. } => messages::not_yet(refused),
    }
}

fn remove_refused(context: &RequestContext, stream: &StreamName, refused: &UntagStreamRefused) -> ApiError {
    match refused {
        UntagStreamRefused::NoStream { .. } => messages::stream_not_found(stream, context.account),
        UntagStreamRefused::Deleting { .. } => deleting(context, stream),
        UntagStreamRefused::NotBootstrapped | UntagStreamRefused::FeatureLevel { .. } => messages::not_yet(refused),
    }
}

fn deleting(context: &RequestContext, stream: &StreamName) -> ApiError {
    messages::stream_not_active(stream, context.account, StreamStatus::Deleting.as_str())
}
