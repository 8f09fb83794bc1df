//! `anabranch health`: reports whether the cluster is healthy, and what is wrong if it is not.

use super::ClientArgs;
use super::client::{AdminClient, CallError};
use super::waiting::{Progress, UNAVAILABLE_MAX, wait_at_most};
use crate::output::counted;
use crate::values::any_seconds;
use anabranch_admin_api::{CLUSTER_HEALTH, ClusterHealth, Empty};
use anabranch_client::{Client, Producer, ProducerConfig, Reader, Start, UserRecord};
use anabranch_runtime::Env;
use anyhow::{Context, bail, ensure};
use clap::Args;
use serde::Serialize;
use std::collections::BTreeSet;
use std::sync::OnceLock;
use std::time::Duration;

/// How long the put and the read of `--round-trip` may take together.
const ROUND_TRIP_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Args)]
pub struct HealthArgs {
    /// Wait until the cluster is healthy and report progress on stderr.
    #[arg(long)]
    wait: bool,
    /// Stop waiting after this time. Without it, the wait ends only if no node responds for a minute.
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
    let health = if args.wait {
        wait_healthy(async || query(&client).await, args.timeout, &env).await?
    } else {
        query(&client).await?
    };
    let is_healthy = health.problems.is_empty();
    let mut lines = finding_lines(&health);
    if is_healthy {
        let mut text =
            format!("healthy: {}, {}", counted(health.nodes as u64, "node"), counted(health.groups as u64, "group"));
        if args.round_trip {
            round_trip(&client.client, &env).await?;
            text += ", and a record was put and read";
        }
        lines.insert(0, text);
    }
    let text = lines.join("\n");
    args.client.print(&Outcome { healthy: is_healthy, cluster: &health }, &text)?;
    ensure!(is_healthy, "the cluster is not healthy: see docs/operations/runbook.md");
    Ok(())
}

/// One line per finding. Many share an effect and a remedy, so a line does not repeat the effect of the previous one,
/// or a remedy that is printed elsewhere.
fn finding_lines(health: &ClusterHealth) -> Vec<String> {
    let problems = health.problems.iter().map(|text| ("", text));
    let sentences = problems.chain(health.all_warnings().map(|text| ("warning: ", text)));
    let mut printed: BTreeSet<&String> = health.problems.iter().collect();
    let mut last_effect = None;

    let mut lines = Vec::new();
    for (prefix, text) in sentences {
        let mut line = format!("{prefix}{text}");
        if let Some(finding) = health.findings.iter().find(|finding| finding.text == *text) {
            let is_new = last_effect.replace(finding.writes) != Some(finding.writes);
            let effect = is_new.then(|| finding.writes.sentence().to_owned());
            let remedy = finding.remedy.as_ref().filter(|remedy| printed.insert(remedy));
            let advice = Vec::from_iter(effect.into_iter().chain(remedy.map(|remedy| format!("Remedy: {remedy}"))));
            if !advice.is_empty() {
                line += &format!(" [{}]", advice.join(" "));
            }
        }
        lines.push(line);
    }
    lines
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
///
/// A starting node responds at once, although it can take minutes to report. Silence therefore means that no node runs,
/// and it ends a wait that has no limit of its own.
async fn wait_healthy(
    mut query: impl AsyncFnMut() -> Result<ClusterHealth, CallError>,
    seconds: Option<u64>,
    env: &Env,
) -> anyhow::Result<ClusterHealth> {
    let mut last = None;
    let poll = async || {
        let result = query().await;
        let progress = match &result {
            Ok(health) if !health.problems.is_empty() => Ok(Progress::At(health.problems.join("; "))),
            Err(CallError::Unreachable(cause)) if seconds.is_none() => Err(CallError::Unreachable(cause.clone())),
            Err(error) if error.is_retryable() => Ok(Progress::At(error.to_string())),
            Ok(_) | Err(_) => Ok(Progress::Finished),
        };
        last = Some(result);
        progress
    };
    if let Err(error @ CallError::Unreachable(_)) = wait_at_most(seconds, env, poll).await {
        let silence = UNAVAILABLE_MAX.as_secs();
        bail!("no node has responded for {silence} s, so read their logs, or wait longer with --timeout: {error}");
    }
    Ok(last.unwrap_or_else(|| Err(CallError::NoReport(seconds.unwrap_or(0))))?)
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

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_admin_api::{Finding, Section, Writes};
    use anabranch_types::Timestamp;

    /// Waits for a cluster that fails with `error` for five minutes, and is healthy then.
    async fn wait_through(error: fn() -> CallError, seconds: Option<u64>) -> anyhow::Result<ClusterHealth> {
        let env = Env::simulated(Timestamp::EPOCH, 1);
        let is_up = || env.clock.monotonic().since_start() >= Duration::from_secs(300);
        wait_healthy(async || if is_up() { Ok(ClusterHealth::default()) } else { Err(error()) }, seconds, &env).await
    }

    #[tokio::test(start_paused = true)]
    async fn a_wait_ends_if_no_node_runs_unless_it_has_a_longer_timeout() {
        let silent = || CallError::Unreachable("connection refused".to_owned());
        let error = wait_through(silent, None).await.unwrap_err().to_string();
        assert!(error.starts_with("no node has responded for 60 s") && error.contains("refused"), "{error}");
        wait_through(silent, Some(600)).await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_wait_outlasts_a_slow_start() {
        let starting = || CallError::Rejected {
            reason: None,
            endpoint: "n1".to_owned(),
            code: "Unavailable".to_owned(),
            message: "the node is starting".to_owned(),
        };
        wait_through(starting, None).await.unwrap();
    }

    #[test]
    fn each_finding_has_one_line_and_shared_advice_is_printed_once() {
        let mut health = ClusterHealth::default();
        let finding = |text| Finding::new(text, Writes::AtRisk).with_remedy("start it");
        health.add(Section::Problems, ["node 3 is down", "group 1 lacks a copy"].map(finding));
        health.add(Section::Slow, [Finding::new("a disk is slow", Writes::Slow)]);
        let expected = [
            "node 3 is down [Writes continue, but one more failure can stop them. Remedy: start it]",
            "group 1 lacks a copy",
            "warning: a disk is slow [Writes continue, but can be slower.]",
        ];
        assert_eq!(finding_lines(&health), expected);

        let of_older_node = ClusterHealth { findings: Vec::new(), ..health };
        assert_eq!(
            finding_lines(&of_older_node),
            ["node 3 is down", "group 1 lacks a copy", "warning: a disk is slow"]
        );
    }
}
