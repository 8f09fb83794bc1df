//! Puts one input line at a time, and waits for its result, for `tests/aws/contract`: `contract_waiting_producer STREAM`.
#![allow(clippy::disallowed_methods, reason = "a client never runs in the simulator")]

use anabranch_client::{Client, ClientConfig, Producer, ProducerConfig, UserRecord};
use std::io::{Write, stdin, stdout};
use std::time::Duration;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut config = ProducerConfig::new(std::env::args().nth(1).ok_or("usage: contract_waiting_producer STREAM")?);
    config.max_buffer_time = Duration::from_secs(3600);
    let client = Client::new(ClientConfig::from_env(std::env::var("ANABRANCH_ENDPOINT")?.split(','))?)?;
    let producer = Producer::new(&client, config);
    for line in stdin().lines() {
        let stored = producer.put(UserRecord::new("key", line?)).await?.await?;
        writeln!(stdout(), "{}", stored.sequence_number)?;
    }
    Ok(())
}
