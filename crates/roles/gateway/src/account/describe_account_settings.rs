//! DescribeAccountSettings.

use super::settings::settings;
use crate::gateway::Gateway;
use anabranch_api::{AccountSettings, ApiError, RequestContext};

/// Refreshes the view first, so that the response reflects a change just made through another node.
pub(crate) async fn describe_account_settings(
    gateway: &Gateway,
    context: &RequestContext,
) -> Result<AccountSettings, ApiError> {
    gateway.refresh().await?;
    Ok(settings(gateway, context))
}
