//! Creates the benchmark's stream.

use crate::args::Args;
use crate::http::Connection;
use crate::sigv4::Signer;
use anyhow::{Context, bail};
use memchr::memmem;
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
    let (address, stream) = (args.addresses()?[0], args.text("stream")?);
    let shards: u32 = args.value("shards")?;
    let deadline = Instant::now() + TIMEOUT;
    let mut connection = loop {
        match Connection::open(address).await {
            Ok(connection) => break connection,
            Err(error) if Instant::now() > deadline => return Err(error),
            Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
        }
    };
    let mut request = Vec::new();
    let body = format!("{{\"StreamName\":\"{stream}\",\"ShardCount\":{shards}}}");
    Signer::new(address).sign("CreateStream", body.as_bytes(), &mut request);
    let (status, response) = connection.exchange(&request).await.context("CreateStream")?;
    if status != 200 {
        bail!("CreateStream returned {status}: {}", String::from_utf8_lossy(response));
    }
    let body = format!("{{\"StreamName\":\"{stream}\"}}");
    Signer::new(address).sign("DescribeStreamSummary", body.as_bytes(), &mut request);
    loop {
        let (_, response) = connection.exchange(&request).await.context("DescribeStreamSummary")?;
        if memmem::find(response, b"\"ACTIVE\"").is_some() {
            return Ok(());
        }
        if Instant::now() > deadline {
            bail!("the stream did not become active: {}", String::from_utf8_lossy(response));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
