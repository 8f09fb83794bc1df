//! Creates the benchmark's stream.

use crate::args::Args;
use crate::http::Connection;
use crate::sigv4::Signer;
use anyhow::{Context, bail};
use memchr::memmem;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use tokio::time::timeout;

/// How long a server may take to start and to create a stream with many shards.
const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Creates `--stream` with `--shards` through the first node, and waits until it is active.
pub async fn create(args: &Args) -> anyhow::Result<()> {
    timeout(TIMEOUT, create_and_wait(args)).await.context("timed out while creating the stream")?
}

async fn create_and_wait(args: &Args) -> anyhow::Result<()> {
    let address = args.addresses()?[0];
    let stream = args.text("stream")?;
    let shards: u32 = args.value("shards")?;
    let deadline = Instant::now() + TIMEOUT;
    let mut connection = loop {
        match Connection::open(address).await {
            Ok(connection) => break connection,
            Err(error) if Instant::now() > deadline => return Err(error),
            Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
        }
    };

    change(&mut connection, address, "CreateStream", json!({ "StreamName": stream, "ShardCount": shards })).await?;
    if args.value_or("encrypted", false)? {
        let input = json!({ "StreamName": stream, "EncryptionType": "KMS", "KeyId": "alias/aws/kinesis" });
        change(&mut connection, address, "StartStreamEncryption", input).await?;
    }
    Ok(())
}

/// Calls `operation`, and waits until its stream is active.
async fn change(connection: &mut Connection, address: SocketAddr, operation: &str, input: Value) -> anyhow::Result<()> {
    let mut request = Vec::new();
    Signer::new(address).sign(operation, input.to_string().as_bytes(), &mut request);
    let (status, response) = connection.exchange(&request).await.context(operation.to_owned())?;
    if status != 200 {
        bail!("{operation} returned {status}: {}", String::from_utf8_lossy(response));
    }

    let body = json!({ "StreamName": input["StreamName"] }).to_string();
    Signer::new(address).sign("DescribeStreamSummary", body.as_bytes(), &mut request);
    loop {
        let (_, response) = connection.exchange(&request).await.context("DescribeStreamSummary")?;
        if memmem::find(response, b"\"ACTIVE\"").is_some() {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
