//! The Rust producer of `tests/aws/contract`: `contract_producer STREAM`. A line's first word is its partition key.

use anabranch_client::{Client, ClientConfig, Producer, ProducerConfig, UserRecord};
use std::io::{Write, stdin, stdout};
use std::process::ExitCode;

#[tokio::main]
async fn main() -> Result<ExitCode, Box<dyn std::error::Error>> {
    let stream = std::env::args().nth(1).ok_or("usage: contract_producer STREAM")?;
    let client = Client::new(ClientConfig::from_env(std::env::var("ANABRANCH_ENDPOINT")?.split(','))?)?;
    let producer = Producer::new(&client, ProducerConfig::new(stream));

    let mut receipts = Vec::new();
    // This blocks only the main thread. The producer runs on the runtime's other threads.
    for line in stdin().lines() {
        let line = line?;
        let key = line.split(' ').next().unwrap_or_default().to_owned();
        receipts.push(producer.put(UserRecord::new(key, line)).await?);
    }
    producer.flush().await;

    for receipt in receipts {
        match receipt.await {
            Ok(stored) => writeln!(stdout(), "stored {} {}", stored.shard_id, stored.sequence_number)?,
            Err(error) => writeln!(stdout(), "failed {error}")?,
        }
    }
    Ok(if producer.metrics().records_failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
