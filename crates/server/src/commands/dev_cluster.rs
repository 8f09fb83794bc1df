//! `anabranch dev --nodes N`: runs a local cluster, one child process per node.
//!
//! The parent starts the nodes that are not running, prints their addresses, and stops its children when it exits. It
//! never restarts a node and takes no part in the cluster. The first node bootstraps the cluster and the others join
//! it.

mod child;
mod directory;
mod error;
mod external_node;
mod node;
mod plan;
mod ports;
mod ports_file;
mod replication;
mod start_command;
mod supervisor;

use crate::cli::DevArgs;
use crate::run::Signals;
use anabranch_runtime::Env;
use anabranch_telemetry::TelemetryOptions;
use error::ClusterError;
use plan::ClusterPlan;
use std::net::SocketAddr;
use std::time::Duration;
use supervisor::Supervisor;

/// How long to wait for the children's remaining output.
const OUTPUT_FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs `nodes` nodes until the parent gets a stop signal or all nodes have exited.
///
/// # Errors
/// A node failed to start or to drain.
pub fn run(args: &DevArgs, nodes: u8) -> anyhow::Result<()> {
    // Report invalid flags once, before anything is created. The plan validates the ports.
    let any_port = Some(SocketAddr::new(args.listen.ip(), 0));
    let config = super::config::of_dev(DevArgs { tls_listen: any_port, ..args.clone() })?;
    let is_new = |number: &u8| args.ephemeral || !directory::has_node(&args.data_dir, *number);
    if let Some(shortage) = crate::node::shortage_for_new_nodes(&config, (1..=nodes).filter(is_new).count() as u64) {
        anyhow::bail!(shortage);
    }

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let env = Env::system();
    let result = runtime.block_on(async {
        let options = TelemetryOptions { otlp_endpoint: None, ..config.telemetry.options(None) };
        let telemetry = anabranch_telemetry::init(&options)?;
        let result = run_in(args, nodes, &env).await;
        // All children have exited, so any remaining reader has nothing to forward.
        let _stragglers = env.tasks.shutdown(OUTPUT_FLUSH_TIMEOUT).await;
        drop(telemetry);
        result
    });
    runtime.shutdown_timeout(OUTPUT_FLUSH_TIMEOUT);
    result
}

async fn run_in(args: &DevArgs, nodes: u8, env: &Env) -> anyhow::Result<()> {
    let signals = Signals::install_with_hangup()?;
    let plan = ClusterPlan::new(args, nodes, &*env.random).map_err(|error| match error {
        // `main` picks the exit code for usage errors by downcasting to `ConfigError`.
        ClusterError::Config(misuse) => anyhow::Error::from(misuse),
        failure => failure.into(),
    })?;
    Supervisor::new(plan, env.clone()).run(signals).await
}
