//! `anabranch stream trim`: removes a stream's oldest records, and waits until the nodes have erased them.

use crate::output::{confirm_deletion, counted, escape, note, print, progress, timestamp};
use crate::times::{self, UntilArg};
use anabranch_client::{Client, ErasingNode, TrimPoint};
use anabranch_types::SequenceNumber;
use anyhow::{Context, ensure};
use clap::{ArgGroup, Args};
use std::io::{IsTerminal, stdin};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Waiting ends after so many polls in a row have found only nodes that are down or blocked.
const STUCK_POLLS: u32 = 3;

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("point").required(true))]
pub(super) struct TrimArgs {
    /// Name or ARN of the stream.
    stream: String,
    /// Remove the records of all shards that arrived earlier: now, an age such as 2h, or a time such as 2026-01-31T09:00Z.
    #[arg(long, value_name = "TIME", value_parser = times::until, group = "point")]
    before: Option<UntilArg>,
    /// Remove the earlier records of this record's shard. The record itself stays.
    #[arg(long, value_name = "NUMBER", value_parser = sequence_number, group = "point")]
    before_sequence_number: Option<SequenceNumber>,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    /// Return once the records are unreadable. The nodes erase them in the background.
    #[arg(long)]
    no_wait: bool,
}

fn sequence_number(text: &str) -> Result<SequenceNumber, &'static str> {
    SequenceNumber::parse(text).map_err(|_| "use the sequence number of a record of this stream")
}

pub(super) async fn run(client: &Client, args: TrimArgs) -> anyhow::Result<()> {
    let stream = &args.stream;
    let Target { point, option, records } = target_of(client, &args).await?;
    if !args.yes {
        ensure!(stdin().is_terminal(), "this would permanently delete {records}; add --yes to confirm");
        confirm_deletion(&records).await?;
    }
    // A stream forgets borrowed objects once their records are removed.
    let tier = super::storage::Storage::of(client, stream).await.and_then(|storage| storage.tier);
    // Repeating `now` or an age would remove newer records.
    let repeat = format!("run `anabranch stream trim {stream} {option}` against the same cluster");
    let trim = client.trim_stream(stream, point).await.inspect_err(|error| {
        if error.is_retryable() {
            note(&format!("note: to repeat this trim, {repeat}"));
        }
    })?;
    print(&format!("trimmed {}: {records} are unreadable", counted(trim.shard_count.into(), "shard")))?;
    if args.no_wait {
        return Ok(());
    }
    let left = wait(client, stream, trim.id).await;
    let left = left.with_context(|| format!("cannot follow the erasure, which continues; to check it, {repeat}"))?;
    let mut obstacles = Vec::new();
    for node in &left {
        match node.obstacle.as_ref().filter(|_| !node.is_down) {
            Some(obstacle) => obstacles.push(format!("{} cannot finish erasing: {obstacle}", label(node))),
            None => print(&format!(
                "{} is down and may still hold the records; it erases them when it returns",
                label(node)
            ))?,
        }
    }
    ensure!(obstacles.is_empty(), "{}. Then {repeat}", obstacles.join(". "));
    print(if left.is_empty() { "erased from all nodes" } else { "erased from all running nodes" })?;
    let Some(tier) = tier else { return Ok(()) };
    print("the tier keeps its copy of the records at least until its grace period has ended")?;
    ensure!(
        !tier.has_borrowed_objects,
        "some objects belong to another cluster, and stay until `anabranch backup adopt-tier`"
    );
    Ok(())
}

struct Target {
    point: TrimPoint,
    /// The option that selects the same point at any later time.
    option: String,
    /// Describes the records before the point.
    records: String,
}

async fn target_of(client: &Client, args: &TrimArgs) -> anyhow::Result<Target> {
    let stream = &args.stream;
    if let Some(number) = args.before_sequence_number {
        let records = format!("the records of {stream} in {} before {number}", number.epoch.shard);
        let option = format!("--before-sequence-number {number}");
        return Ok(Target { point: TrimPoint::SequenceNumber(number.to_string()), option, records });
    }
    let now = times::now(client, stream).await?;
    let time = args.before.as_ref().context("specify --before")?.at(now).map_err(anyhow::Error::msg)?;
    ensure!(time <= now, "--before {} is in the future; to remove all records, use --before now", timestamp(time));
    let records = format!("the records of {stream} from before {}", timestamp(time));
    Ok(Target { point: TrimPoint::Time(time), option: format!("--before {}", timestamp(time)), records })
}

/// Returns the nodes that cannot finish.
async fn wait(client: &Client, stream: &str, trim: u64) -> anyhow::Result<Vec<ErasingNode>> {
    let spinner = progress("{spinner} {msg}, {elapsed}", None);
    let mut stuck_polls = 0;
    loop {
        let nodes = client.describe_trim(stream, trim).await?;
        let working: Vec<_> = nodes.iter().filter(|node| !node.is_down && node.obstacle.is_none()).map(label).collect();
        stuck_polls = if working.is_empty() { stuck_polls + 1 } else { 0 };
        if nodes.is_empty() || stuck_polls == STUCK_POLLS {
            return Ok(nodes);
        }
        let message = format!("erasing on {}", working.join(", "));
        if !working.is_empty() && message != spinner.message() {
            if spinner.is_hidden() {
                note(&message);
            }
            spinner.set_message(message);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn label(node: &ErasingNode) -> String {
    let ErasingNode { id, name, .. } = node;
    if name.is_empty() { format!("node {id}") } else { format!("node {id} ({})", escape(name.as_bytes())) }
}
