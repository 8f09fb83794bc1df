//! Processes `clicks` in a consumer group until a record says `pay`: `cargo run -p anabranch-client --example consume`.
#![allow(clippy::print_stdout, reason = "an example prints its results")]

use anabranch_client::{Client, ClientConfig, Consumer, ConsumerConfig, Error, Event, Lease};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::task::JoinSet;

/// Runs the example against `ANABRANCH_ENDPOINT`, or else a local `anabranch dev`.
#[tokio::main]
pub async fn main() -> Result<(), Error> {
    let endpoints = std::env::var("ANABRANCH_ENDPOINT").unwrap_or("http://127.0.0.1:4567".to_owned());
    let client = Client::new(ClientConfig::from_env(endpoints.split(','))?)?;

    let mut consumer = Consumer::join(&client, ConsumerConfig::new("clicks", "analytics")).await?;
    let (mut shards, paid) = (JoinSet::new(), Arc::new(Notify::new()));
    loop {
        tokio::select! {
            lease = consumer.next_lease() => drop(shards.spawn(process(lease?, Arc::clone(&paid)))),
            Some(Ok(Err(error))) = shards.join_next() => println!("a shard stopped: {error}"),
            () = paid.notified() => break,
        }
    }
    consumer.shutdown(Duration::from_secs(10)).await
}

async fn process(mut lease: Lease, paid: Arc<Notify>) -> Result<(), Error> {
    loop {
        match lease.next().await? {
            Event::Records(batch) => {
                for record in batch.records {
                    // Another worker may be waiting for the shard, or own it already.
                    if lease.is_ending() {
                        break;
                    }
                    println!("processed {} {}", record.partition_key, String::from_utf8_lossy(&record.data));
                    lease.mark_processed(record.position());
                    if record.data == "pay" {
                        paid.notify_one();
                    }
                }
            }
            Event::ShardEnded => return lease.finish().await,
            Event::HandoverRequested | Event::ShutdownRequested => return lease.release().await,
            Event::LeaseLost => return Ok(()),
        }
    }
}
