//! `anabranch agent`: ship files to streams until a stop signal.

use crate::cli::AgentArgs;
use crate::config::TelemetryConfig;
use crate::open_files;
use crate::run::Signals;
use anabranch_agent::{Agent, Config, Overrides, serve_metrics};
use anabranch_telemetry::Metrics;
use anyhow::Context;
use std::io::Write;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::Notify;

/// The threads that read and convert files, sync checkpoints and resolve host names.
const BLOCKING_THREADS_MAX: usize = 8;

/// Runs the agent, or only checks its configuration.
///
/// # Errors
/// The configuration is invalid, the agent failed, or a second signal interrupted its shutdown.
pub fn run(args: AgentArgs) -> anyhow::Result<()> {
    let overrides = Overrides { endpoint: args.endpoint, checkpoint_file: args.checkpoint_file };
    let config = Config::load(&args.config, &overrides)?;
    if args.check {
        let warnings: String = config.warnings().iter().map(|warning| format!("warning: {warning}\n")).collect();
        return Ok(write!(std::io::stdout(), "{}{warnings}", config.summary())?);
    }
    let logs = TelemetryConfig { log_filter: args.log_filter, log_format: args.log_format, otlp_endpoint: None };
    let telemetry = anabranch_telemetry::init(&logs.options(None))?;
    for warning in config.warnings() {
        tracing::warn!("{warning}");
    }
    open_files::raise_limit();
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_all().max_blocking_threads(BLOCKING_THREADS_MAX).build()?;
    let result = runtime.block_on(ship(config, args.metrics_listen, telemetry.metrics()));
    runtime.shutdown_timeout(Duration::from_secs(1));
    result
}

async fn ship(config: Config, metrics_listen: Option<SocketAddr>, metrics: Metrics) -> anyhow::Result<()> {
    let (mut signals, stop) = (Signals::install()?, Notify::new());
    let (mut ready, mut listener) = ("anabranch agent ready".to_owned(), None);
    if let Some(address) = metrics_listen {
        let bound = TcpListener::bind(address).await.with_context(|| format!("cannot listen on {address}"))?;
        ready += &format!(" metrics=http://{}/metrics", bound.local_addr()?);
        listener = Some(bound);
    }
    let running = async {
        let agent = Agent::open(config).await?;
        // A closed stdout must not stop the agent.
        let _ = writeln!(std::io::stdout(), "{ready}");
        agent.run(stop.notified()).await
    };
    let serving = async {
        serve_metrics(listener?, || metrics.render()).await;
        Some(())
    };
    let second_signal = async {
        let signal = signals.next().await;
        tracing::info!(%signal, "stopping the agent");
        stop.notify_one();
        signals.next().await
    };
    tokio::select! {
        result = running => Ok(result?),
        Some(()) = serving => anyhow::bail!("the metrics endpoint stopped"),
        signal = second_signal => anyhow::bail!("stopped by a second {signal} before the checkpoints were saved"),
    }
}
