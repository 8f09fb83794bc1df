//! The Rust producer of `tests/aws/contract`: `contract_producer STREAM [RETRY_SECONDS]`. A line's first word is its
//! partition key.
#![allow(clippy::disallowed_methods, reason = "a client never runs in the simulator")]

use anabranch_client::{Client, ClientConfig, Producer, ProducerConfig, Retry, UserRecord};
use std::io::{Write, stderr, stdin, stdout};
use std::process::ExitCode;
use std::time::Duration;

type Outcome = Result<ExitCode, Box<dyn std::error::Error>>;

#[tokio::main]
async fn main() -> Outcome {
    tracing_subscriber::fmt().with_writer(stderr).with_ansi(false).init();
    let mut arguments = std::env::args().skip(1);
    let mut config = ProducerConfig::new(arguments.next().ok_or("usage: contract_producer STREAM [RETRY_SECONDS]")?);
    let client = Client::new(ClientConfig::from_env(std::env::var("ANABRANCH_ENDPOINT")?.split(','))?)?;
    let Some(seconds) = arguments.next() else { return put_all(&Producer::new(&client, config)).await };

    if seconds != "default" {
        config.retry = Retry::For(Duration::from_secs(seconds.parse()?));
    }
    serve(&Producer::new(&client, config)).await
}

/// This blocks only the main thread. The producer runs on the runtime's other threads.
fn records() -> impl Iterator<Item = std::io::Result<UserRecord>> {
    let record = |line: String| UserRecord::new(line.split(' ').next().unwrap_or_default().to_owned(), line);
    stdin().lines().map(move |line| line.map(record))
}

async fn put_all(producer: &Producer) -> Outcome {
    let mut receipts = Vec::new();
    for record in records() {
        receipts.push(producer.put(record?).await?);
    }
    let flushed = producer.try_flush().await;

    for receipt in receipts {
        match receipt.await {
            Ok(stored) => writeln!(stdout(), "stored {} {}", stored.shard_id, stored.sequence_number)?,
            Err(error) => writeln!(stdout(), "failed {error}")?,
        }
    }
    Ok(if flushed.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn serve(producer: &Producer) -> Outcome {
    for record in records() {
        producer.put(record?).await?;
        let producer = producer.clone();
        tokio::spawn(async move {
            match producer.try_flush().await {
                Ok(()) => writeln!(stdout(), "flushed"),
                Err(error) => writeln!(stdout(), "failed {error}"),
            }
        });
    }
    Ok(ExitCode::SUCCESS)
}
