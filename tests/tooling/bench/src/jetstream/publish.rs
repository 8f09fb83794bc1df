//! Publishes one record per message, up to the in-flight window or at the open loop's rate.

use super::connect;
use crate::args::Args;
use crate::cpu::CpuMeter;
use crate::pace::Pace;
use crate::report::{Counts, Report, gather};
use crate::requests;
use crate::window::Window;
use anyhow::Context as _;
use async_nats::jetstream::context::PublishError;
use async_nats::jetstream::message::PublishMessage;
use async_nats::jetstream::{self, Context};
use bytes::Bytes;
use futures::stream::{FuturesUnordered, StreamExt};
use std::time::{Duration, Instant};
use tokio::task::LocalSet;
use tokio::time::timeout_at;

/// The number of keys. The server tracks each as a subject, so many more would measure that overhead instead.
const KEYS: usize = 1000;
/// Unacknowledged records over all connections. The server allows 10,000 per stream.
const IN_FLIGHT: usize = 4096;
/// How long to wait for acknowledgements after the last record.
const DRAIN: Duration = Duration::from_secs(10);

/// Runs the load and prints the report.
pub async fn publish(args: &Args) -> anyhow::Result<()> {
    let addresses = args.addresses()?;
    let connections: usize = args.value("connections")?;
    let in_flight = IN_FLIGHT.div_ceil(connections.max(1));
    let record_bytes = args.record_bytes()?;
    let mut publishers = Vec::new();
    for (index, address) in addresses.iter().copied().cycle().take(connections).enumerate() {
        let stream = args.text("stream")?;
        let subjects = (0..KEYS).map(|key| format!("{stream}.key-{key}"));
        publishers.push(Publisher {
            context: jetstream::context::ContextBuilder::new()
                .max_ack_inflight(in_flight)
                .build(connect(address).await?),
            subjects: subjects.collect(),
            // Connections begin at different keys.
            next: index * KEYS / connections,
            payloads: (0..in_flight).map(|_| requests::random_data(record_bytes)).collect(),
            in_flight,
        });
    }
    let window = Window::open(args)?;
    let meter = CpuMeter::start(args, &window)?;
    let pace = Pace::open(args, &window, 1)?;
    let local = LocalSet::new();
    let tasks: Vec<_> = publishers
        .into_iter()
        .map(|publisher| local.spawn_local(publisher.run(window.clone(), pace.clone())))
        .collect();
    let mut counts = gather(local, tasks).await?;
    counts.push(pace.finish(&counts, 1));
    Report::new(window.measured(), counts, meter.finish()?).print()
}

struct Publisher {
    context: Context,
    subjects: Vec<String>,
    next: usize,
    payloads: Vec<Bytes>,
    in_flight: usize,
}

impl Publisher {
    async fn run(mut self, window: Window, pace: Pace) -> anyhow::Result<Counts> {
        let mut counts = Counts::default();
        let late = (window.ends_at() + DRAIN).into();
        match timeout_at(late, self.publish(&pace, &mut counts)).await {
            Ok(published) => published.map(|()| counts),
            Err(_late) => Ok(counts),
        }
    }

    async fn publish(&mut self, pace: &Pace, counts: &mut Counts) -> anyhow::Result<()> {
        let mut waiting = FuturesUnordered::new();
        let mut is_over = false;
        loop {
            tokio::select! {
                // Read acknowledgements first, so that sending does not inflate their latency.
                biased;
                Some((due, response)) = waiting.next(), if !waiting.is_empty() => {
                    count(due, response, pace, counts)?;
                }
                due = pace.next(), if !is_over && waiting.len() < self.in_flight => match due {
                    Some(due) => {
                        let response = self.send().await?;
                        waiting.push(async move { (due, response.await.map(drop)) });
                    }
                    None => is_over = true,
                },
                else => return Ok(()),
            }
        }
    }

    async fn send(&mut self) -> anyhow::Result<jetstream::context::PublishAckFuture> {
        let subject = self.subjects[self.next % self.subjects.len()].clone();
        let payload = self.payloads[self.next % self.payloads.len()].clone();
        self.next += 1;
        self.context.send_publish(subject, PublishMessage::build().payload(payload)).await.context("publish")
    }
}

fn count(due: Instant, response: Result<(), PublishError>, pace: &Pace, counts: &mut Counts) -> anyhow::Result<()> {
    counts.total_records += u64::from(response.is_ok());
    if !pace.counts(due) {
        return Ok(());
    }
    match response {
        Ok(()) => {
            counts.requests += 1;
            counts.records += 1;
            counts.latencies_us.push(u64::try_from(due.elapsed().as_micros())?);
        }
        Err(error) => {
            counts.errors += 1;
            counts.first_error.get_or_insert_with(|| error.to_string());
        }
    }
    Ok(())
}
