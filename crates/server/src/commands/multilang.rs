//! `anabranch multilang`: run KCL record processors until a stop signal.

use crate::cli::MultilangArgs;
use crate::config::TelemetryConfig;
use crate::open_files;
use crate::run::Signals;
use anabranch_multilang::{Config, Daemon};
use std::io::Write;
use std::time::Duration;
use tokio::sync::Notify;

/// Runs the daemon.
///
/// # Errors
/// The properties file is invalid, the daemon or a processor failed, or a second signal interrupted the shutdown.
pub fn run(args: MultilangArgs) -> anyhow::Result<()> {
    let config = Config::load(&args.properties_file, args.endpoint.as_deref())?;
    let logs = TelemetryConfig { log_filter: args.log_filter, log_format: args.log_format, otlp_endpoint: None };
    let _telemetry = anabranch_telemetry::init(&logs.options(None))?;
    for warning in config.warnings() {
        tracing::warn!("{warning}");
    }
    open_files::raise_limit();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let result = runtime.block_on(work(config));
    runtime.shutdown_timeout(Duration::from_secs(1));
    result
}

async fn work(config: Config) -> anyhow::Result<()> {
    let (mut signals, stop) = (Signals::install()?, Notify::new());
    let running = async {
        let daemon = Daemon::join(config).await?;
        // A closed stdout must not stop the daemon.
        let _ = writeln!(std::io::stdout(), "anabranch multilang ready");
        daemon.run(stop.notified()).await
    };
    let second_signal = async {
        let signal = signals.next().await;
        tracing::info!(%signal, "stopping the processors");
        stop.notify_one();
        signals.next().await
    };
    tokio::select! {
        result = running => Ok(result?),
        signal = second_signal => anyhow::bail!("stopped by a second {signal} before the processors had shut down"),
    }
}
