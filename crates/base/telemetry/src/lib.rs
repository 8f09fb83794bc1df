//! Logs on stderr, traces over OTLP and metrics for Prometheus.
//!
//! Other crates use only `tracing`, [`declare_metrics`], the names in [`fields`] and the functions that carry a trace
//! across processes, such as [`continue_trace`]. No other crate names OpenTelemetry.
//!
//! A request never waits for a collector or for the reader of stderr. This crate renders metrics but does not serve
//! them. Start with [`init`].

mod conventions;
mod declare;
mod deferred_spans;
mod escaping;
mod exporter;
mod false_alarms;
pub mod fields;
mod log_filter;
mod logs;
mod metrics;
mod options;
mod otlp_endpoint;
mod panics;
mod process;
mod propagators;
mod rate_limit;
mod sampler;
mod trace_context;
mod trace_ids;
mod trace_settings;
mod traces;
mod variables;
mod write_traces;

pub use conventions::{OTHER, RpcSystem, record_failure, record_response, record_rpc, record_stream};
pub use declare::GaugeGuard;
pub use deferred_spans::EnterSpans;
pub use log_filter::{InvalidLogFilter, LogFilter};
pub use logs::{end_logs, stderr_is_writable};
pub use metrics::{BYTES_BUCKETS, COUNT_BUCKETS, Metrics, SECONDS_BUCKETS, describe as describe_metrics};
pub use options::{LogFormat, TelemetryOptions, UnknownLogFormat};
pub use otlp_endpoint::{InvalidOtlpEndpoint, OtlpEndpoint};
pub use trace_context::{
    Traffic, carries_trace, continue_trace, is_in_trace, keep_if_traced, propagate_trace, trace_only_first_reads,
};
pub use write_traces::{WriteTrace, WriteTraces};

use logs::LogWriter;
use std::time::Duration;
use trace_settings::TraceSettings;
use tracing_subscriber::Registry;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use variables::Variables;

/// How long the process waits on exit for its last spans to reach the collector.
pub const FLUSH_DEADLINE: Duration = Duration::from_secs(2);

/// Telemetry could not be started.
#[derive(Debug, thiserror::Error)]
pub enum TelemetryError {
    #[error(transparent)]
    LogFilter(#[from] InvalidLogFilter),
    /// The exporter cannot be created, for example because the machine has no trusted certificates.
    #[error("cannot export traces to {endpoint}: {reason}")]
    Exporter { endpoint: OtlpEndpoint, reason: String },
    /// Telemetry can be started only once per process.
    #[error("telemetry is already started in this process")]
    AlreadyStarted,
}

/// Running telemetry.
///
/// Dropping it flushes spans for up to [`FLUSH_DEADLINE`] and then calls [`end_logs`]. Drop it outside async code,
/// while the runtime that started it is still alive.
#[derive(Debug)]
#[must_use = "dropping it ends telemetry"]
pub struct Telemetry {
    traces: Option<traces::Traces>,
    metrics: Metrics,
}

impl Telemetry {
    pub fn metrics(&self) -> Metrics {
        self.metrics.clone()
    }
}

impl Drop for Telemetry {
    fn drop(&mut self) {
        if let Some(traces) = self.traces.take() {
            traces.flush(FLUSH_DEADLINE);
        }
        end_logs();
    }
}

/// Starts logs, traces and metrics for the process, and installs a panic hook that logs.
///
/// With an OTLP endpoint, call it inside the async runtime. An unreachable collector never blocks the node: spans wait
/// in a bounded queue and are dropped when it is full.
///
/// # Errors
/// [`TelemetryError`] if the exporter cannot be created or telemetry is already started.
pub fn init(options: &TelemetryOptions) -> Result<Telemetry, TelemetryError> {
    let (lines, log_writer) = LogWriter::start(std::io::stderr());
    let log_layer = logs::layer::<Registry>(options, lines)?;

    let lookup = |name: &str| std::env::var_os(name).map(|value| value.to_string_lossy().into_owned());
    let mut variables = Variables::new(&lookup);
    let settings = TraceSettings::resolve(options.otlp_endpoint.as_ref(), &mut variables);
    let mut warnings = variables.warnings;
    let traces = match settings.map(|settings| traces::start(settings, options, &mut warnings)).transpose() {
        // Only the environment requested traces, which must not keep a node from starting.
        Err(error) if options.otlp_endpoint.is_none() => {
            warnings.push(error.to_string());
            None
        }
        started => started?,
    };

    let registry = tracing_subscriber::registry().with(log_layer);
    // Do not add the trace layer as an `Option`. `None` counts as a layer without a filter, which enables every span.
    let installed = match &traces {
        Some(traces) => registry.with(traces.layer(options.untraced_targets)).try_init(),
        None => registry.try_init(),
    };
    installed.map_err(|_| TelemetryError::AlreadyStarted)?;
    log_writer.install();

    if let Err(error) = rate_limit::RATE_LIMIT.start() {
        tracing::error!(%error, "cannot start a thread, so log lines above the rate limit stay suppressed until exit");
    }
    warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    if let Some(traces) = &traces {
        traces.enable();
    }
    let metrics = Metrics::install().ok_or(TelemetryError::AlreadyStarted)?;
    panics::log_panics();
    Ok(Telemetry { traces, metrics })
}
