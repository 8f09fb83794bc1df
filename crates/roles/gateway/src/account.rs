//! Operations on an account's settings and limits.

use crate::gateway::Gateway;
use anabranch_catalog::{
    CommitmentChange, UpdateAccountSettings as Command, UpdateAccountSettingsError as CommandError,
};
use anabranch_service::{
    AccountLimits, AccountSettings, ApiError, BillingCommitment, RequestContext, UpdateAccountSettings, messages,
};
use anabranch_types::AttachmentKind;

pub(crate) async fn describe_limits(gateway: &Gateway, context: &RequestContext) -> Result<AccountLimits, ApiError> {
    let map = &gateway.view.load().map;
    let own = map.streams().filter(|map| map.stream.account == context.account);
    Ok(AccountLimits {
        open_shards: map.open_shard_count(context.account),
        shard_limit: gateway.options.shards_max,
        on_demand_streams: map.on_demand_count(context.account),
        on_demand_stream_limit: gateway.options.on_demand_streams_max,
        channels: own.map(|map| map.attachment_count(AttachmentKind::Channel)).sum(),
    })
}

/// Its authorization is all that it does.
pub(crate) async fn verify_operator(_: &Gateway, _: &RequestContext) -> Result<(), ApiError> {
    Ok(())
}

/// Refreshes the view first, so that the response reflects a change just made through another node.
pub(crate) async fn describe_account_settings(
    gateway: &Gateway,
    context: &RequestContext,
) -> Result<AccountSettings, ApiError> {
    gateway.refresh().await?;
    Ok(settings(gateway, context))
}

/// Nothing is billed: a commitment only unlocks the features that AWS ties to it.
pub(crate) async fn update_account_settings(
    gateway: &Gateway,
    context: &RequestContext,
    request: UpdateAccountSettings,
) -> Result<AccountSettings, ApiError> {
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

/// The settings in this node's view. They depend on the time, because a commitment ends without a command.
fn settings(gateway: &Gateway, context: &RequestContext) -> AccountSettings {
    let view = gateway.view.load();
    let now = gateway.now();
    let commitment = view.map.account(context.account).and_then(|account| account.commitment);
    let commitment = match commitment {
        None => BillingCommitment::Disabled { ended: None },
        Some(over) if !over.is_in_force(now) => BillingCommitment::Disabled { ended: over.ends },
        Some(running) => {
            let started = running.started;
            let earliest_end = running.earliest_end();
            match running.ends {
                None => BillingCommitment::Enabled { started, earliest_end },
                Some(_) => BillingCommitment::Ending { started, earliest_end },
            }
        }
    };
    AccountSettings { commitment }
}
