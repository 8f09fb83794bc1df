//! Prints the first three records of `clicks`: `cargo run -p anabranch-client --example read`.
#![allow(clippy::print_stdout, reason = "an example prints its results")]

use anabranch_client::{Client, ClientConfig, Error, Reader, Start};

/// Runs the example against `ANABRANCH_ENDPOINT`, or else a local `anabranch dev`.
#[tokio::main]
pub async fn main() -> Result<(), Error> {
    let endpoints = std::env::var("ANABRANCH_ENDPOINT").unwrap_or("http://127.0.0.1:4567".to_owned());
    let client = Client::new(ClientConfig::from_env(endpoints.split(','))?)?;

    let mut reader = Reader::open(&client, "clicks", Start::Oldest).await?;
    let mut records = Vec::new();
    while records.len() < 3 {
        records.extend(reader.next().await?.records);
    }
    for record in &records[..3] {
        println!("read {} {}", record.partition_key, String::from_utf8_lossy(&record.data));
    }
    Ok(())
}
