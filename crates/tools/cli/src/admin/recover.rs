//! `anabranch group recover`: prints the plan, asks, and follows the recovery to its end.

use super::ClientArgs;
use super::client::{AdminClient, CallError};
use super::waiting::{Progress, wait_at_most};
use crate::output::note;
use anabranch_admin_api::{
    AffectedStream, DeadGroup, GROUP_RECOVER, RecoverGroups, RecoveredGroup, RecoveryPlan, RecoveryStatus,
};
use anabranch_runtime::Env;
use anyhow::{Context, bail, ensure};
use clap::{Args, value_parser};
use std::io::IsTerminal;

/// The streams of a group that the text names.
const STREAMS_LISTED_MAX: usize = 20;

#[derive(Debug, Clone, Args)]
pub struct RecoverArgs {
    /// IDs of the nodes whose data is gone. They can never rejoin with it. Nodes in the state `lost` need not be named.
    #[arg(long, value_name = "NODE,...", value_delimiter = ',', value_parser = value_parser!(u64).range(1..))]
    lost_nodes: Vec<u64>,
    /// Delete a corrupt survivor that cannot start or has not been copied, even if its group must then continue empty.
    #[arg(long)]
    discard_corrupt: bool,
    /// Do not ask.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    client: ClientArgs,
}

pub(super) async fn recover(args: &RecoverArgs) -> anyhow::Result<()> {
    let client = args.client.client()?;
    let query =
        RecoverGroups { lost_nodes: args.lost_nodes.clone(), discard_corrupt: args.discard_corrupt, confirmed: None };
    let planned: RecoveryStatus = client.call(GROUP_RECOVER, &query).await?;
    if !planned.plan.groups.is_empty() {
        if !args.yes && !std::io::stdin().is_terminal() {
            args.client.print(&planned, &plan_lines(&planned).join("\n"))?;
            bail!("nothing was changed: to accept this plan, run `{}`", confirmed_command(args));
        }
        plan_lines(&planned).iter().for_each(|line| note(line));
        ensure!(args.yes || ask()?, "nothing was changed");
        let request = RecoverGroups { confirmed: Some(planned.plan.clone()), ..query.clone() };
        let _: RecoveryStatus = client.call(GROUP_RECOVER, &request).await?;
        note("The recovery has begun. It continues if you stop this command.");
    } else if !planned.plan.lost_nodes.is_empty() || (planned.waiting.is_empty() && planned.recovered.is_empty()) {
        ensure!(
            planned.silent_nodes.is_empty(),
            "nothing was changed, because no group has lost its majority unless more nodes are lost. These do not \
             respond: {}. Start them, or add them to --lost-nodes",
            nodes(&planned.silent_nodes)
        );
        bail!(
            "nothing was changed, because the lost nodes cost no group its majority: see `anabranch health`, and \
             remove a node with `anabranch node decommission NODE`"
        );
    }
    let recovered = follow(&client, &query).await?;
    let mut lines = Vec::new();
    for group in &recovered {
        lines.push(result_line(group, keeps_tier(&planned, group.group)));
        lines.extend(stream_lines(&planned, group.group));
    }
    lines.extend(single_copy_line(&planned.plan));
    lines.push(
        "Take a backup now, and keep the earlier ones: they may have records that the cluster has lost.".to_owned(),
    );
    args.client.print(&RecoveryStatus { recovered, waiting: Vec::new(), ..planned }, &lines.join("\n"))
}

fn ask() -> anyhow::Result<bool> {
    note("Type `yes` to continue:");
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer).context("cannot read the answer")?;
    Ok(answer.trim().eq_ignore_ascii_case("yes"))
}

async fn follow(client: &AdminClient, query: &RecoverGroups) -> Result<Vec<RecoveredGroup>, CallError> {
    let mut recovered = Vec::new();
    let poll = async || {
        let status: RecoveryStatus = client.call(GROUP_RECOVER, query).await?;
        if let Some(dead) = status.plan.groups.first() {
            let reason = format!("group {} has lost another replica: run the command again", dead.group);
            return Err(CallError::Aborted(reason));
        }
        recovered = status.recovered;
        Ok(if status.waiting.is_empty() { Progress::Finished } else { Progress::At(status.waiting.join("; ")) })
    };
    wait_at_most(None, &Env::system(), poll).await?;
    Ok(recovered)
}

fn confirmed_command(args: &RecoverArgs) -> String {
    let ids: Vec<String> = args.lost_nodes.iter().map(u64::to_string).collect();
    let lost = if ids.is_empty() { String::new() } else { format!(" --lost-nodes {}", ids.join(",")) };
    format!("anabranch group recover{lost}{} --yes", if args.discard_corrupt { " --discard-corrupt" } else { "" })
}

fn nodes(ids: &[u64]) -> String {
    ids.iter().map(|id| format!("node {id}")).collect::<Vec<_>>().join(" and ")
}

fn plan_lines(status: &RecoveryStatus) -> Vec<String> {
    let RecoveryPlan { lost_nodes, groups, finishes_upgrade, .. } = &status.plan;
    let mut lines = Vec::new();
    if !lost_nodes.is_empty() {
        lines
            .push(format!("The cluster gives up {} for ever. Make sure that no such process runs.", nodes(lost_nodes)));
        lines.push("If their disks can come back, start them instead, and nothing is lost.".to_owned());
    }
    if *finishes_upgrade {
        lines.push("The waiting upgrade is finished first. That ends the option to roll back.".to_owned());
    }
    for dead in groups {
        lines.push(group_line(dead, keeps_tier(status, dead.group)));
        if !dead.discarded.is_empty() {
            lines.push(format!("  Its corrupt data on {} is deleted.", nodes(&dead.discarded)));
        }
        lines.extend(stream_lines(status, dead.group));
    }
    lines.extend(single_copy_line(&status.plan));
    lines
}

fn stream_lines(status: &RecoveryStatus, group: u32) -> Vec<String> {
    let mut streams = status.streams.iter().filter(|stream| stream.group == group);
    let line = |own: &AffectedStream| format!("  stream {}, shards: {}", own.stream, own.shards.len());
    let mut lines: Vec<String> = streams.by_ref().take(STREAMS_LISTED_MAX).map(line).collect();
    if let more @ 1.. = streams.count() {
        lines.push(format!("  and {more} more streams: `--output json` lists them all"));
    }
    lines
}

fn single_copy_line(plan: &RecoveryPlan) -> Option<String> {
    let line = "These groups keep only one copy until the cluster has three active storage nodes: add nodes.";
    (plan.storage_nodes < 3).then(|| line.to_owned())
}

fn keeps_tier(status: &RecoveryStatus, group: u32) -> bool {
    status.streams.iter().any(|stream| stream.group == group && stream.keeps_tier)
}

fn group_line(dead: &DeadGroup, keeps_tier: bool) -> String {
    let group = dead.group;
    let contents = if dead.is_coordination {
        "tables, consumer groups and progress of channels"
    } else if keeps_tier {
        "records outside the tier and acknowledgements of queues"
    } else {
        "records and acknowledgements of queues"
    };
    let source = match [&dead.survivors[..], &dead.learners].concat().as_slice() {
        [] if keeps_tier => return format!("Group {group} has no survivor. ALL its {contents} are lost."),
        [] => return format!("Group {group} has no survivor and continues empty. ALL its {contents} are lost."),
        [node] => format!("node {node}"),
        several => format!("the latest log of {}", nodes(several)),
    };
    if dead.survivors.is_empty() {
        return format!("Group {group} continues from an unfinished copy on {source}. ALL its {contents} may be lost.");
    }
    let lost = if dead.is_coordination { "Changes to" } else { "The" };
    format!("Group {group} continues from {source}. {lost} {contents} that have not reached it are lost.")
}

fn result_line(recovered: &RecoveredGroup, keeps_tier: bool) -> String {
    let detail = match &recovered.newest_arrival {
        _ if !recovered.had_survivor && recovered.is_coordination => {
            "ALL tables, consumer groups and progress of channels are lost.".to_owned()
        }
        _ if !recovered.had_survivor && keeps_tier => "ALL its records outside the tier are lost.".to_owned(),
        _ if !recovered.had_survivor => "ALL its records are lost: send them again.".to_owned(),
        _ if recovered.is_coordination => "Consumers continue from the checkpoints that survived.".to_owned(),
        Some(time) => format!("Its newest surviving record arrived at {time}: send later ones again."),
        None => "Its survivor had no records: if the group had accepted any, send them again.".to_owned(),
    };
    let tier = if keeps_tier {
        " Its shards take over their objects in the tier: read their last records before you send any again."
    } else {
        ""
    };
    format!("Group {} is recovered. {detail}{tier}", recovered.group)
}
