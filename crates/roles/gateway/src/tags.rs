//! Operations on the tags of streams, consumers, queues and channels.

pub(crate) mod change;
pub(crate) mod rules;

use crate::consumers::lookup;
use crate::gateway::Gateway;
use crate::{attachments, resolve};
use anabranch_catalog::TagChange;
use anabranch_service::{
    AddTagsToStream, ApiError, ConsumerSelector, ListTagsForResource, ListTagsForStream, ListTagsForStreamOutput,
    RemoveTagsFromStream, RequestContext, ResourceArn, StreamSelector, TagResource, UntagResource, messages,
};
use anabranch_types::Tags;
use anabranch_types::limits::TAGS_PER_STREAM_MAX;
use change::{change, change_resource};
use std::ops::Bound;

pub(crate) async fn add_tags_to_stream(
    gateway: &Gateway,
    context: &RequestContext,
    request: AddTagsToStream,
) -> Result<(), ApiError> {
    change(gateway, context, &request.stream, TagChange::Add { tags: request.tags }).await
}

pub(crate) async fn remove_tags_from_stream(
    gateway: &Gateway,
    context: &RequestContext,
    request: RemoveTagsFromStream,
) -> Result<(), ApiError> {
    change(gateway, context, &request.stream, TagChange::Remove { keys: request.keys }).await
}

pub(crate) async fn list_tags_for_stream(
    gateway: &Gateway,
    context: &RequestContext,
    request: ListTagsForStream,
) -> Result<ListTagsForStreamOutput, ApiError> {
    let map = resolve::stream(gateway, context, &request.stream).await?;
    let from = request.after.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
    let limit = request.limit.unwrap_or(TAGS_PER_STREAM_MAX);
    let mut following = map.tags().range((from, Bound::Unbounded));
    let tags = following.by_ref().take(limit).map(|(key, value)| (key.clone(), value.clone())).collect();
    Ok(ListTagsForStreamOutput { tags, has_more_tags: following.next().is_some() })
}

pub(crate) async fn tag_resource(
    gateway: &Gateway,
    context: &RequestContext,
    request: TagResource,
) -> Result<(), ApiError> {
    change_resource(gateway, context, &request.resource, TagChange::Add { tags: request.tags }).await
}

pub(crate) async fn untag_resource(
    gateway: &Gateway,
    context: &RequestContext,
    request: UntagResource,
) -> Result<(), ApiError> {
    change_resource(gateway, context, &request.resource, TagChange::Remove { keys: request.keys }).await
}

pub(crate) async fn list_tags_for_resource(
    gateway: &Gateway,
    context: &RequestContext,
    request: ListTagsForResource,
) -> Result<Tags, ApiError> {
    match &request.resource {
        ResourceArn::Stream(arn) => {
            let selector = StreamSelector { name: None, arn: Some(arn.clone()) };
            Ok(resolve::stream(gateway, context, &selector).await?.tags().clone())
        }
        ResourceArn::Consumer(arn) => {
            let selector = ConsumerSelector { arn: Some(arn.clone()), stream: None, name: None };
            Ok(lookup::consumer(gateway, context, &selector).await?.consumer.tags)
        }
        ResourceArn::Attachment(arn) => Ok(attachments::find(gateway, context, arn).await?.1.tags.clone()),
        ResourceArn::Other(arn) => Err(messages::resource_not_found(arn, context.account)),
    }
}
