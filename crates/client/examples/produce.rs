//! Creates the stream `clicks` and writes three records: `cargo run -p anabranch-client --example produce`.
#![allow(clippy::print_stdout, reason = "an example prints its results")]

use anabranch_client::{Client, ClientConfig, Error, ErrorKind, Producer, ProducerConfig, UserRecord};

/// Runs the example against `ANABRANCH_ENDPOINT`, or else a local `anabranch dev`.
#[tokio::main]
pub async fn main() -> Result<(), Error> {
    let endpoints = std::env::var("ANABRANCH_ENDPOINT").unwrap_or("http://127.0.0.1:4567".to_owned());
    let client = Client::new(ClientConfig::from_env(endpoints.split(','))?)?;
    match client.create_stream("clicks", 2).await {
        Err(error) if error.kind() != ErrorKind::InUse => return Err(error),
        _ => {}
    }

    let mut config = ProducerConfig::new("clicks");
    config.aggregate = true;
    let producer = Producer::new(&client, config);
    let mut receipts = Vec::new();
    for page in ["home", "cart", "pay"] {
        receipts.push(producer.put(UserRecord::new("alice", page)).await?);
    }
    producer.try_flush().await?;
    for receipt in receipts {
        println!("stored in {}", receipt.await?.shard_id);
    }
    Ok(())
}
