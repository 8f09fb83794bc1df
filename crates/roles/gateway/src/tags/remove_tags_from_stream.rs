//! RemoveTagsFromStream.

use super::change::change;
use crate::gateway::Gateway;
use anabranch_api::{ApiError, RemoveTagsFromStream, RequestContext};
use anabranch_catalog::TagChange;

pub(crate) async fn remove_tags_from_stream(
    gateway: &Gateway,
    context: &RequestContext,
    request: RemoveTagsFromStream,
) -> Result<(), ApiError> {
    change(gateway, context, &request.stream, TagChange::Remove { keys: request.keys }).await
}
