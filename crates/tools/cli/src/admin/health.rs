//! `anabranch health`: reports whether the cluster is healthy, and what is wrong if it is not.

use super::ClientArgs;
use super::client::{AdminClient, CallError};
use super::waiting::{Progress, wait_at_most};
use crate::output::counted;
use crate::values::any_seconds;
use anabranch_admin_api::{CLUSTER_HEALTH, ClusterHealth, Empty};
use anabranch_client::{Client, Producer, ProducerConfig, Reader, Start, UserRecord};
use anabranch_runtime::Env;
use anyhow::{Context, ensure};
use clap::Args;
use serde::Serialize;
use std::sync::OnceLock;
use std::time::Duration;

/// How long the put and the read of `--round-trip` may take together.
const ROUND_TRIP_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Args)]
pub struct HealthArgs {
    /// Wait until the cluster is healthy and report progress on stderr.
    #[arg(long)]
    wait: bool,
    /// Stop waiting after this time.
    #[arg(long, value_name = "DURATION", value_parser = any_seconds, requires = "wait")]
    timeout: Option<u64>,
    /// Also put and read a record in a temporary stream. The endpoint must be a gateway.
    #[arg(long)]
    round_trip: bool,
    #[command(flatten)]
    client: ClientArgs,
}

/// The command's JSON output.
#[derive(Serialize)]
struct Outcome<'a> {
    healthy: bool,
    #[serde(flatten)]
    cluster: &'a ClusterHealth,
}

pub(super) async fn run(args: HealthArgs) -> anyhow::Result<()> {
    let client = args.client.client()?;
    let env = Env::system();
    let health = if args.wait { wait_healthy(&client, args.timeout, &env).await? } else { query(&client).await? };
    let is_healthy = health.problems.is_empty();
    let mut text = health.problems.join("\n");
    if is_healthy {
        text = format!("healthy: {}, {}", counted(health.nodes as u64, "node"), counted(health.groups as u64, "group"));
        if args.round_trip {
            round_trip(&client.client, &env).await?;
            text += ", and a record was put and read";
        }
    }
    let warnings = health.slow.iter().chain(&health.cancelled_splits).chain(&health.aged_groups);
    let warnings = warnings.chain(&health.missing_redundancy).chain(&health.uneven_zones).chain(&health.warnings);
    text.extend(warnings.map(|warning| format!("\nwarning: {warning}")));
    args.client.print(&Outcome { healthy: is_healthy, cluster: &health }, &text)?;
    ensure!(is_healthy, "the cluster is not healthy: see docs/operations/runbook.md");
    Ok(())
}

/// A node that is cut off takes all others for down, so its report counts only if no endpoint has a better one.
async fn query(client: &AdminClient) -> Result<ClusterHealth, CallError> {
    let partial_view = OnceLock::new();
    let read = |health: ClusterHealth| {
        if !health.is_from_cut_off_node() {
            return Ok(health);
        }
        partial_view.get_or_init(|| health);
        Err(CallError::Unreachable("the node is cut off".to_owned()))
    };
    let result = client.call_and(CLUSTER_HEALTH, &Empty {}, read).await;
    result.or_else(|error| partial_view.into_inner().ok_or(error))
}

/// Polls until the cluster is healthy or `seconds` have passed. Returns the result of the last poll that has ended.
async fn wait_healthy(client: &AdminClient, seconds: Option<u64>, env: &Env) -> Result<ClusterHealth, CallError> {
    let mut last = None;
    let poll = async || {
        let result = query(client).await;
        let progress = match &result {
            Ok(health) if !health.problems.is_empty() => Progress::At(health.problems.join("; ")),
            // The node may not have started yet.
            Err(error) if error.is_retryable() => Progress::At(error.to_string()),
            Ok(_) | Err(_) => Progress::Finished,
        };
        last = Some(result);
        Ok(progress)
    };
    // The poll returns no error, so only the time limit can fail the wait.
    let _timed_out = wait_at_most(seconds, env, poll).await;
    last.unwrap_or_else(|| Err(CallError::NoReport(seconds.unwrap_or(0))))
}

/// Creates a stream, puts a record, reads it back and deletes the stream. An error names the step that failed.
async fn round_trip(client: &Client, env: &Env) -> anyhow::Result<()> {
    let stream = format!("anabranch-health-{:016x}", env.random.u128() as u64);
    client.create_stream(&stream, 1).await.context("cannot create a stream")?;
    let result = tokio::time::timeout(ROUND_TRIP_TIMEOUT, put_and_read(client, &stream)).await;
    let deleted = client.delete_stream(&stream).await;
    result.context("the record did not come back")??;
    deleted.with_context(|| format!("cannot delete the stream {stream}"))
}

async fn put_and_read(client: &Client, stream: &str) -> anyhow::Result<()> {
    let producer = Producer::new(client, ProducerConfig::new(stream));
    let receipt = producer.put(UserRecord::new("health", stream.to_owned())).await?;
    receipt.await.context("cannot put a record")?;
    let batch = Reader::open(client, stream, Start::Oldest).await?.next().await.context("cannot read the record")?;
    ensure!(batch.records.first().is_some_and(|record| record.data == stream), "the record came back changed");
    Ok(())
}
