//! Reads the properties file of MultiLangDaemon.

use anabranch_client::{ClientConfig, ConsumerConfig, Start, node_url};
use anabranch_types::{BOM, read_small, without_bom};
use java_properties::{Line, LineContent, PropertiesIter};
use std::collections::BTreeMap;
use std::fs::File;
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

const FILE_BYTES_MAX: usize = 1 << 20;

/// An unreadable or invalid properties file.
#[derive(Debug, thiserror::Error)]
#[error("{}: {problem}", path.display())]
pub struct ConfigError {
    path: PathBuf,
    problem: String,
}

#[derive(Debug, Clone)]
pub struct Config {
    pub(crate) client: ClientConfig,
    pub(crate) consumer: ConsumerConfig,
    pub(crate) processor: ProcessorConfig,
    /// The lease table of the KCL application that the group replaces.
    pub(crate) table: String,
    pub(crate) shutdown_grace: Duration,
    warnings: Vec<String>,
}

/// How each record processor is started and called.
#[derive(Debug, Clone)]
pub(crate) struct ProcessorConfig {
    pub program: String,
    pub arguments: Vec<String>,
    /// The start in the file. It is assumed for a shard without a checkpoint if the node does not report one.
    pub start: Start,
    /// The idle time after which the processor receives an empty batch.
    pub empty_batch_after: Option<Duration>,
    pub response_timeout: Option<Duration>,
    /// The interval of the warnings about an unfinished action.
    pub warn_after: Duration,
    /// Whether the processor's own output is copied unchanged instead of logged.
    pub is_output_raw: bool,
}

impl Config {
    /// Reads a properties file. `endpoint` overrides its `kinesisEndpoint`. Credentials come from the environment.
    ///
    /// # Errors
    /// If the file is unreadable, a required key is missing, or a value is invalid.
    pub fn load(path: &Path, endpoint: Option<&str>) -> Result<Self, ConfigError> {
        let config = match File::open(path).and_then(|file| read_small(file, FILE_BYTES_MAX)) {
            Ok(bytes) => Config::parse(&bytes, endpoint),
            Err(error) => Err(format!("cannot read the file: {error}")),
        };
        config.map_err(|problem| ConfigError { path: path.to_owned(), problem })
    }

    /// The daemon's own connection. The processors do not receive its credentials.
    pub fn client_mut(&mut self) -> &mut ClientConfig {
        &mut self.client
    }

    /// Copies the processors' own output to this process's stdout and stderr, instead of logging it.
    pub fn pass_output_through(&mut self) {
        self.processor.is_output_raw = true;
    }

    /// The consumer group that `applicationName` names.
    pub fn group(&self) -> &str {
        &self.consumer.group
    }

    /// Names the keys that have no effect.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    fn parse(bytes: &[u8], endpoint: Option<&str>) -> Result<Self, String> {
        let mut keys = Properties::parse(bytes)?;
        let name = keys.take("streamName");
        let stream = keys.take("streamArn").or(name).ok_or_else(|| keys.missing("streamName"))?;
        let mut consumer = ConsumerConfig::new(stream, keys.require("applicationName")?);
        consumer.start = start(&mut keys)?;
        consumer.checkpoint_interval = None;
        consumer.max_records = NonZeroU32::new(keys.number("maxRecords", 1)?.unwrap_or(10_000));
        let failover = keys.millis("failoverTimeMillis")?;
        consumer.lease_time = failover.map(|time| time.clamp(Duration::from_secs(1), Duration::from_secs(3600)));
        if let Some(worker) = keys.take("workerId").or(keys.take("workerIdentifier")) {
            consumer.worker_name = worker;
        }
        let table = keys.take("tableName").unwrap_or_else(|| consumer.group.clone());
        let processor = processor(&mut keys, consumer.start)?;
        let client = client(&mut keys, endpoint)?;
        let shutdown_grace = keys.millis("shutdownGraceMillis")?.unwrap_or(Duration::from_secs(20));
        Ok(Config { client, consumer, processor, table, shutdown_grace, warnings: keys.warnings() })
    }
}

fn client(keys: &mut Properties, endpoint: Option<&str>) -> Result<ClientConfig, String> {
    let in_file = keys.take("kinesisEndpoint").or(keys.take("kinesisClient.endpointOverride"));
    let (setting, urls) = match (endpoint.filter(|urls| !urls.trim().is_empty()), &in_file) {
        (Some(urls), _) => ("--endpoint", urls),
        (None, Some(urls)) => ("kinesisEndpoint", urls.as_str()),
        (None, None) => {
            return Err(format!("{}; set it or --endpoint to the URL of a node", keys.missing("kinesisEndpoint")));
        }
    };
    let urls = urls.split(',').map(|url| node_url(setting, url)).collect::<Result<Vec<_>, _>>()?;
    let mut client = ClientConfig::from_env(urls).map_err(|error| error.to_string())?;
    if let Some(region) = keys.take("regionName") {
        client.region = region;
    }
    Ok(client)
}

fn processor(keys: &mut Properties, start: Start) -> Result<ProcessorConfig, String> {
    let command = keys.require("executableName")?;
    let mut words = command.split_whitespace().map(str::to_owned);
    let idle = keys.millis("idleTimeBetweenReadsInMillis")?.unwrap_or(Duration::from_secs(1));
    let warn_after = keys.number("logWarningForTaskAfterMillis", 1)?.unwrap_or(30_000);
    Ok(ProcessorConfig {
        program: words.next().unwrap_or_default(),
        arguments: words.collect(),
        start,
        empty_batch_after: keys.flag("callProcessRecordsEvenForEmptyRecordList")?.then_some(idle),
        response_timeout: keys.number("timeoutInSeconds", 1)?.map(|seconds| Duration::from_secs(seconds.into())),
        warn_after: Duration::from_millis(warn_after.into()),
        is_output_raw: false,
    })
}

fn start(keys: &mut Properties) -> Result<Start, String> {
    let name = keys.take("initialPositionInStream");
    if let Some(seconds) = keys.number("initialPositionInStreamExtended", 0)? {
        return Ok(Start::At(UNIX_EPOCH + Duration::from_secs(seconds.into())));
    }
    match name.map(|name| name.to_ascii_uppercase()).as_deref() {
        None | Some("LATEST") => Ok(Start::Latest),
        Some("TRIM_HORIZON") => Ok(Start::Oldest),
        Some("AT_TIMESTAMP") => Err("AT_TIMESTAMP needs initialPositionInStreamExtended, in seconds since 1970".into()),
        Some(other) => {
            Err(format!("initialPositionInStream must be TRIM_HORIZON, LATEST or AT_TIMESTAMP, not {other:?}"))
        }
    }
}

/// The keys that have not been read yet. Keys are case-sensitive, as in MultiLangDaemon.
struct Properties {
    values: BTreeMap<String, String>,
    known: Vec<&'static str>,
}

impl Properties {
    fn parse(bytes: &[u8]) -> Result<Self, String> {
        // The parser follows a byte order mark, and assumes Latin-1 without one.
        let marked = str::from_utf8(bytes).ok().map(|text| format!("{BOM}{}\n", without_bom(text)));
        let text = String::from_utf8_lossy(bytes);
        let is_comment = |line: &str| without_bom(line).trim_start().starts_with(['#', '!']);
        let comments: Vec<bool> = text.lines().map(is_comment).collect();
        let mut values = BTreeMap::new();
        for line in PropertiesIter::new(marked.as_ref().map_or(bytes, |marked| marked.as_bytes())) {
            match line.map(Line::consume_content) {
                Ok(LineContent::KVPair(key, value)) => drop(values.insert(key, value.trim().to_owned())),
                Ok(LineContent::Comment(_)) => {}
                // Unlike Java, the parser decodes escapes in comments, and fails on a path such as C:\users.
                Err(error) if error.line_number().and_then(|at| comments.get(at.checked_sub(1)?)) == Some(&true) => {}
                Err(error) => return Err(error.to_string()),
            }
        }
        Ok(Properties { values, known: Vec::new() })
    }

    /// An empty value counts as missing.
    fn take(&mut self, key: &'static str) -> Option<String> {
        self.known.push(key);
        self.values.remove(key).filter(|value| !value.is_empty())
    }

    fn require(&mut self, key: &'static str) -> Result<String, String> {
        self.take(key).ok_or_else(|| self.missing(key))
    }

    fn missing(&self, key: &str) -> String {
        match self.values.keys().find(|other| other.eq_ignore_ascii_case(key)) {
            Some(other) => format!("{key} is not set (keys are case-sensitive, and the file has {other})"),
            None => format!("{key} is not set"),
        }
    }

    fn number(&mut self, key: &'static str, least: u32) -> Result<Option<u32>, String> {
        let Some(text) = self.take(key) else { return Ok(None) };
        match text.parse::<u32>() {
            Ok(number) if number >= least => Ok(Some(number)),
            _ => Err(format!("{key} must be a whole number from {least} to {}, not {text:?}", u32::MAX)),
        }
    }

    fn millis(&mut self, key: &'static str) -> Result<Option<Duration>, String> {
        Ok(self.number(key, 0)?.map(|millis| Duration::from_millis(millis.into())))
    }

    fn flag(&mut self, key: &'static str) -> Result<bool, String> {
        match self.take(key).map(|text| text.to_ascii_lowercase()).as_deref() {
            Some("true" | "yes" | "y" | "on" | "1") => Ok(true),
            None | Some("false" | "no" | "n" | "off" | "0") => Ok(false),
            Some(other) => Err(format!("{key} must be true or false, not {other:?}")),
        }
    }

    /// Values can be secrets, so the warnings name only keys.
    fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        let mut ignored = Vec::new();
        for key in self.values.keys() {
            if let Some(known) = self.known.iter().find(|known| known.eq_ignore_ascii_case(key)) {
                warnings.push(format!("{key} is ignored because keys are case-sensitive; write {known}"));
            } else if key.eq_ignore_ascii_case("AwsCredentialsProvider") {
                warnings.push(format!(
                    "{key} is ignored; credentials come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
                ));
            } else {
                ignored.push(key.as_str());
            }
        }
        if !ignored.is_empty() {
            warnings.push(format!("these keys are ignored: {}", ignored.join(", ")));
        }
        warnings
    }
}

#[cfg(test)]
mod tests;
