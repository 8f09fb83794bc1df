//! GetResourcePolicy.

use super::resource;
use crate::gateway::Gateway;
use anabranch_api::{ApiError, GetResourcePolicy, RequestContext};

/// AWS's response for a resource without a policy. Source: recorded responses.
const NO_POLICY: &str = "{}";

pub(crate) async fn get_resource_policy(
    gateway: &Gateway,
    context: &RequestContext,
    request: GetResourcePolicy,
) -> Result<String, ApiError> {
    let found = resource::find(gateway, context, &request.resource).await?;
    Ok(found.map.policy(found.consumer).map_or_else(|| NO_POLICY.to_owned(), |policy| policy.text.clone()))
}
