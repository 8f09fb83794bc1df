//! `anabranch group recover`: prints the plan, asks, and follows the recovery to its end.

use super::ClientArgs;
use super::client::{AdminClient, CallError};
use super::waiting::{Progress, wait_at_most};
use crate::output::note;
use anabranch_admin_api::{
    AffectedStream, DeadGroup, GROUP_RECOVER, LostFolder, RecoverGroups, RecoveredGroup, RecoveryPlan, RecoveryStatus,
};
use anabranch_backup::RestoredMark;
use anabranch_runtime::Env;
use anyhow::{Context, bail, ensure};
use clap::{Args, value_parser};
use std::io::IsTerminal;
use std::path::{Path, PathBuf};

/// The streams of a group, or the folders, that the text names.
const STREAMS_LISTED_MAX: usize = 20;
const EXPIRY_ADVICE: &str = "No record expires for an hour from the start of the recovery. If a stream has lost a longer \
                             retention, set it again in that time.";
const LOST_FOLDERS_ADVICE: &str = "Copy them to keep them. The folder of a lost shard is deleted with its stream, or with \
                                   the later records of a new shard that reuses its ID, after the tier's grace period. \
                                   That of a lost stream stays.";
const TIER_GENERATION_NOTE: &str = "If the tier has objects of this generation or a later one, their groups move above it. \
                                    A node then logs the number with `the tier is newer than the disks`.";
const VERIFY_ADVICE: &str = "After the recovery, `anabranch tier verify STREAM` lists all objects that a stream no longer \
                             uses, and when they are deleted.";

#[derive(Debug, Clone, Args)]
pub struct RecoverArgs {
    /// IDs of the nodes whose data is gone. They can never rejoin with it. Nodes in the state `lost` need not be named.
    #[arg(long, value_name = "NODE,...", value_delimiter = ',', value_parser = value_parser!(u64).range(1..))]
    lost_nodes: Vec<u64>,
    /// Delete a corrupt survivor that cannot start or blocks its group's writes, even if the group must continue empty.
    #[arg(long)]
    discard_corrupt: bool,
    /// Mark the data directory of a stopped node as restored from a copy, and call no node. Mark every node, start them,
    /// and run the command without this option.
    #[arg(long, value_name = "DIR", conflicts_with_all = ["lost_nodes", "discard_corrupt", "generation"])]
    restored: Option<PathBuf>,
    /// Recovery generation (1 to 126), if the catalog is recovered too. It must exceed all that the cluster has used.
    #[arg(long, value_name = "NUMBER", value_parser = value_parser!(u8).range(1..127))]
    generation: Option<u8>,
    /// Do not ask.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    client: ClientArgs,
}

pub(super) async fn recover(args: &RecoverArgs) -> anyhow::Result<()> {
    if let Some(dir) = &args.restored {
        return mark(args, dir);
    }
    let client = args.client.client()?;
    let query = RecoverGroups {
        lost_nodes: args.lost_nodes.clone(),
        discard_corrupt: args.discard_corrupt,
        confirmed: None,
        generation: args.generation,
    };
    let planned: RecoveryStatus = client.call(GROUP_RECOVER, &query).await?;
    if !planned.plan.groups.is_empty() {
        if !args.yes && !std::io::stdin().is_terminal() {
            args.client.print(&planned, &plan_lines(&planned).join("\n"))?;
            bail!("nothing was changed: to accept this plan, run the same command with --yes");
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
    } else {
        note("No group needs a new recovery, so this command changes and discards nothing. It follows the last one.");
    }
    let recovered = follow(&client, &query).await?;
    let mut lines = Vec::new();
    if let Some(catalog) = &planned.catalog {
        lines.push(format!(
            "The catalog is recovered in generation {}. Check each stream's retention, encryption and policy.",
            catalog.generation
        ));
        lines.extend(planned.streams.iter().any(|stream| stream.keeps_tier).then(|| TIER_GENERATION_NOTE.to_owned()));
        lines.push(EXPIRY_ADVICE.to_owned());
    }
    for group in &recovered {
        lines.push(result_line(group, keeps_tier(&planned, group.group)));
        lines.extend(stream_lines(&planned, group.group));
    }
    lines.extend(tier_lines(&planned));
    lines.extend(single_copy_line(&planned.plan));
    lines.push(
        "Take a backup now, and keep the earlier ones: they may have records that the cluster has lost.".to_owned(),
    );
    args.client.print(&RecoveryStatus { recovered, waiting: Vec::new(), ..planned }, &lines.join("\n"))
}

fn mark(args: &RecoverArgs, dir: &Path) -> anyhow::Result<()> {
    let name = dir.display();
    if !args.yes {
        note(&format!("The node of {name} will serve only with other marked nodes, and only after their recovery."));
        ensure!(std::io::stdin().is_terminal(), "nothing was changed: if ALL nodes were restored, add --yes");
        ensure!(ask()?, "nothing was changed");
    }
    RestoredMark(Env::system().random.u128()).write(dir).with_context(|| format!("cannot mark {name}"))?;
    let text = format!("Marked {name}. Mark any other nodes, start all, and run `anabranch group recover`.");
    args.client.print(&serde_json::json!({"marked": name.to_string()}), &text)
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
        lines.push("The feature level rises first, so the cluster's older build cannot return.".to_owned());
    }
    if let Some(catalog) = &status.catalog {
        let restored = if catalog.is_restored { "The disks were restored, so all groups are recovered. " } else { "" };
        lines.push(format!("{restored}New records get generation {}.", catalog.generation));
        lines.extend(catalog.is_restored.then(|| generation_warning(catalog.generation)));
        lines.extend(status.waiting.iter().map(|step| format!("WARNING: after this recovery, {step}.")));
        lines.push(EXPIRY_ADVICE.to_owned());
    }
    for dead in groups {
        lines.push(group_line(dead, keeps_tier(status, dead.group)));
        if !dead.discarded.is_empty() {
            lines.push(format!("  Its corrupt data on {} is deleted.", nodes(&dead.discarded)));
        }
        lines.extend(status.last_records.iter().filter(|own| own.group == dead.group).map(|own| match &own.arrival {
            Some(time) => format!("  The last record on node {} arrived at {time}.", own.node),
            None => format!("  Node {} has no records.", own.node),
        }));
        lines.extend(stream_lines(status, dead.group));
    }
    lines.extend(tier_lines(status));
    lines.extend(backup_lines(status));
    lines.extend(single_copy_line(&status.plan));
    lines
}

fn generation_warning(generation: u8) -> String {
    format!(
        "WARNING: these disks do not show what happened after they were copied. If a later `group recover` or `backup \
         restore` has reached generation {generation} or more, sequence numbers can fall, and consumers then skip new \
         records. In that case, stop here and pass a --generation above the highest one used: for example \
         `--generation {}` after generation {}. Those commands print theirs with `--output json`. An earlier restore of \
         these same copies without --generation does not count, but any recovery after it does.",
        generation.saturating_add(4),
        generation.saturating_add(3),
    )
}

fn tier_lines(status: &RecoveryStatus) -> Vec<String> {
    let mut lines = Vec::new();
    if !status.lost_folders.is_empty() {
        lines
            .push("WARNING: these folders in the tier have records that the recovered cluster cannot read:".to_owned());
        let line = |own: &LostFolder| match own.stream.as_ref().zip(own.shard.as_ref()) {
            Some((stream, shard)) => format!("  {}: the lost {shard} of stream {stream}", own.folder),
            None => format!("  {}: a lost stream", own.folder),
        };
        let mut folders = status.lost_folders.iter();
        lines.extend(folders.by_ref().take(STREAMS_LISTED_MAX).map(line));
        if let more @ 1.. = folders.count() {
            lines.push(format!("  and {more} more folders: `--output json` lists them all"));
        }
        lines.push(LOST_FOLDERS_ADVICE.to_owned());
    }
    if status.is_tier_unlisted {
        lines
            .push("WARNING: no node could list the tier, which may have records of lost streams or shards.".to_owned());
    }
    lines.extend(status.streams.iter().any(|stream| stream.keeps_tier).then(|| VERIFY_ADVICE.to_owned()));
    lines
}

fn backup_lines(status: &RecoveryStatus) -> Vec<String> {
    let mut lines = vec![match &status.last_backup {
        Some(time) => format!("The last backup that the catalog knows of began at {time}."),
        None => "The cluster reports no backup.".to_owned(),
    }];
    // It lacks incomplete backups and the last minute of a continuous one. A survivor can also lag.
    lines.push("The catalog may have missed later backups: see `anabranch backup ls LOCATION`.".to_owned());
    if !status.behind_backup.is_empty() {
        let groups: Vec<String> = status.behind_backup.iter().map(|group| format!("group {group}")).collect();
        lines.push(format!(
            "WARNING: a backup may be later than the last record of {}. If so, it has records that this recovery \
             loses, unless those shards were idle. `anabranch backup salvage` keeps both, in a new cluster.",
            groups.join(", ")
        ));
    }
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
    let line = "These groups keep only one copy while the cluster has one active storage node: add nodes.";
    (plan.storage_nodes < 2).then(|| line.to_owned())
}

fn keeps_tier(status: &RecoveryStatus, group: u32) -> bool {
    status.streams.iter().any(|stream| stream.group == group && stream.keeps_tier)
}

fn group_line(dead: &DeadGroup, keeps_tier: bool) -> String {
    let group = dead.group;
    if group == 0 {
        let source = nodes(&dead.survivors);
        return format!("The catalog continues from {source}. Streams and settings that have not reached it are lost.");
    }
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
