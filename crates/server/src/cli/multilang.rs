//! Flags of `anabranch multilang`.

use anabranch_telemetry::{LogFilter, LogFormat};
use clap::Args;
use std::path::PathBuf;

/// Flags of `anabranch multilang`.
#[derive(Debug, Clone, Args)]
pub struct MultilangArgs {
    /// Properties file in the format of KCL's MultiLangDaemon.
    #[arg(short, long, env = "ANABRANCH_PROPERTIES_FILE", value_name = "FILE")]
    pub properties_file: PathBuf,
    /// URL of a node, or several separated by commas [default: kinesisEndpoint in the properties file].
    #[arg(long, env = "ANABRANCH_ENDPOINT", value_name = "URL")]
    pub endpoint: Option<String>,
    /// Log filter: a comma-separated list of LEVEL or TARGET=LEVEL. Logs go to stderr.
    #[arg(long, env = "ANABRANCH_LOG_FILTER", value_name = "FILTER", default_value = "info")]
    pub log_filter: LogFilter,
    /// Log format: text or json.
    #[arg(long, env = "ANABRANCH_LOG_FORMAT", value_name = "FORMAT", default_value_t = LogFormat::Text)]
    pub log_format: LogFormat,
}
