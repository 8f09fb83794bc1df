//! `anabranch balance` and `anabranch group split`.

use super::ClientArgs;
use super::client::CallError;
use super::waiting::{Progress, wait_at_most};
use anabranch_admin_api::{
    BALANCE_STATE, Empty, GROUP_LIST, GROUP_SPLIT, GROUP_SPLIT_STATE, GroupList, SetBalancing, Split, SplitGroup,
    SplitState,
};
use anabranch_runtime::Env;
use clap::{Args, Subcommand, value_parser};

#[derive(Debug, Clone, Subcommand)]
pub enum BalanceCommand {
    /// Begin no more splits or moves for balance. Repairs, drains and decommissions continue.
    Pause(ClientArgs),
    /// Let the cluster split groups and move replicas and leaders again.
    Resume(ClientArgs),
}

#[derive(Debug, Clone, Args)]
pub struct SplitArgs {
    /// ID of a data group with at least two shards.
    #[arg(value_name = "GROUP", value_parser = value_parser!(u32).range(1..))]
    group: u32,
    #[command(flatten)]
    client: ClientArgs,
}

pub(super) async fn run(command: BalanceCommand) -> anyhow::Result<()> {
    let (args, paused, text) = match command {
        BalanceCommand::Pause(args) => (args, true, "balancing is paused: begun moves and splits still finish"),
        BalanceCommand::Resume(args) => (args, false, "balancing is resumed"),
    };
    let request = SetBalancing { paused };
    let Empty {} = args.client()?.call(BALANCE_STATE, &request).await?;
    args.print(&request, text)
}

pub(super) async fn split(args: &SplitArgs) -> anyhow::Result<()> {
    let client = args.client.client()?;
    let GroupList { groups } = client.call(GROUP_LIST, &Empty {}).await?;
    let request = SplitGroup { group: args.group, newest_group: groups.last().map(|group| group.id) };
    let split: Split = client.call(GROUP_SPLIT, &request).await?;
    let Split { group, child } = split;
    let poll = async || match client.call(GROUP_SPLIT_STATE, &split).await? {
        SplitState::Pending => Ok(Progress::At(format!("group {group} is being split"))),
        SplitState::Finished => Ok(Progress::Finished),
        SplitState::Cancelled { reason } => Err(CallError::Aborted(format!(
            "the split of group {group} was cancelled, and the group keeps its shards: {reason}"
        ))),
    };
    wait_at_most(None, &Env::system(), poll).await?;
    args.client.print(&split, &format!("group {group} is split into groups {group} and {child}"))
}
