//! `anabranch health --round-trip`: puts and reads a record, as a client would.

use crate::cli::Endpoint;
use anabranch_client::{Client, ClientConfig, Producer, ProducerConfig, Reader, Start, UserRecord};
use anabranch_runtime::Env;
use anyhow::{Context, ensure};
use std::time::Duration;

/// How long the put and the read may take together.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Creates a stream, puts a record, reads it back and deletes the stream.
///
/// # Errors
/// Names the step that failed.
pub(super) fn round_trip(endpoint: &Endpoint, env: &Env) -> anyhow::Result<()> {
    let mut config = ClientConfig::from_env([endpoint.to_string()])?;
    config.ca_file = endpoint.ca_file();
    let stream = format!("anabranch-health-{:016x}", env.random.u128() as u64);
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let client = Client::new(config)?;
        client.create_stream(&stream, 1).await.context("cannot create a stream")?;
        let result = tokio::time::timeout(TIMEOUT, put_and_read(&client, &stream)).await;
        let deleted = client.delete_stream(&stream).await;
        result.context("the record did not come back")??;
        deleted.with_context(|| format!("cannot delete the stream {stream}"))
    })
}

async fn put_and_read(client: &Client, stream: &str) -> anyhow::Result<()> {
    let producer = Producer::new(client, ProducerConfig::new(stream));
    let receipt = producer.put(UserRecord::new("health", stream.to_owned())).await?;
    receipt.await.context("cannot put a record")?;
    let batch = Reader::open(client, stream, Start::Oldest).await?.next().await.context("cannot read the record")?;
    ensure!(batch.records.first().is_some_and(|record| record.data == stream), "the record came back changed");
    Ok(())
}
