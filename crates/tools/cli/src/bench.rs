//! `anabranch bench`: loads a temporary stream, and checks what arrives (docs/reference/cli.md).
//!
//! `load` decides when each record is due, `apis` sends and reads it, and `ledger` accounts for it.

mod apis;
mod ledger;
mod load;
mod probe;
mod records;
mod report;

pub(crate) use report::Violations;

use crate::args::{Connection, Listing, connect};
use crate::output::{self, counted, note};
use crate::{Interrupted, Signals};
use anabranch_client::proto::{
    CreateStreamRequest, DeleteStreamRequest, LimitsMode, StreamLimits, UpdateStreamLimitsRequest,
};
use anabranch_client::{Client, ClientConfig, Error, ErrorKind, Reader, ReaderConfig, Start, stream_ref};
use anabranch_runtime::{OsRandom, Random};
use anyhow::{Context, bail};
use clap::{Args, ValueEnum};
use load::Load;
use report::Report;
use serde::Serialize;
use std::fmt;
use std::num::NonZeroU32;
use std::rc::Rc;
use std::time::Duration;
use tokio::task::{JoinSet, LocalSet};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

/// How long a signal lets the records in flight arrive.
const INTERRUPTED_WAIT: Duration = Duration::from_secs(3);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(3);
/// The longest pause that the guarantee of progress allows.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// With the second read, this stays within the default retention of a day.
const DURATION_MAX: Duration = Duration::from_hours(12);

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
    /// How long to write, such as 30s or 10m, and at most 12h.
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

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rate = match self.rate {
            Rate::PerSecond(rate) => format!("{} a second", counted(rate.get().into(), "record")),
            Rate::Max => "the highest rate".to_owned(),
        };
        let shards = counted(self.shards.into(), "shard");
        write!(f, "{rate}, {} bytes each, on {shards} for {}", self.size, humantime::format_duration(self.duration))
    }
}

fn parse_rate(text: &str) -> Result<Rate, &'static str> {
    if text.trim().eq_ignore_ascii_case("max") {
        return Ok(Rate::Max);
    }
    text.trim().parse().map(Rate::PerSecond).map_err(|_| "use records per second from 1 to 4294967295, or max")
}

fn parse_size(text: &str) -> Result<usize, &'static str> {
    let bytes = crate::values::size(text).and_then(|bytes| usize::try_from(bytes).ok());
    bytes.filter(|bytes| records::SIZES.contains(bytes)).ok_or("use a size from 32 to 1000KiB, such as 200 or 10kB")
}

fn parse_duration(text: &str) -> Result<Duration, &'static str> {
    let duration = Duration::from_secs(crate::values::any_seconds(text)?);
    Some(duration).filter(|it| !it.is_zero() && *it <= DURATION_MAX).ok_or("use a duration from 1s to 12h")
}

pub(crate) async fn run(args: BenchArgs) -> anyhow::Result<()> {
    let mut config = args.connection.clone().config()?;
    let client = connect(config.clone()).await?;
    // The writer and the reader also start at the endpoint that has responded.
    let connection = client.connect().await?;
    let responding = config.endpoints.iter().position(|endpoint| endpoint == connection.endpoint());
    config.endpoints.rotate_left(responding.unwrap_or(0));
    crate::raise_open_file_limit();
    let stop = crate::stop_on(Signals::install_with_hangup()?);

    let stream = format!("bench-{:016x}", OsRandom.u64());
    note(&format!("{stream}: {}", args.plan));
    let measured = match create(&client, &stream, args.plan.shards).await {
        Ok(()) => LocalSet::new().run_until(measure(&args, &config, &client, &stream, &stop)).await,
        Err(_) if stop.is_cancelled() => Err(Interrupted.into()),
        // An attempt may have created it.
        Err(error) if error.is_retryable() => Err(error).context("cannot create a temporary stream"),
        Err(error) => return Err(error).context("cannot create a temporary stream"),
    };

    let deleted = delete(&client, &stream).await;
    if let (Err(_), Err(error)) = (&measured, &deleted) {
        note(&format!("{error:#}"));
    }
    measured.and(deleted)
}

/// The name is random, so a stream that has it already is from an attempt whose response was lost.
async fn create(client: &Client, stream: &str, shard_count: u32) -> Result<(), Error> {
    let request = CreateStreamRequest { name: stream.to_owned(), shard_count, ..Default::default() };
    match client.call(request, |c, request| async move { c.streams().create_stream(request).await }).await {
        Err(error) if error.kind() != ErrorKind::InUse => Err(error),
        _ => Ok(()),
    }
}

async fn delete(client: &Client, stream: &str) -> anyhow::Result<()> {
    let request = DeleteStreamRequest { stream: stream_ref(stream), enforce_consumer_deletion: true };
    match client.call(request, |c, request| async move { c.streams().delete_stream(request).await }).await {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            bail!("the temporary stream is left, so run `anabranch stream delete {stream} --force` later: {error}")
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

/// Runs the load and prints the report. A violation is an error, and so is a put without an acknowledgement.
async fn measure(
    args: &BenchArgs,
    config: &ClientConfig,
    client: &Client,
    stream: &str,
    stop: &CancellationToken,
) -> anyhow::Result<()> {
    if args.no_limits {
        lift_limits(client, stream).await?;
    }

    let load = Rc::new(Load::new(args.plan, stop.clone()));
    let (write, read) = apis::open(&load, config, stream)?;
    // Separate tasks take turns, so a busy writer does not delay the reader. They end with their sets.
    let mut reading = JoinSet::new();
    reading.spawn_local(read);
    let mut writing = JoinSet::new();
    writing.spawn_local(write);

    let run = async {
        tokio::select! {
            () = load.finish(writing) => {}
            never = report::print_each_second(&load, args.listing) => match never {},
            never = load.watch_throttling(client, stream) => match never {},
            // The second read would delay the deletion of the stream, which frees the space.
            error = probe::until_disk_is_full(&load, client, stream) => bail!(
                "stopped early, because a full disk also rejects the puts of other streams: {error}. Free some space, \
                 or lower --rate or --duration"
            ),
        }
        if !stop.is_cancelled() {
            load.check_throttling(client, stream).await;
            audit(&load, client, stream).await.context("cannot read the stream again, so the check is incomplete")?;
            load.drain(SILENCE_MAX).await;
        }
        Ok(())
    };
    let interrupted = async {
        stop.cancelled().await;
        sleep(INTERRUPTED_WAIT).await;
    };
    let ended: anyhow::Result<()> = tokio::select! {
        result = run => result,
        () = interrupted => Ok(()),
        Some(error) = reading.join_next() => Err(error?.context("cannot read the temporary stream")),
    };

    let report = Report::new(&load, stream);
    let printed = output::list(args.listing, &report, Report::to_text);
    report.check_violations()?;
    if stop.is_cancelled() {
        return Err(Interrupted.into());
    }
    ended.and(printed).and(report.check_completeness())
}

/// Reads the whole stream again. A record can be lost after its delivery, and a reader that is stuck proves no loss.
async fn audit(load: &Load, client: &Client, stream: &str) -> anyhow::Result<()> {
    let mut audit = load.ledger.borrow().audit();
    let mut config = ReaderConfig::new(stream, Start::Oldest);
    config.stop_at_newest = true;
    let mut reader = Reader::with_config(client, config).await?;

    let mut count = 0;
    let mut reported = Instant::now();
    while let Some(batch) = timeout(SILENCE_MAX, reader.try_next()).await.context("a shard does not respond")?? {
        for stamp in batch.records.iter().filter_map(|record| load.records.parse(&record.data)) {
            audit.find(stamp.number);
            count += 1;
        }
        if reported.elapsed() >= PROGRESS_INTERVAL {
            reported = Instant::now();
            note(&format!("reading the stream again: {count} of {} records", load.ledger.borrow().counts.sent));
        }
    }
    load.ledger.borrow_mut().count_lost(&audit);
    Ok(())
}
