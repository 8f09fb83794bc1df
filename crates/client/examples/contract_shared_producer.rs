//! Two tasks share a producer, for `tests/aws/contract`: `contract_shared_producer STREAM`.
//!
//! The first puts an invalid record, and flushes only after the second has put and flushed. It prints `flushed` or `failed`.
#![allow(clippy::disallowed_methods, reason = "a client never runs in the simulator")]

use anabranch_client::{Client, ClientConfig, Producer, ProducerConfig, UserRecord};
use std::io::{Write, stdout};

type Outcome = Result<(), Box<dyn std::error::Error + Send + Sync>>;

#[tokio::main]
async fn main() -> Outcome {
    let config = ProducerConfig::new(std::env::args().nth(1).ok_or("usage: contract_shared_producer STREAM")?);
    let client = Client::new(ClientConfig::from_env(std::env::var("ANABRANCH_ENDPOINT")?.split(','))?)?;
    tokio::spawn(first(Producer::new(&client, config))).await?
}

async fn first(producer: Producer) -> Outcome {
    // Only the server knows that this exceeds the stream's record size.
    producer.put(UserRecord::new("large", vec![0; 2 << 20])).await?;
    tokio::spawn(second(producer.clone())).await??;
    Ok(writeln!(stdout(), "{}", if producer.try_flush().await.is_ok() { "flushed" } else { "failed" })?)
}

async fn second(producer: Producer) -> Outcome {
    producer.put(UserRecord::new("key", "valid")).await?;
    let _ = producer.try_flush().await;
    Ok(())
}
