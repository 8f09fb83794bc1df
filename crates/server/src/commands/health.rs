//! `anabranch health`: says whether the cluster is healthy, and what is wrong if it is not.

use super::client::{CallError, Client};
use super::waiting::{Progress, wait_at_most};
use crate::cli::{HealthArgs, Output};
use crate::endpoints::admin::{CLUSTER_HEALTH, Empty};
use crate::operations::ClusterHealth;
use anabranch_runtime::Env;
use serde::Serialize;
use std::io::Write;

/// The command's JSON output.
#[derive(Serialize)]
struct Outcome<'a> {
    healthy: bool,
    #[serde(flatten)]
    cluster: &'a ClusterHealth,
}

/// Runs the command and prints its output.
///
/// # Errors
/// The cluster is not healthy, or the node cannot be asked.
pub fn health(args: &HealthArgs) -> anyhow::Result<()> {
    let env = Env::system();
    let client = Client::new(&args.client.endpoint, &env)?;
    let ask = || client.call::<ClusterHealth>(CLUSTER_HEALTH, &Empty {});
    let mut healthy = None;
    if args.wait {
        let poll = || match ask() {
            Ok(health) if health.problems.is_empty() => {
                healthy = Some(health);
                Ok(Progress::Finished)
            }
            Ok(health) => Ok(Progress::At(health.problems.join("; "))),
            // The node may not have started yet.
            Err(error) if error.is_retryable() => Ok(Progress::At(error.to_string())),
            Err(error) => Err(error),
        };
        match wait_at_most(args.timeout, &env, poll)? {
            Ok(()) | Err(CallError::TimedOut(_)) => {}
            Err(error) => return Err(error.into()),
        }
    }
    let health = healthy.map_or_else(ask, Ok)?;
    let is_healthy = health.problems.is_empty();
    if is_healthy && args.round_trip {
        super::round_trip::round_trip(&args.client.endpoint, &env)?;
    }
    let text = match args.client.output {
        Output::Json => super::json(&Outcome { healthy: is_healthy, cluster: &health }),
        Output::Text if is_healthy => {
            let trip = if args.round_trip { ", and a record was put and read" } else { "" };
            format!("healthy: {} nodes, {} groups{trip}\n", health.nodes, health.groups)
        }
        Output::Text => health.problems.join("\n") + "\n",
    };
    std::io::stdout().write_all(text.as_bytes())?;
    anyhow::ensure!(is_healthy, "the cluster is not healthy: see docs/operations/runbook.md");
    Ok(())
}
