//! `anabranch.v1.Resources`.

use crate::call::{Call, into_response};
use crate::errors::CallError;
use crate::wire;
use anabranch_api::{
    DeleteResourcePolicy, GetResourcePolicy, ListTagsForResource, PutResourcePolicy, TagResource, UntagResource,
};
use anabranch_proto::v1::resources_server::Resources;
use anabranch_proto::v1::{
    DeleteResourcePolicyRequest, DeleteResourcePolicyResponse, GetResourcePolicyRequest, GetResourcePolicyResponse,
    ListTagsForResourceRequest, ListTagsForResourceResponse, PutResourcePolicyRequest, PutResourcePolicyResponse,
    TagResourceRequest, TagResourceResponse, UntagResourceRequest, UntagResourceResponse,
};
use tonic::{Request, Response, Status};

impl Call {
    async fn tag(&self, request: TagResourceRequest) -> Result<TagResourceResponse, CallError> {
        let context = self.context();
        let resource = wire::resource_in(request.resource, &context)?;
        let tags = wire::tags_in(request.tags)?;
        if tags.is_empty() {
            return Err(CallError::field("tags", "must have at least one tag"));
        }
        self.service.tag_resource(&context, TagResource { resource, tags }).await?;
        Ok(TagResourceResponse {})
    }

    async fn untag(&self, request: UntagResourceRequest) -> Result<UntagResourceResponse, CallError> {
        let context = self.context();
        let resource = wire::resource_in(request.resource, &context)?;
        let keys = wire::tag_keys_in(&request.tag_keys)?;
        self.service.untag_resource(&context, UntagResource { resource, keys }).await?;
        Ok(UntagResourceResponse {})
    }

    async fn tags(&self, request: ListTagsForResourceRequest) -> Result<ListTagsForResourceResponse, CallError> {
        let context = self.context();
        let resource = wire::resource_in(request.resource, &context)?;
        let tags = self.service.list_tags_for_resource(&context, ListTagsForResource { resource }).await?;
        Ok(ListTagsForResourceResponse { tags: wire::tags_out(tags) })
    }

    async fn put_policy(&self, request: PutResourcePolicyRequest) -> Result<PutResourcePolicyResponse, CallError> {
        let context = self.context();
        let resource = wire::resource_in(request.resource, &context)?;
        let input = PutResourcePolicy { resource, policy: request.policy };
        self.service.put_resource_policy(&context, input).await?;
        Ok(PutResourcePolicyResponse {})
    }

    async fn policy(&self, request: GetResourcePolicyRequest) -> Result<GetResourcePolicyResponse, CallError> {
        let context = self.context();
        let resource = wire::resource_in(request.resource, &context)?;
        let policy = self.service.get_resource_policy(&context, GetResourcePolicy { resource }).await?;
        Ok(GetResourcePolicyResponse { policy })
    }

    async fn delete_policy(
        &self,
        request: DeleteResourcePolicyRequest,
    ) -> Result<DeleteResourcePolicyResponse, CallError> {
        let context = self.context();
        let resource = wire::resource_in(request.resource, &context)?;
        self.service.delete_resource_policy(&context, DeleteResourcePolicy { resource }).await?;
        Ok(DeleteResourcePolicyResponse {})
    }
}

#[tonic::async_trait]
impl Resources for Call {
    async fn tag_resource(
        &self,
        request: Request<TagResourceRequest>,
    ) -> Result<Response<TagResourceResponse>, Status> {
        into_response(self.tag(request.into_inner()).await)
    }

    async fn untag_resource(
        &self,
        request: Request<UntagResourceRequest>,
    ) -> Result<Response<UntagResourceResponse>, Status> {
        into_response(self.untag(request.into_inner()).await)
    }

    async fn list_tags_for_resource(
        &self,
        request: Request<ListTagsForResourceRequest>,
    ) -> Result<Response<ListTagsForResourceResponse>, Status> {
        into_response(self.tags(request.into_inner()).await)
    }

    async fn put_resource_policy(
        &self,
        request: Request<PutResourcePolicyRequest>,
    ) -> Result<Response<PutResourcePolicyResponse>, Status> {
        into_response(self.put_policy(request.into_inner()).await)
    }

    async fn get_resource_policy(
        &self,
        request: Request<GetResourcePolicyRequest>,
    ) -> Result<Response<GetResourcePolicyResponse>, Status> {
        into_response(self.policy(request.into_inner()).await)
    }

    async fn delete_resource_policy(
        &self,
        request: Request<DeleteResourcePolicyRequest>,
    ) -> Result<Response<DeleteResourcePolicyResponse>, Status> {
        into_response(self.delete_policy(request.into_inner()).await)
    }
}
