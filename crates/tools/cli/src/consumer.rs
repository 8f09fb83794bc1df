//! `anabranch consumer`: inspects and manages consumer groups.

mod skip;

use crate::Connection;
use crate::admin::text::size;
use crate::args::Listing;
use crate::output::{self, cell, counted, escape, lag, print, table};
use crate::times::{self, FROM, StartArg, start};
use anabranch_client::proto::*;
use anabranch_client::proto::{self};
use anabranch_client::{Client, Error, ErrorKind, Start, group_ref, stream_ref};
use anabranch_types::SequenceNumber;
use anyhow::bail;
use clap::{Args, Subcommand};
use futures::future::join_all;
use serde::Serialize;
use std::fmt::Display;
use std::time::{Duration, SystemTime};

const MINUTE_MILLIS: u64 = 60_000;

#[derive(Debug, Args)]
pub struct ConsumerArgs {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the consumer groups of a stream, with their lag.
    #[command(alias = "list")]
    Ls {
        /// Name or ARN of the stream.
        stream: String,
        #[command(flatten)]
        listing: Listing,
    },
    /// Show the time until a group or a KCL application loses records, and the owner, checkpoint, lag and backlog of each shard.
    Describe {
        #[command(flatten)]
        group: GroupName,
        /// Show the KCL application even if a group has the same name.
        #[arg(long)]
        kcl: bool,
        #[command(flatten)]
        listing: Listing,
    },
    /// Drop the checkpoints of a group or a KCL application, and restart it at a new position.
    ///
    /// The running workers of a group follow. Those of a KCL application must be stopped first.
    Reset {
        #[command(flatten)]
        group: GroupName,
        /// Where the group restarts, as for `tail`.
        #[arg(long, alias = "to", value_name = FROM, value_parser = start, allow_hyphen_values = true)]
        from: StartArg,
        /// Reset the KCL application whose lease table has this name. It takes 12 s if a lease has an owner.
        #[arg(long)]
        kcl: bool,
    },
    /// Skip corrupt records that a group has reached. Its running workers continue after them.
    Skip {
        #[command(flatten)]
        group: GroupName,
        /// The sequence number after which to continue, from the error. It identifies the shard.
        #[arg(long, value_name = "SEQUENCE_NUMBER", value_parser = SequenceNumber::parse)]
        through: SequenceNumber,
        /// Also skip readable records between the group's checkpoint and that number.
        #[arg(long)]
        force: bool,
    },
    /// Delete a group with its checkpoints. Its running workers stop.
    Delete(GroupName),
}

#[derive(Debug, Args)]
struct GroupName {
    /// Name or ARN of the stream.
    stream: String,
    /// Name of the group.
    #[arg(value_name = "GROUP", required_unless_present = "flag")]
    name: Option<String>,
    /// The same as GROUP, spelled as for `consume`.
    #[arg(long = "group", value_name = "NAME", conflicts_with = "name", hide = true)]
    flag: Option<String>,
}

impl GroupName {
    fn name(&self) -> &str {
        self.name.as_deref().or(self.flag.as_deref()).unwrap_or_default()
    }
}

#[derive(Serialize)]
struct Groups {
    groups: Vec<Group>,
}

#[derive(Serialize)]
struct Group {
    name: String,
    kind: &'static str,
    generation: Option<u64>,
    workers: Vec<String>,
    /// The largest lag of a shard. `None` if any is unknown.
    lag_millis: Option<u64>,
    /// The stream's retention period. `None` if the caller may not read it.
    retention_millis: Option<u64>,
    /// The time until a record expires unprocessed, if the workers make no progress.
    time_left_millis: Option<u64>,
    /// The same for the shards whose lag is known.
    #[serde(skip)]
    time_left_millis_max: Option<u64>,
    /// The same, if a shutdown has delayed the expiry.
    #[serde(skip)]
    delayed_time_left: Option<Duration>,
    /// The sum of all shards. Only `describe` has it, unless a shard cannot be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    backlog: Option<Backlog>,
    shards: Vec<GroupShard>,
    /// Only `describe` has them.
    #[serde(skip_serializing_if = "Option::is_none")]
    gaps: Option<Vec<Gap>>,
    /// Why the workers cannot read, and the remedy.
    #[serde(skip_serializing_if = "Option::is_none")]
    problem: Option<String>,
}

/// A period whose records, if any, have expired unprocessed.
#[derive(Serialize)]
struct Gap {
    shard_id: String,
    start: String,
    end: String,
}

/// The records after a checkpoint.
#[derive(Serialize, Clone, Copy)]
struct Backlog {
    /// `None` if only the tier has records.
    records: Option<u64>,
    bytes: u64,
    is_estimate: bool,
}

impl Backlog {
    fn plus(self, other: Backlog) -> Self {
        Backlog {
            records: self.records.zip(other.records).map(|(own, other)| own + other),
            bytes: self.bytes + other.bytes,
            is_estimate: self.is_estimate || other.is_estimate,
        }
    }

    fn marked(self, amount: impl Display) -> String {
        format!("{}{amount}", if self.is_estimate { "~" } else { "" })
    }

    fn to_text(self) -> String {
        let amount = match self.records {
            Some(records) => format!("{} ({})", counted(records, "record"), size(self.bytes)),
            None => size(self.bytes),
        };
        self.marked(amount) + if self.is_estimate { ", estimated" } else { "" }
    }
}

impl Group {
    fn with_time_left(self, summary: Option<&DescribeStreamSummaryResponse>) -> Self {
        let retention = summary.and_then(|summary| Duration::try_from(summary.retention?).ok());
        let retention_millis = retention.map(|retention| retention.as_millis() as u64);
        let known_lag = self.shards.iter().filter_map(|shard| shard.lag_millis).max();
        let Some((kept, lag)) = retention_millis.zip(known_lag) else { return Group { retention_millis, ..self } };

        let delayed = self.delayed_time_left.filter(|_| lag >= MINUTE_MILLIS);
        let left = delayed.map_or(kept.saturating_sub(lag), |delayed| delayed.as_millis() as u64);
        let time_left_millis = self.lag_millis.map(|_| left);
        Group { retention_millis, time_left_millis, time_left_millis_max: Some(left), ..self }
    }
}

#[derive(Serialize)]
struct GroupShard {
    shard_id: String,
    owner: Option<String>,
    sequence_number: Option<String>,
    sub_sequence_number: Option<u64>,
    lag_millis: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    backlog: Option<Backlog>,
}

pub(crate) async fn run(args: ConsumerArgs) -> anyhow::Result<()> {
    let client = &args.connection.open().await?;
    match args.command {
        Command::Ls { stream, listing } => list(client, &stream, listing).await,
        Command::Describe { group, kcl, listing } => {
            let described = match describe(client, &group.stream, group.name(), kcl, true).await {
                Err(error) if error.kind() == ErrorKind::NotFound && !kcl => {
                    let application = describe(client, &group.stream, group.name(), true, true).await;
                    // That kind means that a table has the name, but not KCL's layout.
                    application.map_err(|other| if other.kind() == ErrorKind::InvalidArgument { other } else { error })
                }
                described => described,
            };
            let described = described?;
            let summary = summary(client, &group.stream).await;
            let mut described = described.with_time_left(summary.as_ref());
            described.problem = summary.and_then(|summary| problem(&described, &summary));
            output::list(listing, &described, to_text)
        }
        Command::Reset { group, from, kcl } => {
            let now = times::now(client, &group.stream).await?;
            let from = from.at(now)?;
            // The right to reset does not include this call.
            let before = describe(client, &group.stream, group.name(), kcl, false).await.ok();
            if kcl {
                reset_kcl(client, &group, from).await?
            } else {
                reset(client, &group, from).await?
            }
            output::note(&positions(before.and_then(|group| group.lag_millis), from, now));
            Ok(())
        }
        Command::Skip { group, through, force } => {
            print(&skip::skip(client, (&group.stream, group.name()), through, force).await?)
        }
        Command::Delete(group) => {
            let request = DeleteConsumerGroupRequest { group: group_ref(&group.stream, group.name()) };
            client
                .call_once(request, |c, request| async move { c.groups().delete_consumer_group(request).await })
                .await?;
            print(&format!("deleted group {} of {}", group.name(), group.stream))
        }
    }
}

/// Describes a reset, with the time that would undo it.
fn positions(old_lag_millis: Option<u64>, new: Start, now: SystemTime) -> String {
    let old = match old_lag_millis {
        None => "its old position is unknown".to_owned(),
        Some(millis) => {
            let time = output::timestamp(now.checked_sub(Duration::from_millis(millis)).unwrap_or(now));
            format!("it had processed the records up to about {time}")
        }
    };
    match new {
        Start::Oldest => format!("{old}; it continues at the oldest record"),
        Start::Latest => format!("{old}; it continues with the next new record"),
        Start::At(time) => format!("{old}; it continues at {}", output::timestamp(time)),
    }
}

/// Never falls back to a KCL application. One that is being migrated to a group has the same name.
async fn reset(client: &Client, group: &GroupName, from: Start) -> anyhow::Result<()> {
    let name = group.name();
    let request = ResetConsumerGroupRequest { group: group_ref(&group.stream, name), start: Some(from.into()) };
    let reset = client.call_once(request, |c, request| async move { c.groups().reset_consumer_group(request).await });
    match reset.await {
        Ok(_) => print(&format!("reset group {name} of {}", group.stream)),
        Err(error)
            if error.kind() == ErrorKind::NotFound
                && describe(client, &group.stream, name, true, false).await.is_ok() =>
        {
            bail!("{error} To reset the KCL application {name}, add --kcl")
        }
        Err(error) => Err(error.into()),
    }
}

async fn reset_kcl(client: &Client, group: &GroupName, from: Start) -> anyhow::Result<()> {
    let name = group.name();
    client.reset_kcl_application(&group.stream, name, from).await?;
    print(&format!("reset KCL application {name} of {}", group.stream))
}

async fn list(client: &Client, stream: &str, listing: Listing) -> anyhow::Result<()> {
    let request = ListConsumerGroupsRequest { stream: stream_ref(stream) };
    let listed =
        client.call(request, |c, request| async move { c.groups().list_consumer_groups(request).await }).await?;
    let mut groups =
        join_all(listed.groups.iter().map(|group| describe(client, stream, &group.name, false, false))).await;
    // A group can be deleted after the listing.
    groups.retain(|group| !matches!(group, Err(error) if error.kind() == ErrorKind::NotFound));
    let groups: Vec<Group> = groups.into_iter().collect::<Result<_, _>>()?;
    let summary = summary(client, stream).await;
    let groups = groups.into_iter().map(|group| group.with_time_left(summary.as_ref())).collect();
    output::list(listing, &Groups { groups }, |Groups { groups }| {
        let row = |group: &Group| [group.name.clone(), group.workers.len().to_string(), lag(group.lag_millis)];
        table(["GROUP", "WORKERS", "LAG"], groups.iter().map(row))
    })
}

/// The right to describe a group does not include this call, so its failure is no error.
async fn summary(client: &Client, stream: &str) -> Option<DescribeStreamSummaryResponse> {
    client.describe_stream(stream).await.ok()
}

/// Only a lease table can outlive its stream.
fn problem(group: &Group, stream: &DescribeStreamSummaryResponse) -> Option<String> {
    let created_s = u64::try_from(stream.created?.seconds).ok()?;
    let mut checkpoints =
        group.shards.iter().filter_map(|shard| SequenceNumber::parse(shard.sequence_number.as_ref()?).ok());
    checkpoints.any(|checkpoint| checkpoint.epoch.created_s < created_s).then(|| {
        format!(
            "its checkpoints belong to an earlier stream, so it cannot read {}. If that stream was created again, \
             stop the workers, delete the table {}, and start them at TRIM_HORIZON",
            stream.name, group.name
        )
    })
}

/// Describes a group or, with `kcl`, a KCL application.
pub(crate) async fn progress(
    client: &Client,
    stream: &str,
    name: &str,
    kcl: bool,
    backlog: bool,
) -> Result<proto::DescribeConsumerGroupResponse, Error> {
    let group = group_ref(stream, name);
    let request = proto::DescribeConsumerGroupRequest { group, kcl, backlog };
    client.call(request, |c, it| async move { c.groups().describe_consumer_group(it).await }).await
}

/// Only a description `in_full` has the gaps and the backlog.
async fn describe(client: &Client, stream: &str, name: &str, kcl: bool, in_full: bool) -> Result<Group, Error> {
    let group = progress(client, stream, name, kcl, in_full).await?;
    let time = |time: Option<_>| SystemTime::try_from(time?).ok().map(output::timestamp);
    let gaps = group.gaps.into_iter();
    let gaps =
        gaps.filter_map(|gap| Some(Gap { shard_id: gap.shard_id, start: time(gap.start)?, end: time(gap.end)? }));
    let shards = group.shards.into_iter().map(|shard| GroupShard {
        shard_id: shard.shard_id,
        owner: shard.owner,
        sub_sequence_number: shard.checkpoint.as_ref().and_then(|at| at.sub_sequence_number),
        sequence_number: shard.checkpoint.map(|at| at.sequence_number),
        lag_millis: shard.lag.and_then(|lag| Duration::try_from(lag).ok()).map(|lag| lag.as_millis() as u64),
        backlog: shard.backlog.map(|it| Backlog { records: it.records, bytes: it.bytes, is_estimate: it.is_estimate }),
    });
    let shards: Vec<_> = shards.collect();
    let lag_millis = shards.iter().try_fold(0, |largest: u64, shard| Some(largest.max(shard.lag_millis?)));
    let nothing = Backlog { records: Some(0), bytes: 0, is_estimate: false };
    let backlog = shards.iter().try_fold(nothing, |sum, shard| Some(sum.plus(shard.backlog?)));
    // Without leases, an application's position in the stream is unknown.
    let has_position = !(kcl && shards.is_empty());
    Ok(Group {
        name: name.to_owned(),
        kind: if kcl { "kcl" } else { "native" },
        generation: (!kcl).then_some(group.generation),
        workers: group.workers,
        lag_millis: lag_millis.filter(|_| has_position),
        retention_millis: None,
        time_left_millis: None,
        time_left_millis_max: None,
        delayed_time_left: group.delayed_time_left.and_then(|left| left.try_into().ok()),
        backlog: backlog.filter(|_| in_full && has_position),
        shards,
        gaps: in_full.then(|| gaps.collect()),
        problem: None,
    })
}

fn to_text(group: &Group) -> String {
    let kind =
        group.generation.map_or("KCL application".to_owned(), |number| format!("consumer group, generation {number}"));
    let workers = cell((!group.workers.is_empty()).then(|| escape(group.workers.join(", ").as_bytes())));
    let row = |shard: &GroupShard| {
        let part = shard.sub_sequence_number.map(|part| format!("/{part}")).unwrap_or_default();
        let checkpoint = shard.sequence_number.as_ref().map(|number| format!("{number}{part}"));
        let records = cell(shard.backlog.and_then(|backlog| Some(backlog.marked(backlog.records?))));
        let bytes = cell(shard.backlog.map(|backlog| backlog.marked(size(backlog.bytes))));
        [shard.shard_id.clone(), cell(shard.owner.as_ref()), lag(shard.lag_millis), cell(checkpoint), records, bytes]
    };
    let shards = table(["SHARD", "OWNER", "LAG", "CHECKPOINT", "RECORDS", "BYTES"], group.shards.iter().map(row));
    let backlog = cell(group.backlog.map(Backlog::to_text));
    let name = &group.name;
    let expiry = expiry(group);
    let head = format!("name     {name}\nkind     {kind}\nworkers  {workers}\nbacklog  {backlog}\nexpiry   {expiry}");
    let head = if let Some(problem) = &group.problem { format!("{head}\nproblem  {problem}") } else { head };
    let gaps = group.gaps.as_deref().unwrap_or_default();
    if gaps.is_empty() {
        return format!("{head}\n\n{shards}");
    }

    let row = |gap: &Gap| [gap.shard_id.clone(), gap.start.clone(), gap.end.clone()];
    let gaps = table(["SHARD", "GAP FROM", "UNTIL"], gaps.iter().map(row));
    let note = "it may have lost records: if any arrived in these periods, they have expired";
    format!("{head}\ngaps     {note}\n\n{gaps}\n\n{shards}")
}

/// A shard whose lag is unknown may lose records sooner.
fn expiry(group: &Group) -> String {
    let Some(left) = group.time_left_millis_max else { return "-".to_owned() };
    let bound = if group.lag_millis.is_none() { "at most " } else { "" };
    match left / MINUTE_MILLIS {
        0 => "it loses records now".to_owned(),
        minutes => format!("without progress, it loses records in {bound}{}", lag(Some(minutes * MINUTE_MILLIS))),
    }
}
