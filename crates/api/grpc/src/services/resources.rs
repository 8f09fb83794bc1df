//! `anabranch.v1.Resources`.

use crate::call::Call;
use crate::errors::CallError;
use crate::wire;
use anabranch_proto::v1::*;
use anabranch_service::{
    DeleteResourcePolicy, GetResourcePolicy, ListTagsForResource, PutResourcePolicy, TagResource, UntagResource,
};

pub(super) async fn tag_resource(call: &Call, request: TagResourceRequest) -> Result<TagResourceResponse, CallError> {
    let context = call.context();
    let resource = wire::resource_in(request.resource, &context)?;
    let tags = wire::tags_in(request.tags)?;
    if tags.is_empty() {
        return Err(CallError::field("tags", "must have at least one tag"));
    }
    call.service.tag_resource(&context, TagResource { resource, tags }).await?;
    Ok(TagResourceResponse {})
}

pub(super) async fn untag_resource(
    call: &Call,
    request: UntagResourceRequest,
) -> Result<UntagResourceResponse, CallError> {
    let context = call.context();
    let resource = wire::resource_in(request.resource, &context)?;
    let keys = wire::tag_keys_in(&request.tag_keys)?;
    call.service.untag_resource(&context, UntagResource { resource, keys }).await?;
    Ok(UntagResourceResponse {})
}

pub(super) async fn list_tags_for_resource(
    call: &Call,
    request: ListTagsForResourceRequest,
) -> Result<ListTagsForResourceResponse, CallError> {
    let context = call.context();
    let resource = wire::resource_in(request.resource, &context)?;
    let tags = call.service.list_tags_for_resource(&context, ListTagsForResource { resource }).await?;
    Ok(ListTagsForResourceResponse { tags: wire::tags_out(tags) })
}

pub(super) async fn put_resource_policy(
    call: &Call,
    request: PutResourcePolicyRequest,
) -> Result<PutResourcePolicyResponse, CallError> {
    let context = call.context();
    let resource = wire::resource_in(request.resource, &context)?;
    let input = PutResourcePolicy { resource, policy: request.policy };
    call.service.put_resource_policy(&context, input).await?;
    Ok(PutResourcePolicyResponse {})
}

pub(super) async fn get_resource_policy(
    call: &Call,
    request: GetResourcePolicyRequest,
) -> Result<GetResourcePolicyResponse, CallError> {
    let context = call.context();
    let resource = wire::resource_in(request.resource, &context)?;
    let policy = call.service.get_resource_policy(&context, GetResourcePolicy { resource }).await?;
    Ok(GetResourcePolicyResponse { policy })
}

pub(super) async fn delete_resource_policy(
    call: &Call,
    request: DeleteResourcePolicyRequest,
) -> Result<DeleteResourcePolicyResponse, CallError> {
    let context = call.context();
    let resource = wire::resource_in(request.resource, &context)?;
    call.service.delete_resource_policy(&context, DeleteResourcePolicy { resource }).await?;
    Ok(DeleteResourcePolicyResponse {})
}
