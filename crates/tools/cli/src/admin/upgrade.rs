//! `anabranch upgrade`.

use super::{CallError, ClientArgs};
use anabranch_admin_api::{Empty, UPGRADE_FINISH, UpgradeFinished};
use anabranch_catalog::{UPGRADE_ADVICE, UPGRADE_WAIT_LEVEL};
use clap::Subcommand;

#[derive(Debug, Clone, Subcommand)]
pub enum UpgradeCommand {
    /// Raise the cluster's feature level now. This enables the new features, and ends the option to roll back.
    Finish(ClientArgs),
}

pub(super) async fn run(UpgradeCommand::Finish(args): UpgradeCommand) -> anyhow::Result<()> {
    let client = args.client()?;
    let result = client.call::<UpgradeFinished>(UPGRADE_FINISH, &Empty {}).await;
    // An older node only reports an unknown path.
    if matches!(result, Err(CallError::Rejected { .. } | CallError::NotANode { .. }))
        && let Ok(status) = client.status().await
        && status.upgrade.is_none()
        && status.cluster_feature_level.is_none_or(|level| level < UPGRADE_WAIT_LEVEL)
    {
        anyhow::bail!("node {} runs an older build, version {}: {UPGRADE_ADVICE}", status.node, status.version);
    }
    let finished = result?;
    let level = finished.cluster_feature_level;
    args.print(&finished, &format!("the upgrade is finished: the cluster uses feature level {level}"))
}
