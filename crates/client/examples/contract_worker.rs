//! The Rust worker of `tests/aws/contract`: `contract_worker STREAM GROUP NAME LEASE_SECONDS DELAY_MS [FAIL_PREFIX]`.
#![allow(clippy::disallowed_methods, reason = "a client never runs in the simulator")]

use anabranch_client::{Client, ClientConfig, Consumer, ConsumerConfig, Event, Lease};
use std::io::{Write, stderr, stdout};
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;

type Outcome = Result<(), Box<dyn std::error::Error + Send + Sync>>;

#[tokio::main]
async fn main() -> Outcome {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [stream, group, name, lease_seconds, delay_ms, fail_prefix @ ..] = &arguments[..] else {
        return Err("usage: contract_worker STREAM GROUP NAME LEASE_SECONDS DELAY_MS [FAIL_PREFIX]".into());
    };
    let delay = Duration::from_millis(delay_ms.parse()?);
    let mut config = ConsumerConfig::new(stream, group);
    config.worker_name.clone_from(name);
    config.lease_time = Some(Duration::from_secs(lease_seconds.parse()?));

    let mut terminate = signal(SignalKind::terminate())?;
    let client = Client::new(ClientConfig::from_env(std::env::var("ANABRANCH_ENDPOINT")?.split(','))?)?;
    let mut consumer = Consumer::join(&client, config).await?;
    let mut shards = JoinSet::new();
    let outcome = loop {
        tokio::select! {
            lease = consumer.next_lease() => drop(shards.spawn(process(lease?, delay, fail_prefix.first().cloned()))),
            Some(ended) = shards.join_next() => if let Err(error) = ended? {
                break Err(error);
            },
            _ = terminate.recv() => break Ok(()),
        }
    };
    consumer.shutdown(Duration::from_secs(30)).await?;
    outcome
}

/// Returning drops the lease, which stores the marked position and hands the shard over.
async fn process(mut lease: Lease, delay: Duration, fail_prefix: Option<String>) -> Outcome {
    loop {
        let batch = match lease.next().await? {
            Event::Records(batch) => batch,
            Event::ShardEnded => return Ok(lease.finish().await?),
            Event::HandoverRequested | Event::ShutdownRequested | Event::LeaseLost => return Ok(()),
        };
        if let Some(gap) = lease.take_trimmed() {
            writeln!(stderr(), "trimmed: {gap:?}")?;
        }
        for record in batch.records {
            if lease.is_ending() {
                break;
            }
            if fail_prefix.as_ref().is_some_and(|prefix| record.data.starts_with(prefix.as_bytes())) {
                return Err("the handler failed".into());
            }
            if !delay.is_zero() {
                tokio::time::sleep(delay).await;
            }
            stdout().write_all(&[&record.data[..], b"\n"].concat())?;
            lease.mark_processed(record.position());
        }
    }
}
