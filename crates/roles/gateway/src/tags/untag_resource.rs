//! UntagResource.

use super::change::change_resource;
use crate::gateway::Gateway;
use anabranch_api::{ApiError, RequestContext, UntagResource};
use anabranch_catalog::TagChange;

pub(crate) async fn untag_resource(
    gateway: &Gateway,
    context: &RequestContext,
    request: UntagResource,
) -> Result<(), ApiError> {
    change_resource(gateway, context, &request.resource, TagChange::Remove { keys: request.keys }).await
}
