//! AddTagsToStream.

use super::change::change;
use crate::gateway::Gateway;
use anabranch_api::{AddTagsToStream, ApiError, RequestContext};
use anabranch_catalog::TagChange;

pub(crate) async fn add_tags_to_stream(
    gateway: &Gateway,
    context: &RequestContext,
    request: AddTagsToStream,
) -> Result<(), ApiError> {
    change(gateway, context, &request.stream, TagChange::Add { tags: request.tags }).await
}
