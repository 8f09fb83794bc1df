//! Flags of `anabranch agent`.

use anabranch_telemetry::{LogFilter, LogFormat};
use clap::Args;
use clap::builder::BoolishValueParser;
use std::net::SocketAddr;
use std::path::PathBuf;

/// Flags of `anabranch agent`.
#[derive(Debug, Clone, Args)]
pub struct AgentArgs {
    /// Configuration file in the format of the Kinesis Agent's agent.json.
    #[arg(long, env = "ANABRANCH_CONFIG", value_name = "FILE")]
    pub config: PathBuf,
    /// URL of a node, or several separated by commas [default: kinesis.endpoint in the configuration].
    #[arg(long, env = "ANABRANCH_ENDPOINT", value_name = "URL")]
    pub endpoint: Option<String>,
    /// File that stores the read positions [default: checkpointFile in the configuration, or else
    /// /var/lib/anabranch-agent/checkpoints.json].
    #[arg(long, env = "ANABRANCH_CHECKPOINT_FILE", value_name = "FILE")]
    pub checkpoint_file: Option<PathBuf>,
    /// Serve Prometheus metrics at this address, without authentication. Port 0 picks a free port.
    #[arg(long, env = "ANABRANCH_METRICS_LISTEN", value_name = "ADDRESS")]
    pub metrics_listen: Option<SocketAddr>,
    /// Validate the configuration, print its flows and its ignored options, and exit.
    #[arg(long, env = "ANABRANCH_CHECK", value_parser = BoolishValueParser::new())]
    pub check: bool,
    /// Log filter: a comma-separated list of LEVEL or TARGET=LEVEL. Logs go to stderr.
    #[arg(long, env = "ANABRANCH_LOG_FILTER", value_name = "FILTER", default_value = "info")]
    pub log_filter: LogFilter,
    /// Log format: text or json.
    #[arg(long, env = "ANABRANCH_LOG_FORMAT", value_name = "FORMAT", default_value_t = LogFormat::Text)]
    pub log_format: LogFormat,
}
