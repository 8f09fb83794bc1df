//! The options and values that several commands share.

use crate::output::note;
use crate::profile::{Profile, Site};
use anabranch_client::{Client, ClientConfig};
use anabranch_runtime::{DeferredSpan, TASK_SPAN_TARGET};
use anabranch_telemetry::{LogFilter, LogFormat, Telemetry, TelemetryError, TelemetryOptions};
use anabranch_types::ShardId;
use clap::{Args, ValueEnum};
use std::ffi::OsString;

const DEFAULT_ENDPOINT: &str = "http://127.0.0.1:4567";
/// The variables from which AWS's tools take the endpoint of Kinesis, in their order of precedence.
const AWS_ENDPOINT_VARIABLES: [&str; 2] = ["AWS_ENDPOINT_URL_KINESIS", "AWS_ENDPOINT_URL"];

#[derive(Debug, Clone, Args)]
pub(crate) struct Connection {
    /// URLs of nodes, separated by commas. The first that works is used [default: http://127.0.0.1:4567].
    #[arg(long, env = "ANABRANCH_ENDPOINT", value_name = "URL")]
    #[arg(alias = "endpoint-url", global = true, value_delimiter = ',', display_order = 100)]
    endpoint: Vec<String>,
    /// PEM file of certificate authorities to trust in addition to the system's [default: AWS_CA_BUNDLE].
    #[arg(long, env = "ANABRANCH_CA_FILE", value_name = "FILE", global = true, display_order = 101)]
    ca_file: Option<OsString>,
    #[command(flatten)]
    profile: Profile,
}

impl Connection {
    pub async fn open(self) -> anyhow::Result<Client> {
        connect(self.config()?).await
    }

    pub fn config(self) -> anyhow::Result<ClientConfig> {
        let site = self.profile.site()?;
        let urls = or_default_endpoint(self.endpoint, &site);
        let mut config = ClientConfig::from_env(urls.iter().map(|url| url.trim()).filter(|url| !url.is_empty()))?;
        config.ca_file = self.ca_file.filter(|path| !path.is_empty()).map(Into::into).or(config.ca_file);
        config.credentials = self.profile.credentials()?;
        site.apply(&mut config);
        crate::hints::note_region(&config.region);
        Ok(config)
    }
}

/// Fails at once if no endpoint is reachable, or none is a node. Later failures are retried.
pub(crate) async fn connect(config: ClientConfig) -> anyhow::Result<Client> {
    let client = Client::new(config)?;
    client.verify().await?;
    Ok(client)
}

/// Returns `urls`, or else the profile's, or else the default. It warns if AWS's tools use another endpoint than that.
pub(crate) fn or_default_endpoint(urls: Vec<String>, site: &Site) -> Vec<String> {
    if let Some(chosen) = site.endpoint_unless(Some(&urls.join(","))) {
        return chosen.split(',').map(str::to_owned).collect();
    }
    // A blank value is an error, and must not select the local node.
    if !urls.is_empty() {
        return urls;
    }

    site.warn_of_default(DEFAULT_ENDPOINT);
    if let Some(warning) = ignored_endpoint(&[DEFAULT_ENDPOINT], |name| std::env::var(name).ok()) {
        note(&format!("WARNING: {warning}"));
    }
    vec![DEFAULT_ENDPOINT.to_owned()]
}

/// A warning if the variables of AWS's tools name an endpoint that is not among `used`.
pub(crate) fn ignored_endpoint(used: &[&str], variable: impl Fn(&str) -> Option<String>) -> Option<String> {
    let set = |name| Some((name, variable(name).filter(|url| !url.trim().is_empty())?));
    let (name, url) = AWS_ENDPOINT_VARIABLES.into_iter().find_map(set)?;
    used.iter().all(|used| !is_same_endpoint(used, &url)).then(|| {
        format!(
            "this command uses {} and ignores {name}={url}; choose a node with --endpoint or ANABRANCH_ENDPOINT",
            used.join(",")
        )
    })
}

pub(crate) fn is_same_endpoint(one: &str, other: &str) -> bool {
    let plain =
        |url: &str| url.trim().trim_end_matches('/').to_ascii_lowercase().replace("//localhost:", "//127.0.0.1:");
    plain(one) == plain(other)
}

/// An empty variable counts as unset.
pub(crate) fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct Listing {
    /// Output format.
    #[arg(short, long, env = "ANABRANCH_OUTPUT", value_name = "FORMAT")]
    #[arg(value_enum, default_value_t = ListingFormat::Text)]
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
            enter_deferred_spans: DeferredSpan::enter_all,
        })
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

    #[test]
    fn only_an_aws_endpoint_that_differs_from_the_default_gets_a_warning() {
        let warning = |kinesis: &str, all: &str| {
            ignored_endpoint(&[DEFAULT_ENDPOINT], |name| {
                Some(if name.ends_with("KINESIS") { kinesis } else { all }.to_owned())
            })
        };
        assert_eq!(warning("", ""), None);
        assert_eq!(warning("http://localhost:4567/", "http://s3:9000"), None);
        assert!(warning("http://a:1", "").is_some_and(|text| text.contains("AWS_ENDPOINT_URL_KINESIS=http://a:1")));
        assert!(warning("", "http://a:1").is_some_and(|text| text.contains("AWS_ENDPOINT_URL=http://a:1")));
    }
}
