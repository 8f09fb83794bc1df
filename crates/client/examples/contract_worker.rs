//! The Rust worker of `tests/aws/contract`: `contract_worker STREAM GROUP NAME [SETTING=VALUE]...`.
#![allow(clippy::disallowed_methods, reason = "a client never runs in the simulator")]

use anabranch_client::{Client, ClientConfig, Consumer, ConsumerConfig, Event, Lease};
use std::io::{Write, stderr, stdout};
use std::sync::Arc;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;

type Outcome = Result<(), Box<dyn std::error::Error + Send + Sync>>;

#[derive(Default)]
struct Handler {
    record_time: Duration,
    /// If set, the handler takes whole batches.
    call_time: Option<Duration>,
    fails_at: Option<String>,
}

#[tokio::main]
async fn main() -> Outcome {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [stream, group, name, settings @ ..] = &arguments[..] else {
        return Err("usage: contract_worker STREAM GROUP NAME [SETTING=VALUE]...".into());
    };
    let mut config = ConsumerConfig::new(stream, group);
    config.worker_name.clone_from(name);
    let mut handler = Handler::default();
    for setting in settings {
        match setting.split_once('=') {
            Some(("lease_seconds", value)) => config.lease_time = Some(Duration::from_secs(value.parse()?)),
            Some(("max_records", value)) => config.max_records = Some(value.parse()?),
            Some(("wait_seconds", value)) => config.max_wait = Some(Duration::from_secs(value.parse()?)),
            Some(("delay_ms", value)) => handler.record_time = Duration::from_millis(value.parse()?),
            Some(("call_ms", value)) => handler.call_time = Some(Duration::from_millis(value.parse()?)),
            Some(("fails_at", value)) => handler.fails_at = Some(value.to_owned()),
            _ => return Err(format!("unknown setting {setting:?}").into()),
        }
    }
    let handler = Arc::new(handler);
    tracing_subscriber::fmt().with_writer(stderr).with_max_level(tracing::Level::WARN).init();

    let mut terminate = signal(SignalKind::terminate())?;
    let client = Client::new(ClientConfig::from_env(std::env::var("ANABRANCH_ENDPOINT")?.split(','))?)?;
    let mut consumer = Consumer::join(&client, config).await?;
    let mut shards = JoinSet::new();
    let outcome = loop {
        tokio::select! {
            lease = consumer.next_lease() => drop(shards.spawn(process(lease?, Arc::clone(&handler)))),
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
async fn process(mut lease: Lease, handler: Arc<Handler>) -> Outcome {
    loop {
        let batch = match lease.next().await? {
            Event::Records(batch) => batch,
            Event::ShardEnded => return Ok(lease.finish().await?),
            Event::HandoverRequested | Event::ShutdownRequested | Event::LeaseLost => return Ok(()),
        };
        if let Some(gap) = lease.take_trimmed() {
            writeln!(stderr(), "trimmed: {gap:?}")?;
        }
        if let Some(time) = handler.call_time {
            stderr().write_all(format!("call of {}\n", batch.records.len()).as_bytes())?;
            tokio::time::sleep(time).await;
        }
        for record in batch.records {
            if handler.call_time.is_none() && lease.is_ending() {
                break;
            }
            if handler.fails_at.as_ref().is_some_and(|data| record.data == data.as_bytes()) {
                return Err("the handler failed".into());
            }
            if !handler.record_time.is_zero() {
                tokio::time::sleep(handler.record_time).await;
            }
            stdout().write_all(&[&record.data[..], b"\n"].concat())?;
            lease.mark_processed(record.position());
        }
    }
}
