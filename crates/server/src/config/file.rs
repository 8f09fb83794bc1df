//! The TOML configuration file of `anabranch server`. Unknown keys are errors.

use super::cluster_file::ClusterFile;
use super::{
    Access, CallLimits, ClusterStart, ConfigError, Credential, DRAIN_TIMEOUT_DEFAULT, DataDirChoice, GROUPS_DEFAULT,
    KeyFileChoice, LogConfig, MemoryConfig, NodeConfig, PeerSecret, QuotaConfig, ShardLimits, TelemetryConfig,
    TlsFiles, UsersFile, Violation,
};
use anabranch_catalog::{FEATURE_LEVEL, NodeRoles};
use anabranch_gateway::CallsPerSecond;
use anabranch_telemetry::{LogFilter, LogFormat, OtlpEndpoint};
use anabranch_types::AccountId;
use serde::Deserialize;
use serde::de::{Deserializer, Error};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

/// The file as it is deserialized.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FileConfig {
    data_dir: PathBuf,
    listen: SocketAddr,
    tls_listen: Option<SocketAddr>,
    tls: Option<TlsFiles>,
    #[serde(default, deserialize_with = "super::roles::deserialize")]
    roles: NodeRoles,
    #[serde(default = "default_account", deserialize_with = "account")]
    account: AccountId,
    #[serde(default)]
    limits: ShardLimits,
    call_limits: Option<CallLimits>,
    #[serde(default, deserialize_with = "calls_per_second")]
    calls_per_second: CallsPerSecond,
    #[serde(default)]
    quotas: QuotaConfig,
    #[serde(default = "default_groups")]
    groups: u32,
    #[serde(default = "default_drain_timeout_seconds")]
    drain_timeout_seconds: u32,
    credentials: Vec<Credential>,
    users_file: Option<PathBuf>,
    #[serde(default)]
    log: LogConfig,
    #[serde(default)]
    memory: MemoryConfig,
    #[serde(default)]
    telemetry: TelemetryFile,
    #[serde(default)]
    cluster: ClusterFile,
    #[serde(default)]
    encryption: EncryptionFile,
}

/// Settings from the command line and the environment.
#[derive(Debug, Clone, Default)]
pub struct ConfigOverrides {
    /// Replaces the file's `bootstrap`, `join` and `nodes`.
    pub start: Option<ClusterStart>,
    /// Replaces the file's `roles`.
    pub roles: Option<NodeRoles>,
    /// Used if the file sets no `secret_file`.
    pub secret: Option<PeerSecret>,
}

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields, default)]
struct EncryptionFile {
    key_file: Option<PathBuf>,
}

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields, default)]
struct TelemetryFile {
    #[serde(deserialize_with = "parsed")]
    log_filter: Option<LogFilter>,
    #[serde(deserialize_with = "parsed")]
    log_format: Option<LogFormat>,
    #[serde(deserialize_with = "parsed")]
    otlp_endpoint: Option<OtlpEndpoint>,
}

impl NodeConfig {
    /// Reads the file at `path`.
    ///
    /// # Errors
    /// [`ConfigError`], with the line and key if they are known.
    pub fn from_file(path: &Path, overrides: ConfigOverrides) -> Result<Self, ConfigError> {
        let text = std::fs::read_to_string(path)
            .map_err(|source| ConfigError::Unreadable { path: path.to_owned(), source })?;
        NodeConfig::from_toml_with_overrides(path, &text, overrides)
    }

    /// Parses `text`, the contents of the file at `path`, without overrides.
    ///
    /// # Errors
    /// As [`NodeConfig::from_file`].
    pub fn from_toml(path: &Path, text: &str) -> Result<Self, ConfigError> {
        NodeConfig::from_toml_with_overrides(path, text, ConfigOverrides::default())
    }

    fn from_toml_with_overrides(path: &Path, text: &str, overrides: ConfigOverrides) -> Result<Self, ConfigError> {
        let file: FileConfig =
            toml::from_str(text).map_err(|error| ConfigError::from_parse_error(path, text, &error))?;
        let to_error = |violation: Violation| ConfigError::from_violation(path, text, &violation);
        let config = file.into_node_config(overrides).map_err(to_error)?;
        if let Some(violation) = config.first_violation() {
            return Err(to_error(violation));
        }
        config.check_users()?;
        Ok(config)
    }
}

impl NodeConfig {
    /// Reads the users file once, so that an invalid one is reported before anything starts.
    fn check_users(&self) -> Result<(), ConfigError> {
        let (Access::Credentials(own), Some(path)) = (&self.access, &self.users_file) else { return Ok(()) };
        UsersFile::new(path, own).poll().transpose().map(drop)
    }
}

impl FileConfig {
    fn into_node_config(self, overrides: ConfigOverrides) -> Result<NodeConfig, Violation> {
        let defaults = TelemetryConfig::default();
        Ok(NodeConfig {
            data_dir: DataDirChoice::Kept(self.data_dir),
            listen: self.listen,
            tls_listen: self.tls_listen,
            tls: self.tls,
            peer_listen: self.cluster.peer_listen,
            advertise_peer: self.cluster.advertise_peer.clone(),
            cluster: overrides.start.map_or_else(|| self.cluster.start(), Ok)?,
            secret: self.cluster.secret()?.or(overrides.secret),
            key_file: self.encryption.key_file.map_or(KeyFileChoice::None, KeyFileChoice::Given),
            zone: self.cluster.zone,
            roles: overrides.roles.unwrap_or(self.roles),
            name: self.cluster.name.unwrap_or_else(super::default_name),
            rejoin_when_removed: self.cluster.rejoin_when_removed,
            account: self.account,
            limits: self.limits,
            // `call_limits` defaults to the value of `limits`.
            call_limits: self.call_limits.unwrap_or(match self.limits {
                ShardLimits::Aws => CallLimits::Aws,
                ShardLimits::Off => CallLimits::Off,
            }),
            calls_per_second: self.calls_per_second,
            quotas: self.quotas,
            access: Access::Credentials(self.credentials),
            allowed_origins: Vec::new(),
            users_file: self.users_file,
            feature_level: FEATURE_LEVEL,
            groups: self.groups,
            streams: Vec::new(),
            log: self.log,
            memory: self.memory,
            telemetry: TelemetryConfig {
                log_filter: self.telemetry.log_filter.unwrap_or(defaults.log_filter),
                log_format: self.telemetry.log_format.unwrap_or(defaults.log_format),
                otlp_endpoint: self.telemetry.otlp_endpoint,
            },
            drain_timeout: Duration::from_secs(self.drain_timeout_seconds.into()),
        })
    }
}

fn default_account() -> AccountId {
    AccountId::DEFAULT
}

fn default_groups() -> u32 {
    GROUPS_DEFAULT
}

fn default_drain_timeout_seconds() -> u32 {
    u32::try_from(DRAIN_TIMEOUT_DEFAULT.as_secs()).expect("the default fits in u32")
}

fn account<'de, D: Deserializer<'de>>(deserializer: D) -> Result<AccountId, D::Error> {
    let text = String::deserialize(deserializer)?;
    AccountId::parse(&text).ok_or_else(|| D::Error::custom("an account ID must be a string of 12 digits"))
}

/// Deserializes rates by operation. Omitted operations keep the AWS rate.
fn calls_per_second<'de, D: Deserializer<'de>>(deserializer: D) -> Result<CallsPerSecond, D::Error> {
    let mut rates = CallsPerSecond::default();
    for (operation, per_second) in BTreeMap::<String, NonZeroU32>::deserialize(deserializer)? {
        rates.set(&operation, per_second).map_err(D::Error::custom)?;
    }
    Ok(rates)
}

/// Deserializes a string through `FromStr`.
pub(super) fn parsed<'de, D: Deserializer<'de>, T: FromStr<Err: Display>>(
    deserializer: D,
) -> Result<Option<T>, D::Error> {
    String::deserialize(deserializer)?.parse().map(Some).map_err(D::Error::custom)
}
