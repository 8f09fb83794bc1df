//! `anabranch upgrade`.

use super::ClientArgs;
use anabranch_admin_api::{Empty, UPGRADE_FINISH, UpgradeFinished};
use clap::Subcommand;

#[derive(Debug, Clone, Subcommand)]
pub enum UpgradeCommand {
    /// Raise the cluster's feature level now. This enables the new features, and ends the option to roll back.
    Finish(ClientArgs),
}

pub(super) async fn run(UpgradeCommand::Finish(args): UpgradeCommand) -> anyhow::Result<()> {
    let client = args.client()?;
    let finished: UpgradeFinished = client.call(UPGRADE_FINISH, &Empty {}).await?;
    let level = finished.cluster_feature_level;
    args.print(&finished, &format!("the upgrade is finished: the cluster uses feature level {level}"))
}
