//! TagResource.

use super::change::change_resource;
use crate::gateway::Gateway;
use anabranch_api::{ApiError, RequestContext, TagResource};
use anabranch_catalog::TagChange;

pub(crate) async fn tag_resource(
    gateway: &Gateway,
    context: &RequestContext,
    request: TagResource,
) -> Result<(), ApiError> {
    change_resource(gateway, context, &request.resource, TagChange::Add { tags: request.tags }).await
}
