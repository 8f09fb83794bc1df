//! The options and values that several commands share.

use anabranch_client::{Client, ClientConfig, Error, Start};
use anabranch_runtime::TASK_SPAN_TARGET;
use anabranch_telemetry::{LogFilter, LogFormat, Telemetry, TelemetryError, TelemetryOptions};
use anabranch_types::ShardId;
use clap::{Args, ValueEnum};
use std::ffi::OsString;
use std::time::{SystemTime, UNIX_EPOCH};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// The value name of `--from`.
pub(crate) const FROM: &str = "start|now|TIME|DURATION";

#[derive(Debug, Args)]
pub(crate) struct Connection {
    /// URLs of nodes, separated by commas. The first that works is used.
    #[arg(long, env = "ANABRANCH_ENDPOINT", value_name = "URL", default_value = "http://127.0.0.1:4567")]
    #[arg(global = true, value_delimiter = ',', display_order = 100)]
    endpoint: Vec<String>,
    /// PEM file of certificate authorities to trust in addition to the system's [default: AWS_CA_BUNDLE].
    #[arg(long, env = "ANABRANCH_CA_FILE", value_name = "FILE", global = true, display_order = 101)]
    ca_file: Option<OsString>,
}

impl Connection {
    /// Fails at once if no endpoint is reachable. Later failures are retried.
    pub async fn open(self) -> Result<Client, Error> {
        let urls = self.endpoint.iter().map(|url| url.trim()).filter(|url| !url.is_empty());
        let mut config = ClientConfig::from_env(urls)?;
        config.ca_file = self.ca_file.filter(|path| !path.is_empty()).map(Into::into).or(config.ca_file);
        let client = Client::new(config)?;
        client.connect().await?;
        Ok(client)
    }
}

#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct Listing {
    /// Output format.
    #[arg(long, env = "ANABRANCH_OUTPUT", value_name = "FORMAT", value_enum, default_value_t = ListingFormat::Text)]
    pub output: ListingFormat,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum ListingFormat {
    /// Human-readable text.
    Text,
    /// One JSON document.
    Json,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct LogArgs {
    /// Log filter: a comma-separated list of LEVEL or TARGET=LEVEL. Logs go to stderr.
    #[arg(long, env = "ANABRANCH_LOG_FILTER", value_name = "FILTER", default_value = "info")]
    log_filter: LogFilter,
    /// Log format: text or json.
    #[arg(long, env = "ANABRANCH_LOG_FORMAT", value_name = "FORMAT", default_value_t = LogFormat::Text)]
    log_format: LogFormat,
}

impl LogArgs {
    pub fn start(self) -> Result<Telemetry, TelemetryError> {
        anabranch_telemetry::init(&TelemetryOptions {
            log_filter: self.log_filter,
            log_format: self.log_format,
            otlp_endpoint: None,
            service_name: "anabranch".to_owned(),
            node: None,
            untraced_targets: &[TASK_SPAN_TARGET],
        })
    }
}

/// Parses the value of `--from`.
pub(crate) fn start(text: &str) -> Result<Start, String> {
    start_at(text.trim(), SystemTime::now())
}

fn start_at(text: &str, now: SystemTime) -> Result<Start, String> {
    match text.to_ascii_lowercase().as_str() {
        "start" | "oldest" | "trim_horizon" => return Ok(Start::Oldest),
        "now" | "latest" => return Ok(Start::Latest),
        _ => {}
    }
    let ago = |span| now.checked_sub(span).unwrap_or(UNIX_EPOCH);
    let time = OffsetDateTime::parse(&text.replacen(' ', "T", 1), &Rfc3339).map(SystemTime::from);
    match time.ok().or_else(|| humantime::parse_duration(text).ok().map(ago)) {
        Some(time) if time > now => Err("this time is in the future".to_owned()),
        Some(time) => Ok(Start::At(time.max(UNIX_EPOCH))),
        None => {
            Err("use start, now, a time with a zone such as 2026-01-02T15:04:05Z, or an age such as 15m".to_owned())
        }
    }
}

/// Parses a shard's ID or its number.
pub(crate) fn shard(text: &str) -> Result<String, String> {
    let shard = text.parse().map(ShardId).ok().or_else(|| ShardId::parse(text).ok());
    shard
        .map(|shard| shard.to_string())
        .ok_or_else(|| "use an ID such as shardId-000000000003, or its number".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn a_start_is_a_word_a_time_with_a_zone_or_an_age() {
        let at = |seconds| UNIX_EPOCH + Duration::from_secs(seconds);
        let parse = |text| start_at(text, at(7_200));
        assert_eq!((parse("start"), parse("NOW")), (Ok(Start::Oldest), Ok(Start::Latest)));
        for text in ["1h", "30m 30min", "1970-01-01T01:00:00Z", "1970-01-01 03:00:00+02:00"] {
            assert_eq!(parse(text), Ok(Start::At(at(3_600))), "{text}");
        }
        for text in ["500years", "0001-01-01T00:00:00Z"] {
            assert_eq!(parse(text), Ok(Start::At(UNIX_EPOCH)), "{text}");
        }
        for text in ["", "15", "-1h", "1970-01-01T01:00:00", "01/02/1970", "1970-01-02T00:00:00Z"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
