//! The whole job: writers send JSON events over TLS, while applications read the tip of every shard.
//!
//! Requests are built during the run, because each key holds the time at which its record was due. `KafkaLoad.java`
//! measures in the same way.

mod aws;
mod grpc;
mod progress;
pub mod turns;

pub use aws::Aws;
pub use grpc::Grpc;

use crate::args::Args;
use crate::cpu::CpuMeter;
use crate::pace::Pace;
use crate::report::{Counts, Report};
use crate::window::Window;
use crate::{events, link};
use anabranch_client::ClientConfig;
use anyhow::{Context, ensure};
use bytes::Bytes;
use futures::future::try_join_all;
use progress::Progress;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout_at};

/// The default of `--backlog`. Writers pause while the slowest application lacks that many records, so no rate counts
/// that readers cannot follow.
const BACKLOG_RECORDS_MAX: u64 = 100_000;
const BACKLOG_INTERVAL: Duration = Duration::from_millis(5);
/// How long the backlog may take to arrive after the end of the run.
const DRAIN: Duration = Duration::from_secs(120);
/// Below the server's limit of 256 calls on one connection.
const READERS_PER_CONNECTION: usize = 200;
/// The latency of a record that was rejected, or too late to be sent.
const FAILED_US: u64 = 30_000_000;

/// A connection to one node, through one API.
pub trait Api: Sized {
    type Writer: Writer;
    type Reader: Reader;

    async fn connect(args: &Args, address: SocketAddr) -> anyhow::Result<Self>;
    async fn writer(args: &Args, address: SocketAddr) -> anyhow::Result<Self::Writer>;
    /// Returns the `source` from which an application reads.
    async fn register(&self, stream: &str, application: usize) -> anyhow::Result<String>;
    /// Returns once the reader is at the tip.
    async fn reader(&self, source: &str, shard: &str) -> anyhow::Result<Self::Reader>;
}

pub trait Writer {
    /// Sends keys with their data, and waits for all results. Returns an error text for each rejected record.
    async fn put(&self, records: Vec<(String, Bytes)>) -> anyhow::Result<Vec<String>>;
}

pub trait Reader: Send + 'static {
    /// Decodes the next message, and returns the [`progress::due_us`] of its records.
    fn receive(&mut self) -> impl Future<Output = anyhow::Result<Vec<u64>>> + Send;
}

/// Runs the load and prints the report. Fails unless every application receives as many records as were stored.
pub async fn run<A: Api>(args: &Args) -> anyhow::Result<()> {
    let records: usize = args.value("records")?;
    let applications: usize = args.value("applications")?;
    let pool = events::read(args.text("events")?)?;
    ensure!((1..=pool.len()).contains(&records), "--records must be from 1 to {}", pool.len());
    let callers: usize = args.value_or("callers", 1)?;
    let backlog_max = args.value_or("backlog", BACKLOG_RECORDS_MAX)?;
    let writers = open_writers::<A>(args).await?;
    let readers = open_readers::<A>(args, applications).await?;

    let window = Window::open(args)?;
    let meter = CpuMeter::start(args, &window)?;
    let pace = Pace::open(args, &window, records)?;
    let progress = Arc::new(Progress::new(window.clone(), applications, args.text("records-per-second").is_ok()));
    let mut reading = JoinSet::new();
    for (application, reader) in readers {
        reading.spawn(read(reader, application, Arc::clone(&progress)));
    }
    let writing = async {
        let each = writers.iter().cycle().take(writers.len() * callers);
        let each = each.map(|writer| write(writer, &pool, records, backlog_max, &pace, &progress));
        let counts = try_join_all(each).await?;
        wait_for_backlog_below(1, &progress).await;
        anyhow::Ok(counts)
    };
    let mut counts = tokio::select! {
        written = timeout_at((window.ends_at() + DRAIN).into(), writing) => {
            written.with_context(|| format!("{} records were not delivered", progress.backlog()))??
        }
        Some(ended) = reading.join_next() => match ended?.context("read a shard")? {},
    };

    let mut late = pace.finish(&counts, 0);
    late.missed *= records as u64;
    let failed = late.missed + counts.iter().map(|counts| counts.refused).sum::<u64>();
    late.latencies_us = vec![FAILED_US; failed as usize * applications.max(1)];
    counts.extend([late, progress.finish()]);
    Report::new(window.measured(), counts, meter.finish()?).print()
}

async fn open_writers<A: Api>(args: &Args) -> anyhow::Result<Vec<A::Writer>> {
    let mut writers = Vec::new();
    for address in args.addresses()?.into_iter().cycle().take(args.value("connections")?) {
        writers.push(A::writer(args, address).await?);
    }
    Ok(writers)
}

/// Each reader uses a random node, as behind a load balancer. Every run chooses the same ones.
async fn open_readers<A: Api>(args: &Args, applications: usize) -> anyhow::Result<Vec<(usize, A::Reader)>> {
    let addresses = args.addresses()?;
    let mut random = StdRng::seed_from_u64(1);
    let mut readers = Vec::new();
    for application in 0..applications {
        let source = A::connect(args, addresses[0]).await?.register(args.text("stream")?, application).await?;
        let mut shards_by_node: Vec<Vec<String>> = vec![Vec::new(); addresses.len()];
        for shard in 0..args.value::<usize>("shards")? {
            let node: usize = random.random_range(0..addresses.len());
            shards_by_node[node].push(format!("shardId-{shard:012}"));
        }
        for (address, shards) in addresses.iter().zip(&shards_by_node) {
            for shards in shards.chunks(READERS_PER_CONNECTION) {
                let api = A::connect(args, *address).await?;
                let opened = try_join_all(shards.iter().map(|shard| api.reader(&source, shard))).await?;
                readers.extend(opened.into_iter().map(|reader| (application, reader)));
            }
        }
    }
    Ok(readers)
}

async fn read<R: Reader>(mut reader: R, application: usize, progress: Arc<Progress>) -> anyhow::Result<Infallible> {
    loop {
        let due_us = reader.receive().await?;
        progress.delivered(application, &due_us);
    }
}

/// Counts only requests and failures. `progress` counts the records.
async fn write(
    writer: &impl Writer,
    pool: &[Bytes],
    records: usize,
    backlog_max: u64,
    pace: &Pace,
    progress: &Progress,
) -> anyhow::Result<Counts> {
    let mut counts = Counts::default();
    loop {
        wait_for_backlog_below(backlog_max, progress).await;
        let Some(due) = pace.next().await else { return Ok(counts) };
        let due_us = progress.micros(due);
        let errors = writer.put(batch(pool, progress.sending(records), records, due_us)).await?;

        progress.acknowledged(due_us, records, errors.len());
        if pace.counts(due) {
            counts.requests += 1;
            counts.refused += errors.len() as u64;
        }
        counts.first_error = counts.first_error.take().or(errors.into_iter().next());
    }
}

/// The keys and data of `count` records, from the job's record number `first` on.
fn batch(pool: &[Bytes], first: usize, count: usize, due_us: u64) -> Vec<(String, Bytes)> {
    let mut random = StdRng::seed_from_u64(first as u64);
    let record = |number: usize| (progress::key(due_us, random.random()), pool[number % pool.len()].clone());
    (first..first + count).map(record).collect()
}

async fn wait_for_backlog_below(records: u64, progress: &Progress) {
    while progress.backlog() >= records {
        sleep(BACKLOG_INTERVAL).await;
    }
}

fn tls_config(args: &Args, address: SocketAddr) -> anyhow::Result<ClientConfig> {
    let mut config = link::config(format!("https://{address}"));
    config.ca_file = Some(args.text("ca-file")?.into());
    Ok(config)
}
