//! `anabranch stream`: creates, reshards and deletes streams.

mod describe;
mod distribution;
mod limits;
mod rebalance;
pub(crate) mod setting;
mod settings;
mod storage;
mod trim;

pub(crate) use distribution::Strategy;
pub(crate) use limits::{parse_cap, parse_size, rates_of};
pub(crate) use storage::LocalRetention;

use crate::Connection;
use crate::args::{self, Listing};
use crate::output::{confirm_deletion, counted, print, progress};
use crate::rights::if_allowed;
use anabranch_client::proto;
use anabranch_client::proto::*;
use anabranch_client::{Client, Error, ErrorKind, stream_ref};
use anabranch_types::limits::RETENTION_DEFAULT;
use anyhow::Context;
use clap::{Args, Subcommand, value_parser};
use std::io::{IsTerminal, stdin};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const HOUR_SECONDS: u64 = 3_600;
/// How many streams a command describes at the same time.
pub(crate) const CONCURRENT_STREAMS: usize = 8;

#[derive(Debug, Args)]
pub struct StreamArgs {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Create a stream.
    Create {
        /// Name of the stream.
        name: String,
        /// Number of shards.
        #[arg(long, alias = "shard-count", value_name = "N", default_value_t = 1)]
        #[arg(value_parser = value_parser!(u32).range(1..))]
        shards: u32,
        /// Let the number of shards follow the traffic.
        #[arg(long, conflicts_with = "shards")]
        on_demand: bool,
        /// How an on-demand stream chooses the shard of a record [default: user-partition-key].
        #[arg(long, value_name = "STRATEGY", ignore_case = true, requires = "on_demand")]
        distribution: Option<distribution::Strategy>,
        /// Succeed without a change if the stream exists, even with other settings.
        #[arg(long)]
        if_not_exists: bool,
    },
    /// List the streams.
    #[command(alias = "list")]
    Ls {
        /// Also show each stream's shards, retention, size, encryption and protection.
        #[arg(short, long)]
        long: bool,
        #[command(flatten)]
        listing: Listing,
    },
    /// Print the settings of streams as a file for `anabranch apply`.
    Settings {
        /// Names or ARNs of the streams [default: all].
        #[arg(value_name = "STREAM")]
        streams: Vec<String>,
    },
    /// Show a stream's settings, and its shards with their parents, hash keys and write load.
    #[command(alias = "info")]
    Describe {
        /// Name or ARN of the stream.
        stream: String,
        #[command(flatten)]
        listing: Listing,
    },
    /// Change the number of shards, and wait until that is done.
    Scale {
        /// Name or ARN of the stream.
        stream: String,
        /// New number of open shards. By default, the server allows half to twice the current number.
        #[arg(long, alias = "shard-count", value_name = "N", value_parser = value_parser!(u32).range(1..))]
        shards: u32,
    },
    /// Show or change whether a stream is provisioned or on-demand. An on-demand stream grows to at least four shards.
    Mode {
        /// Name or ARN of the stream.
        stream: String,
        /// New mode.
        #[arg(ignore_case = true)]
        mode: Option<setting::Mode>,
    },
    /// Encrypt a stream's new records, and wait until every node does so.
    Encrypt {
        /// Name or ARN of the stream.
        stream: String,
        /// ID or alias of the master key [default: the stream's own, or else alias/aws/kinesis].
        #[arg(long, alias = "key-id", value_name = "KEY")]
        key: Option<String>,
        /// Stop encrypting new records.
        #[arg(long, conflicts_with = "key")]
        off: bool,
    },
    /// Split a shard in two, and wait until that is done.
    Split {
        /// Name or ARN of the stream.
        stream: String,
        /// ID or number of the shard.
        #[arg(value_parser = args::shard)]
        shard: String,
        /// First hash key of the upper child, in decimal [default: the middle of the shard].
        #[arg(long, value_name = "HASH_KEY")]
        at: Option<u128>,
    },
    /// Merge two adjacent shards, and wait until that is done.
    Merge {
        /// Name or ARN of the stream.
        stream: String,
        /// ID or number of a shard.
        #[arg(value_parser = args::shard)]
        shard: String,
        /// ID or number of its neighbour.
        #[arg(value_parser = args::shard)]
        adjacent_shard: String,
    },
    /// Spread a stream's shards over all nodes, such as new ones, and wait until that is done.
    Rebalance {
        /// Name or ARN of the stream.
        stream: String,
        #[command(flatten)]
        listing: Listing,
    },
    /// Show or change how long a stream keeps its records.
    Retention {
        /// Name or ARN of the stream.
        stream: String,
        /// New retention period in whole hours, from 1h to 365d. A shorter period deletes older records at once.
        #[arg(value_name = "DURATION", value_parser = retention_hours)]
        hours: Option<u64>,
        /// Move records to the tier, and keep them on disk for this long. `off` stops that. Only an operator may do this.
        #[arg(long, value_name = "DURATION", value_parser = storage::LocalRetention::parse)]
        local: Option<storage::LocalRetention>,
        /// Do not ask for confirmation of a shorter period on a terminal.
        #[arg(long)]
        yes: bool,
    },
    /// Show or change how an on-demand stream chooses the shard of a record.
    Distribution {
        /// Name or ARN of the stream.
        stream: String,
        /// New strategy. Existing records do not move.
        #[arg(ignore_case = true)]
        strategy: Option<distribution::Strategy>,
    },
    /// Show, set or lift a stream's shard limits and its cap on stored bytes. A limit that you omit keeps its value.
    Limits(limits::LimitsArgs),
    /// Reject deletion, trimming and a shorter retention of a stream, also for operators.
    Protect {
        /// Name or ARN of the stream.
        stream: String,
        /// Remove the protection. Only an operator may do this.
        #[arg(long)]
        off: bool,
    },
    /// Permanently remove a stream's oldest records, and wait until the nodes have erased them.
    Trim(trim::TrimArgs),
    /// Delete a stream with its records and consumer groups.
    Delete {
        /// Name or ARN of the stream.
        stream: String,
        /// Also deregister its enhanced fan-out consumers.
        #[arg(long)]
        force: bool,
        /// Do not ask for confirmation on a terminal.
        #[arg(long)]
        yes: bool,
    },
}

pub(crate) fn retention_hours(text: &str) -> Result<u64, &'static str> {
    let period = crate::values::retention(text)?;
    let hours = period.as_secs() / HOUR_SECONDS;
    let is_valid = period == Duration::from_secs(hours * HOUR_SECONDS) && (1..=8_760).contains(&hours);
    if is_valid { Ok(hours) } else { Err("the retention period must be whole hours, from 1h to 365d") }
}

pub(crate) async fn run(args: StreamArgs) -> anyhow::Result<()> {
    let client = &args.connection.open().await?;
    let asks = |yes: bool| !yes && stdin().is_terminal();
    match args.command {
        Command::Create { name, shards: shard_count, on_demand, distribution, if_not_exists } => {
            let mode = if on_demand { StreamMode::OnDemand } else { StreamMode::Provisioned }.into();
            let record_distribution_strategy = distribution.map(i32::from).unwrap_or_default();
            let request =
                CreateStreamRequest { name, shard_count, mode, record_distribution_strategy, ..Default::default() };
            if if_not_exists { create_if_missing(client, &request).await } else { create(client, &request).await }
        }
        Command::Ls { long: false, listing } => describe::list(client, listing).await,
        Command::Ls { long: true, listing } => describe::list_long(client, listing).await,
        Command::Settings { streams } => settings::print_file(client, streams).await,
        Command::Mode { stream, mode } => settings::mode(client, &stream, mode).await,
        Command::Encrypt { stream, key, off } => settings::encrypt(client, &stream, key, off).await,
        Command::Describe { stream, listing } => describe::describe(client, &stream, listing).await,
        Command::Scale { stream, shards } => scale(client, &stream, shards).await,
        Command::Split { stream, shard, at } => split(client, &stream, shard, at).await,
        Command::Merge { stream, shard, adjacent_shard } => {
            let request =
                MergeShardsRequest { stream: stream_ref(&stream), shard_id: shard, adjacent_shard_id: adjacent_shard };
            client.call_once(request, |c, request| async move { c.streams().merge_shards(request).await }).await?;
            finish_reshard(client, &stream).await
        }
        Command::Rebalance { stream, listing } => rebalance::rebalance(client, &stream, listing).await,
        Command::Retention { stream, hours, local, yes } => retention(client, &stream, hours, local, asks(yes)).await,
        Command::Distribution { stream, strategy } => distribution::run(client, &stream, strategy).await,
        Command::Limits(args) => limits::run(client, args).await,
        Command::Protect { stream, off } => storage::protect(client, &stream, !off).await,
        Command::Trim(args) => trim::run(client, args).await,
        Command::Delete { stream, force, yes } => delete(client, &stream, force, asks(yes)).await,
    }
}

async fn create(client: &Client, request: &CreateStreamRequest) -> anyhow::Result<()> {
    let name = &request.name;
    let shard_count = request.shard_count;
    let on_demand = request.mode() == StreamMode::OnDemand;
    let spinner = progress("{spinner} creating the shards, {elapsed}", None);
    client.call_once(request.clone(), |c, request| async move { c.streams().create_stream(request).await }).await?;
    spinner.finish_and_clear();
    let shards = if on_demand { "on-demand capacity".to_owned() } else { counted(shard_count.into(), "shard") };
    print(&format!("created {name} with {shards}"))
}

async fn create_if_missing(client: &Client, request: &CreateStreamRequest) -> anyhow::Result<()> {
    let name = &request.name;
    let kind = |error: &anyhow::Error| error.downcast_ref().map(anabranch_client::Error::kind);
    // Look first, because creating can fail on a quota although the stream exists.
    let existing = match wait_until_active(client, name).await {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            match create(client, request).await {
                // Another client was faster.
                Err(error) if kind(&error) == Some(ErrorKind::InUse) => wait_until_active(client, name).await?,
                created => return created,
            }
        }
        existing => existing?,
    };
    print(&format!(
        "{} exists already, with {}",
        existing.name,
        counted(existing.open_shard_count.into(), "open shard")
    ))
}

async fn scale(client: &Client, stream: &str, target: u32) -> anyhow::Result<()> {
    let current = client.describe_stream(stream).await?.open_shard_count;
    if current != target {
        let request = UpdateShardCountRequest { stream: stream_ref(stream), target_shard_count: target };
        let result =
            client.call_once(request, |c, request| async move { c.streams().update_shard_count(request).await });
        let step = target.clamp(current.div_ceil(2), current.saturating_mul(2));
        match result.await {
            Err(error) if step != target && matches!(error.kind(), ErrorKind::InvalidArgument | ErrorKind::Other) => {
                Err(error)
                    .context(format!("cannot scale from {current} to {target} shards; try `--shards {step}` first"))?
            }
            result => result?,
        };
    }
    let summary = wait_until_active(client, stream).await?;
    let outcome = open_shards(&summary);
    anyhow::ensure!(
        summary.open_shard_count == target,
        "{outcome}, not {target}: the scaling was cancelled, or another reshard followed; run the command again"
    );
    print(&outcome)
}

/// Describes a stream with every acknowledged change, once it is active. A node that is cut off would respond with what
/// it last knew, and a command would then skip a change that is needed.
pub(crate) async fn describe_latest(client: &Client, stream: &str) -> Result<DescribeStreamSummaryResponse, Error> {
    let request = proto::DescribeStreamStorageRequest { stream: stream_ref(stream), consistent: true };
    let send = |c: anabranch_client::Connection, it| async move { c.streams().describe_stream_storage(it).await };
    // The client stays with the node that has responded.
    client.call(request, send).await?;
    wait_until_active(client, stream).await
}

fn is_missing(error: &anyhow::Error) -> bool {
    error.downcast_ref().map(Error::kind) == Some(ErrorKind::NotFound)
}

/// The first and the last hash key of a shard.
pub(crate) fn range(shard: &Shard) -> anyhow::Result<(u128, u128)> {
    let range = shard.hash_key_range.as_ref().and_then(|range| range.start.parse().ok().zip(range.end.parse().ok()));
    range.filter(|(start, end)| start <= end).with_context(|| format!("{} has no valid hash key range", shard.shard_id))
}

/// The first hash key of a shard's upper half.
fn middle(shard: &Shard) -> anyhow::Result<u128> {
    range(shard).map(|(start, end)| start + (end - start).div_ceil(2))
}

async fn split(client: &Client, stream: &str, shard_id: String, at: Option<u128>) -> anyhow::Result<()> {
    let shards = client.list_shards(stream).await?;
    let missing = || format!("{stream} has no {shard_id}; `anabranch stream describe {stream}` lists its shards");
    let shard = shards.iter().find(|shard| shard.shard_id == shard_id).with_context(missing)?;
    let new_starting_hash_key = at.unwrap_or(middle(shard)?).to_string();
    let request = SplitShardRequest { stream: stream_ref(stream), shard_id, new_starting_hash_key };
    client.call_once(request, |c, request| async move { c.streams().split_shard(request).await }).await?;
    finish_reshard(client, stream).await
}

async fn finish_reshard(client: &Client, stream: &str) -> anyhow::Result<()> {
    print(&open_shards(&wait_until_active(client, stream).await?))
}

fn open_shards(summary: &DescribeStreamSummaryResponse) -> String {
    format!("{} has {}", summary.name, counted(summary.open_shard_count.into(), "open shard"))
}

/// The change continues on the server if this is interrupted.
async fn wait_until_active(client: &Client, stream: &str) -> Result<DescribeStreamSummaryResponse, Error> {
    let spinner = progress("{spinner} updating, {msg}, {elapsed}", None);
    loop {
        let summary = client.describe_stream(stream).await?;
        if summary.status() == StreamStatus::Active {
            return Ok(summary);
        }
        spinner.set_message(counted(summary.open_shard_count.into(), "open shard"));
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn retention_of(summary: &DescribeStreamSummaryResponse) -> u64 {
    summary.retention.map_or(0, |period| period.seconds.unsigned_abs() / HOUR_SECONDS)
}

fn hours_text(hours: u64) -> String {
    if hours == 1 { "1 hour".to_owned() } else { format!("{hours} hours") }
}

async fn retention(
    client: &Client,
    name: &str,
    hours: Option<u64>,
    local: Option<storage::LocalRetention>,
    asks: bool,
) -> anyhow::Result<()> {
    if let Some(hours) = hours.filter(|_| asks) {
        let current = retention_of(&client.describe_stream(name).await?);
        if hours < current && !storage::Storage::of(client, name).await.is_some_and(|storage| storage.protected) {
            let [from, to] = [hours, current].map(hours_text);
            confirm_deletion(&format!("the records of {name} that are older than {from}; it now keeps {to}")).await?;
        }
    }

    // First, so that a rejection leaves no longer period that the disks cannot hold.
    if let Some(storage::LocalRetention(local)) = local {
        client.update_local_retention(name, local).await?;
    }
    let mut summary = client.describe_stream(name).await?;
    if let Some(hours) = hours.filter(|hours| *hours != retention_of(&summary)) {
        set_retention(client, name, retention_of(&summary), hours).await?;
        summary = wait_until_active(client, name).await?;
    }
    let hours = retention_of(&summary);
    let storage = storage::Storage::of(client, name).await;
    let tiering = storage.and_then(|storage| storage.tier).map(|tier| format!(", {}", tier.setting(hours)));
    print(&format!("{} keeps records for {}{}", summary.name, hours_text(hours), tiering.unwrap_or_default()))
}

async fn set_retention(client: &Client, name: &str, current_hours: u64, hours: u64) -> Result<(), Error> {
    let period = Duration::from_secs(hours * HOUR_SECONDS);
    let stream = stream_ref(name);
    let retention = period.try_into().ok();
    if period < RETENTION_DEFAULT {
        client.set_short_retention(name, period).await
    } else if hours > current_hours {
        let request = IncreaseStreamRetentionPeriodRequest { stream, retention };
        let send =
            |c: anabranch_client::Connection, it| async move { c.streams().increase_stream_retention_period(it).await };
        client.call(request, send).await.map(drop)
    } else {
        let request = DecreaseStreamRetentionPeriodRequest { stream, retention };
        let send =
            |c: anabranch_client::Connection, it| async move { c.streams().decrease_stream_retention_period(it).await };
        client.call(request, send).await.map(drop)
    }
}

async fn delete(client: &Client, stream: &str, force: bool, asks: bool) -> anyhow::Result<()> {
    if asks {
        // A missing or protected stream fails without a question.
        if_allowed(client.describe_stream(stream).await)?;
        let storage = storage::Storage::of(client, stream).await;
        if !storage.as_ref().is_some_and(|storage| storage.protected) {
            let size = storage.and_then(|storage| storage.total_size()).map(|size| format!(" ({size})"));
            let size = size.unwrap_or_default();
            confirm_deletion(&format!("the stream {stream} with all its records{size} and consumer groups")).await?;
        }
    }

    let request = DeleteStreamRequest { stream: stream_ref(stream), enforce_consumer_deletion: force };
    match client.call_once(request, |c, request| async move { c.streams().delete_stream(request).await }).await {
        Err(error)
            if !force
                && error.kind() == ErrorKind::InUse
                && !storage::Storage::of(client, stream).await.is_some_and(|storage| storage.protected)
                && client.describe_stream(stream).await?.consumer_count > 0 =>
        {
            anyhow::bail!("{stream} has enhanced fan-out consumers; `--force` deregisters them")
        }
        result => result?,
    };
    print(&format!("deleted {stream}"))
}
