//! `anabranch bench`: loads a temporary stream, and checks what arrives (docs/reference/bench.md).
//!
//! `load` decides when each record is due, `apis` sends and reads it, and `ledger` accounts for it.

mod apis;
mod ledger;
mod load;
mod records;
mod report;

use crate::Interrupted;
use crate::args::{Connection, Listing, connect};
use crate::output::{self, counted, note};
use anabranch_client::proto::{DeleteStreamRequest, LimitsMode, StreamLimits, UpdateStreamLimitsRequest};
use anabranch_client::{Client, ClientConfig, ErrorKind, stream_ref};
use anabranch_runtime::{OsRandom, Random};
use anyhow::{Context, bail};
use clap::{Args, ValueEnum};
use load::Load;
use report::Report;
use serde::Serialize;
use std::num::NonZeroU32;
use std::rc::Rc;
use std::time::Duration;
use tokio::task::{JoinSet, LocalSet};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// How long a signal lets the records in flight arrive.
const INTERRUPTED_WAIT: Duration = Duration::from_secs(3);
/// The silence after which missing records are searched for in the stream.
const SEARCH_AFTER: Duration = Duration::from_secs(5);
/// The longest pause that the guarantee of progress allows.
const SILENCE_MAX: Duration = Duration::from_secs(30);
const DURATION_MAX: Duration = Duration::from_hours(365 * 24);

#[derive(Debug, Args)]
pub struct BenchArgs {
    #[command(flatten)]
    plan: Plan,
    /// Lift the shard limits of the temporary stream. This needs an operator's key.
    #[arg(long)]
    no_limits: bool,
    #[command(flatten)]
    listing: Listing,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Clone, Copy, Args)]
struct Plan {
    /// Records per second, or `max` for the highest rate at which the reader keeps up.
    #[arg(long, value_name = "N", default_value = "200", value_parser = parse_rate)]
    rate: Rate,
    /// Size of a record's data, from 32 bytes to 1000KiB.
    #[arg(long, value_name = "SIZE", default_value = "1000", value_parser = parse_size)]
    size: usize,
    /// Shards of the temporary stream.
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    shards: u32,
    /// How long to write, such as 30s or 10m.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = parse_duration)]
    duration: Duration,
    /// API that carries the records. The stream is always created and deleted over gRPC.
    #[arg(long, value_enum, ignore_case = true, default_value_t = Api::Grpc)]
    api: Api,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Rate {
    PerSecond(NonZeroU32),
    Max,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
enum Api {
    /// Produce and Follow, through the Rust client.
    Grpc,
    /// PutRecords and SubscribeToShard, which cost about twice the CPU time.
    Aws,
}

fn parse_rate(text: &str) -> Result<Rate, &'static str> {
    if text.trim().eq_ignore_ascii_case("max") {
        return Ok(Rate::Max);
    }
    text.trim().parse().map(Rate::PerSecond).map_err(|_| "use a whole number of records per second, or max")
}

fn parse_size(text: &str) -> Result<usize, &'static str> {
    let bytes = crate::values::size(text).and_then(|bytes| usize::try_from(bytes).ok());
    bytes.filter(|bytes| records::SIZES.contains(bytes)).ok_or("use a size from 32 to 1000KiB, such as 200 or 10kB")
}

fn parse_duration(text: &str) -> Result<Duration, &'static str> {
    let duration = Duration::from_secs(crate::values::any_seconds(text)?);
    Some(duration).filter(|it| !it.is_zero() && *it <= DURATION_MAX).ok_or("use a duration from 1s to 365d")
}

pub(crate) async fn run(args: BenchArgs) -> anyhow::Result<()> {
    let config = args.connection.clone().config()?;
    let client = connect(config.clone()).await?;
    crate::raise_open_file_limit();
    let stop = crate::stop_on_signal()?;

    // The name is random, so a stream that has it is ours even if the response to its creation was lost.
    let stream = format!("bench-{:016x}", OsRandom.u64());
    let measured = match client.create_stream(&stream, args.plan.shards).await {
        Ok(()) => LocalSet::new().run_until(measure(&args, &config, &client, &stream, &stop)).await,
        Err(error) if error.kind() == ErrorKind::UnknownOutcome => Err(error.into()),
        Err(error) => return Err(error).context("cannot create a temporary stream"),
    };

    let deleted = delete(&client, &stream).await;
    if let (Err(_), Err(error)) = (&measured, &deleted) {
        note(&format!("{error:#}"));
    }
    measured.and(deleted)
}

async fn delete(client: &Client, stream: &str) -> anyhow::Result<()> {
    let request = DeleteStreamRequest { stream: stream_ref(stream), enforce_consumer_deletion: true };
    match client.call(request, |c, request| async move { c.streams().delete_stream(request).await }).await {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            bail!("cannot delete the temporary stream: {error}. Run `anabranch stream delete {stream}` later")
        }
        _ => Ok(()),
    }
}

async fn lift_limits(client: &Client, stream: &str) -> anyhow::Result<()> {
    let limits = Some(StreamLimits { mode: LimitsMode::Off.into(), ..Default::default() });
    let request = UpdateStreamLimitsRequest { stream: stream_ref(stream), limits };
    let lifted = client.call(request, |c, request| async move { c.streams().update_stream_limits(request).await });
    lifted.await.map(drop).context("cannot lift the limits of the temporary stream")
}

/// Runs the load and prints the report. A violation is an error.
async fn measure(
    args: &BenchArgs,
    config: &ClientConfig,
    client: &Client,
    stream: &str,
    stop: &CancellationToken,
) -> anyhow::Result<()> {
    let plan = args.plan;
    let rate = match plan.rate {
        Rate::PerSecond(rate) => format!("{} a second", counted(rate.get().into(), "record")),
        Rate::Max => "the highest rate".to_owned(),
    };
    let shards = counted(plan.shards.into(), "shard");
    let duration = humantime::format_duration(plan.duration);
    note(&format!("{stream}: {rate}, {} bytes each, on {shards} for {duration}", plan.size));
    if args.no_limits {
        lift_limits(client, stream).await?;
    }

    let load = Rc::new(Load::new(plan, stop.clone()));
    let (write, read) = apis::open(&load, config, stream)?;
    // Separate tasks take turns, so a busy writer does not delay the reader. They end with their sets.
    let mut reading = JoinSet::new();
    reading.spawn_local(read);
    let mut writing = JoinSet::new();
    writing.spawn_local(write);

    let interrupted = async {
        stop.cancelled().await;
        sleep(INTERRUPTED_WAIT).await;
    };
    let read_error = tokio::select! {
        () = finish(&load, client, stream, writing) => None,
        () = interrupted => None,
        error = reading.join_next() => error.transpose()?,
        never = report::print_each_second(&load, args.listing) => match never? {},
        never = load.watch_throttling(client, stream) => match never {},
    };

    let report = Report::new(&load, stream);
    output::list(args.listing, &report, Report::to_text)?;
    if let Some(error) = read_error {
        return Err(error.context("cannot read the temporary stream"));
    }
    report.check_violations()?;
    if stop.is_cancelled() {
        return Err(Interrupted.into());
    }
    report.check_completeness()
}

/// Waits until each acknowledged record has arrived, is known to be lost, or is no longer expected.
async fn finish(load: &Load, client: &Client, stream: &str, writing: JoinSet<()>) {
    writing.join_all().await;
    if load.drain(SEARCH_AFTER).await {
        return;
    }

    // A reader that is stuck proves no loss. Only a complete second read does.
    let mut missing = load.ledger.borrow().undelivered();
    note(&format!("searching the stream for {} that did not arrive", counted(missing.len() as u64, "record")));
    let search = apis::search(client, stream, |data| {
        if let Some(stamp) = load.records.parse(data) {
            missing.remove(&stamp.number);
        }
    });
    match search.await {
        Ok(()) => load.ledger.borrow_mut().note_absent(&missing),
        Err(error) => note(&format!("the search failed: {error:#}")),
    }
    load.drain(SILENCE_MAX).await;
}
