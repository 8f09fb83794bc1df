//! Telemetry options.

use crate::{EnterSpans, LogFilter, OtlpEndpoint};
use std::str::FromStr;

/// How telemetry behaves for the whole process.
#[derive(Debug, Clone)]
pub struct TelemetryOptions {
    pub log_filter: LogFilter,
    pub log_format: LogFormat,
    /// The OTLP/gRPC collector for spans. With `None`, the `OTEL_` variables select it or leave traces off.
    pub otlp_endpoint: Option<OtlpEndpoint>,
    /// The traces' `service.name`, unless the environment overrides it.
    pub service_name: String,
    /// The traces' `service.instance.id`, unless the environment overrides it. `None` uses the pid and host name.
    pub node: Option<String>,
    /// Targets of long-lived spans that appear in logs but not in traces.
    pub untraced_targets: &'static [&'static str],
    pub enter_deferred_spans: EnterSpans,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum LogFormat {
    /// Human-readable text.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the log format must be text or json, not {0:?}")]
pub struct UnknownLogFormat(pub String);

impl FromStr for LogFormat {
    type Err = UnknownLogFormat;

    fn from_str(text: &str) -> Result<Self, UnknownLogFormat> {
        match text {
            "text" => Ok(LogFormat::Text),
            "json" => Ok(LogFormat::Json),
            other => Err(UnknownLogFormat(other.chars().take(64).collect())),
        }
    }
}

impl std::fmt::Display for LogFormat {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            LogFormat::Text => "text",
            LogFormat::Json => "json",
        })
    }
}
