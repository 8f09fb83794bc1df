//! Reads the Kinesis Agent's `agent.json`, and the flows in the `agent.d` directory next to it.

mod flow;
mod section;

pub(crate) use flow::{FlowConfig, PartitionKeys};

use anabranch_client::{Client, ClientConfig, Credentials, Role, node_url};
use anabranch_types::{bytes_without_bom, read_small};
use regex::bytes::{Captures, Regex};
use section::Section;
use serde_json::Value;
use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::Duration;

const CHECKPOINT_FILE_DEFAULT: &str = "/var/lib/anabranch-agent/checkpoints.json";
const FILE_BYTES_MAX: usize = 1 << 20;

const STATIC_CREDENTIALS: &str = "the agent uses awsAccessKeyId and awsSecretAccessKey, or the AWS_* variables";
const AUTOMATIC: &str = "the agent manages batches, connections and retries itself";
/// The prefixes of the Kinesis Agent's top-level options that have no effect here, and why.
const UNSUPPORTED: &[(&str, &str)] = &[
    ("cloudwatch.", "the agent does not call CloudWatch; use --metrics-listen"),
    ("firehose.", "the agent does not send to Firehose"),
    ("assumeRoleExternalId", "it needs assumeRoleARN"),
    ("sts.", "the agent assumes a role at kinesis.endpoint"),
    ("userDefinedCredentialsProvider", STATIC_CREDENTIALS),
    ("log.", "the agent logs to stderr; use --log-filter and --log-format"),
    ("checkpointTimeToLiveDays", "a checkpoint is kept as long as its file exists"),
    ("maxSendingThreads", AUTOMATIC),
    ("sendingThreads", AUTOMATIC),
    ("maxConnections", AUTOMATIC),
    ("connectionT", AUTOMATIC),
    ("socketTimeoutMillis", AUTOMATIC),
    ("useTcpKeepAlive", AUTOMATIC),
    ("useHttpGzip", AUTOMATIC),
];

/// The configuration cannot be read or is invalid.
#[derive(Debug, thiserror::Error)]
#[error("{}: {reason}", file.display())]
pub struct ConfigError {
    file: PathBuf,
    reason: String,
}

/// Command-line values that replace those of the file.
#[derive(Debug, Clone, Default)]
pub struct Overrides {
    /// Replaces `kinesis.endpoint`.
    pub endpoint: Option<String>,
    /// Replaces `checkpointFile`.
    pub checkpoint_file: Option<PathBuf>,
    /// Replaces `awsAccessKeyId` and `awsSecretAccessKey`.
    pub credentials: Option<Credentials>,
    /// Replaces `assumeRoleARN` and `assumeRoleExternalId`.
    pub role: Option<Role>,
    /// Replaces `kinesis.region`.
    pub region: Option<String>,
    /// Applies unless a variable names a file.
    pub ca_file: Option<PathBuf>,
}

/// A validated configuration.
pub struct Config {
    pub(crate) client: Client,
    endpoints: Vec<String>,
    pub(crate) checkpoint_file: PathBuf,
    pub(crate) shutdown_timeout: Duration,
    pub(crate) flows: Vec<FlowConfig>,
    warnings: Vec<String>,
}

impl Config {
    /// Reads and validates the configuration. It does not touch the network, the flows' files or the checkpoints.
    ///
    /// # Errors
    /// [`ConfigError`] names the file and the option.
    pub fn load(path: &Path, overrides: &Overrides) -> Result<Self, ConfigError> {
        let in_file = |file: &Path| {
            let file = file.to_owned();
            move |reason| ConfigError { file, reason }
        };
        let json = read_json(path).map_err(in_file(path))?;
        let credentials = overrides.credentials.clone().or_else(|| followed_key(path, json.clone()));
        let mut config = Config::parse(json, &Overrides { credentials, ..overrides.clone() }).map_err(in_file(path))?;

        let directory = path.with_file_name("agent.d");
        for file in json_files(&directory).map_err(|error| error.to_string()).map_err(in_file(&directory))? {
            config.add_flows_of(&file).map_err(in_file(&file))?;
        }
        config.check_flows().map_err(in_file(path))?;
        Ok(config)
    }

    /// One message for each option that is ignored.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// The URLs of the nodes.
    pub fn endpoints(&self) -> &[String] {
        &self.endpoints
    }

    /// One line for each flow, with its pattern and its stream.
    pub fn summary(&self) -> String {
        self.flows.iter().map(|flow| format!("{} -> {}\n", flow.path.display(), flow.stream.as_str())).collect()
    }

    fn parse(json: Value, overrides: &Overrides) -> Result<Self, String> {
        let mut top = Section::new(String::new(), json)?;
        let checkpoint_file = overrides.checkpoint_file.clone().or(top.text("checkpointFile")?.map(PathBuf::from));
        let checkpoint_file = checkpoint_file.unwrap_or_else(|| CHECKPOINT_FILE_DEFAULT.into());
        let endpoints = endpoints(&mut top, overrides)?;
        let mut config = Config {
            client: client(&mut top, endpoints.clone(), overrides)?,
            endpoints,
            checkpoint_file: std::path::absolute(checkpoint_file)
                .map_err(|error| format!("checkpointFile: {error}"))?,
            shutdown_timeout: top.millis("shutdownTimeoutMillis", 0)?.unwrap_or(Duration::from_secs(10)),
            flows: Vec::new(),
            warnings: Vec::new(),
        };
        config.add_flows(&mut top)?;
        top.finish(UNSUPPORTED, &mut config.warnings);
        Ok(config)
    }

    fn add_flows_of(&mut self, file: &Path) -> Result<(), String> {
        let known = self.warnings.len();
        let mut top = Section::new(String::new(), read_json(file)?)?;
        self.add_flows(&mut top)?;
        top.finish(&[("", "files in agent.d can only add flows")], &mut self.warnings);
        for warning in &mut self.warnings[known..] {
            *warning = format!("{}: {warning}", file.display());
        }
        Ok(())
    }

    fn add_flows(&mut self, top: &mut Section) -> Result<(), String> {
        for section in top.sections("flows")? {
            self.flows.extend(FlowConfig::parse(section, &mut self.warnings)?);
        }
        Ok(())
    }

    fn check_flows(&self) -> Result<(), String> {
        if self.flows.is_empty() {
            let rule = "flows must have an entry with filePattern and kinesisStream";
            return Err([rule]
                .into_iter()
                .chain(self.warnings.iter().map(String::as_str))
                .collect::<Vec<_>>()
                .join("\n"));
        }
        let name = self.checkpoint_file.file_name().unwrap_or_default().to_string_lossy();
        let mut ids = HashSet::new();
        for flow in &self.flows {
            let pattern = flow.path.display();
            let stream = flow.stream.as_str();
            if !ids.insert(flow.id()) {
                return Err(format!("two flows send {pattern} to {stream}; remove one"));
            }
            let matches = ["", ".tmp"].iter().any(|suffix| flow.pattern.matches(&format!("{name}{suffix}")));
            if matches && self.checkpoint_file.parent() == Some(&flow.pattern.directory) {
                return Err(format!("the filePattern {pattern} matches the checkpointFile; move that elsewhere"));
            }
        }
        Ok(())
    }
}

fn endpoints(top: &mut Section, overrides: &Overrides) -> Result<Vec<String>, String> {
    let endpoint = overrides.endpoint.clone().or(top.text("kinesis.endpoint")?);
    let endpoint = endpoint.ok_or("kinesis.endpoint is required: set it or --endpoint to the URL of a node")?;
    endpoint.split(',').map(|url| node_url("kinesis.endpoint", url)).collect()
}

fn client(top: &mut Section, urls: Vec<String>, overrides: &Overrides) -> Result<Client, String> {
    let mut config = ClientConfig::from_env(urls).map_err(|error| error.to_string())?;
    config.region = overrides.region.clone().or(top.text("kinesis.region")?).unwrap_or(config.region);
    config.ca_file = config.ca_file.or(overrides.ca_file.clone());
    config.credentials = overrides.credentials.clone().or(key(top)?).or(config.credentials);
    if let Some(role) = overrides.role.clone().or(role(top)?) {
        config.credentials = Some(Credentials::assume_role(role, config.credentials));
    }
    Client::new(config).map_err(|error| error.to_string())
}

fn key(top: &mut Section) -> Result<Option<Credentials>, String> {
    match (top.text("awsAccessKeyId")?, top.text("awsSecretAccessKey")?) {
        (Some(id), Some(secret)) => Ok(Some(Credentials::new(id, secret))),
        (None, None) => Ok(None),
        _ => Err("awsAccessKeyId and awsSecretAccessKey must be set together".to_owned()),
    }
}

/// The agent never exits for a rejected key, so it must find the new one by itself. `json` is the content of `path`.
fn followed_key(path: &Path, json: Value) -> Option<Credentials> {
    let key_in = |json| key(&mut Section::new(String::new(), json).ok()?).ok()?;
    let path = path.is_file().then(|| path.to_owned())?;
    Some(key_in(json)?.reloaded_by(move || key_in(read_json(&path).ok()?)))
}

fn role(top: &mut Section) -> Result<Option<Role>, String> {
    let Some(mut role) = top.text("assumeRoleARN")?.map(Role::new) else { return Ok(None) };
    role.session_name = "AWSKinesisAgent".to_owned();
    role.external_id = top.text("assumeRoleExternalId")?;
    // A file that was written for AWS must work against a cluster without roles.
    role.is_optional = true;
    Ok(Some(role))
}

fn json_files(directory: &Path) -> std::io::Result<Vec<PathBuf>> {
    if !directory.is_dir() {
        return Ok(Vec::new());
    }
    let mut files = directory.read_dir()?.map(|entry| Ok(entry?.path())).collect::<std::io::Result<Vec<_>>>()?;
    files.retain(|file| file.extension().is_some_and(|extension| extension == "json"));
    files.sort();
    Ok(files)
}

fn read_json(path: &Path) -> Result<Value, String> {
    let read = std::fs::File::open(path).and_then(|file| read_small(file, FILE_BYTES_MAX));
    parse_json(&read.map_err(|error| format!("cannot read the file: {error}"))?)
}

/// Parses JSON with an optional BOM and comments. Comments become spaces, which preserves the positions in errors.
fn parse_json(bytes: &[u8]) -> Result<Value, String> {
    static TOKEN: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r#"(?s-u)"(?:[^"\\]|\\.)*"|(//[^\r\n]*|/\*.*?\*/)"#).expect("valid"));
    if bytes.contains(&0) {
        return Err("the file contains NUL bytes; save it as UTF-8".to_owned());
    }
    let blank = |token: &Captures<'_>| -> Vec<u8> {
        token[0].iter().map(|byte| if token.get(1).is_none() || *byte == b'\n' { *byte } else { b' ' }).collect()
    };
    let json = TOKEN.replace_all(bytes_without_bom(bytes), blank);
    serde_json::from_slice(&json).map_err(|error| format!("invalid JSON: {error}"))
}

#[cfg(test)]
pub(crate) mod tests;
