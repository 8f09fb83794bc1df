//! `anabranch dev` and `anabranch server`: start a node, run it, drain it.

use crate::config::{DataDirChoice, NodeConfig};
use crate::data_dir::{DataDir, Opened};
use crate::listeners;
use crate::node::{
    Listeners, MemberCalls, Node, PeerTransport, first_start_shortage, join_or_bootstrap, reset_if_removed,
    serve_without_cluster,
};
use crate::run::{Signals, drain_unless_signalled, run_until_stopped, start_unless_stopped};
use crate::workers;
use anabranch_catalog::NodeRole;
use anabranch_operations::Health;
use anabranch_runtime::{Env, OnFailure};
use anabranch_telemetry::{Metrics, Telemetry};
use std::sync::Arc;
use std::time::Duration;

/// How often histogram samples are aggregated. Without a scraper they would pile up.
const FOLD_INTERVAL: Duration = Duration::from_secs(5);
/// How long to wait for in-flight join requests when the pre-cluster peer server stops.
const JOIN_SERVER_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs a node until it gets a stop signal.
///
/// # Errors
/// The node failed to start, or one of its tasks failed.
pub fn serve(config: &NodeConfig) -> anyhow::Result<()> {
    let runtime = workers::runtime(workers::per_node(1))?;
    let env = Env::system();
    let RunOutcome { result, telemetry, directory } = runtime.block_on(run(config, env));
    // Flushes the last spans. This must happen outside async code and before the runtime shuts down.
    drop(telemetry);
    runtime.shutdown_timeout(Duration::from_secs(1));
    if let Some(directory) = directory {
        directory.keep_locked_until_exit();
    }
    result
}

/// The result of running a node, and the resources that must outlive its tasks.
struct RunOutcome {
    result: anyhow::Result<()>,
    telemetry: Option<Telemetry>,
    directory: Option<DataDir>,
}

impl RunOutcome {
    fn failed(error: impl Into<anyhow::Error>, directory: Option<DataDir>) -> Self {
        RunOutcome { result: Err(error.into()), telemetry: None, directory }
    }
}

async fn run(config: &NodeConfig, env: Env) -> RunOutcome {
    let signals = if config.is_dev { Signals::install_with_hangup() } else { Signals::install() };
    let signals = match signals {
        Ok(signals) => signals,
        Err(error) => return RunOutcome::failed(error, None),
    };
    let opened = match open_directory(config, &env) {
        Ok(opened) => opened,
        Err(error) => return RunOutcome::failed(error, None),
    };
    let node = opened.identity().map(|identity| identity.node);
    let telemetry = match anabranch_telemetry::init(&config.telemetry.options(node)) {
        Ok(telemetry) => telemetry,
        Err(error) => return RunOutcome::failed(error, None),
    };
    let mut directory = None;
    let result = run_in(config, env, signals, opened, &mut directory, telemetry.metrics()).await;
    RunOutcome { result, telemetry: Some(telemetry), directory }
}

async fn run_in(
    config: &NodeConfig,
    env: Env,
    mut signals: Signals,
    opened: Opened,
    kept: &mut Option<DataDir>,
    metrics: Metrics,
) -> anyhow::Result<()> {
    tracing::info!(version = env!("CARGO_PKG_VERSION"), feature_level = config.feature_level, "starting the node");
    anabranch_cli::raise_open_file_limit();
    listeners::warn_of_exposure(config);
    tracing::info!(budget_bytes = config.memory.budget_bytes, "set the memory budget");

    let health = Health::new();
    if opened.identity().is_none() {
        health.unready("cluster", "the directory is empty and the node has not joined a cluster yet");
    }
    let listeners = Listeners::bind(config).await?;

    crate::metrics::register();
    crate::metrics::node_feature_level().set(config.feature_level);
    crate::metrics::node_info(env!("CARGO_PKG_VERSION")).set(1);
    crate::metrics::start_time().set(env.clock.wall().as_millis() as f64 / 1e3);
    env.tasks.spawn("metrics", OnFailure::Log, fold_histograms(env.clone(), metrics.clone()));
    let render = Arc::new(move || metrics.render());
    let mut node = Node::new(env.clone(), config, opened.path(), &listeners, &health, render)?;

    let identified = ensure_identity(config, opened, &listeners, node.transport(), &env);
    let Some(identified) = start_unless_stopped(&mut signals, identified).await else { return Ok(()) };
    let directory = &*kept.insert(identified?);
    health.ready("cluster");

    let start = node.start(config, directory, listeners);
    match start_unless_stopped(&mut signals, start).await {
        Some(started) => {
            let bound = started?;
            listeners::announce_ready(&bound, directory.identity().node, directory.path());
            if config.console && config.roles.has(NodeRole::Gateway) {
                tracing::info!("the web console is at {}", bound.console_url());
            }
            let drain = |deadline| node.drain(deadline);
            run_until_stopped(signals, &env.tasks, &health, config.drain_timeout, drain).await?;
        }
        None => {
            let drain = |deadline| node.drain(deadline);
            drain_unless_signalled(&mut signals, &health, config.drain_timeout, drain).await?;
        }
    }
    Ok(())
}

fn open_directory(config: &NodeConfig, env: &Env) -> anyhow::Result<Opened> {
    if let Some(shortage) = first_start_shortage(config) {
        anyhow::bail!(shortage);
    }
    Ok(match &config.data_dir {
        DataDirChoice::Kept(path) => Opened::at(path)?,
        DataDirChoice::Ephemeral => Opened::ephemeral(&*env.random)?,
    })
}

/// Returns the data directory with an identity. An empty directory first joins or bootstraps a cluster.
async fn ensure_identity(
    config: &NodeConfig,
    opened: Opened,
    listeners: &Listeners,
    transport: &PeerTransport,
    env: &Env,
) -> anyhow::Result<DataDir> {
    let opened = match opened {
        Opened::Member(directory) => reset_if_removed(config, directory, listeners.bound()?, transport, env).await?,
        empty => empty,
    };
    let empty = match opened {
        Opened::Member(directory) => return Ok(directory),
        Opened::Empty(empty) => empty,
    };

    let waiting = env.in_group("waiting");
    if let Some(listener) = listeners.clone_peer_listener()? {
        let member_calls = MemberCalls::default();
        serve_without_cluster(transport, &empty, listener, member_calls.clone(), &waiting)?;
        member_calls.check(config, empty.path(), env).await?;
    }
    let joined = join_or_bootstrap(config, empty, listeners.bound()?, transport, env).await;
    if let Err(left) = waiting.tasks.shutdown(JOIN_SERVER_SHUTDOWN_TIMEOUT).await {
        tracing::debug!(%left, "cancelled in-flight join requests");
    }
    Ok(joined?)
}

async fn fold_histograms(env: Env, metrics: Metrics) {
    while env.after(FOLD_INTERVAL).await {
        metrics.fold();
    }
}
