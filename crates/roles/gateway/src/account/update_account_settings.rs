//! UpdateAccountSettings. Nothing is billed: a commitment only unlocks the features that AWS ties to it.

use super::settings::settings;
use crate::gateway::Gateway;
use anabranch_api::{AccountSettings, ApiError, RequestContext, UpdateAccountSettings, messages};
use anabranch_catalog::{
    CommandKind, CommitmentChange, UpdateAccountSettings as Command, UpdateAccountSettingsError as CommandError,
};

pub(crate) async fn update_account_settings(
    gateway: &Gateway,
    context: &RequestContext,
    request: UpdateAccountSettings,
) -> Result<AccountSettings, ApiError> {
    gateway.check_level(CommandKind::UpdateAccountSettings)?;
    let command = Command {
        account: context.account,
        commitment: if request.is_committed { CommitmentChange::Begin } else { CommitmentChange::End },
        now: gateway.now(),
        request: context.request_id,
    };
    let outcome = gateway.propose(&command).await?;
    let recorded = outcome.map_err(|rejection| match rejection {
        CommandError::NotBootstrapped | CommandError::FeatureLevel { .. } => messages::cluster_below_level(),
    })?;
    gateway.wait_for_version(recorded.version).await;
    Ok(settings(gateway, context))
}
