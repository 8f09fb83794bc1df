//! The TOML configuration file of `anabranch server`. Unknown keys are errors.
//!
//! Every key of these types also has a variable (`document.rs`).

use super::channels::ChannelsFile;
use super::cluster_file::ClusterFile;
use super::document::{Document, variables_of};
use super::memory::MemoryFile;
use super::tier::TierFile;
use super::typed_files::read_text;
use super::{
    Access, CallLimits, ClusterStart, ConfigError, Credential, DRAIN_TIMEOUT_DEFAULT, DataDirChoice, Environment,
    GROUPS_DEFAULT, KeyFileChoice, LogConfig, NO_CREDENTIALS, NodeConfig, PeerSecret, QuotaConfig, ShardLimits,
    StorageConfig, TelemetryConfig, TlsFiles, UsersFile, Violation, credentials, schema,
};
use anabranch_aws_api::KCL_EVENT_INTERVAL_DEFAULT;
use anabranch_catalog::{FEATURE_LEVEL, NodeRoles};
use anabranch_gateway::CallsPerSecond;
use anabranch_http::TlsName;
use anabranch_service::Operation;
use anabranch_telemetry::{LogFilter, LogFormat, OtlpEndpoint};
use anabranch_types::{AccountId, Region};
use serde::Deserialize;
use serde::de::{Deserializer, Error, MapAccess, Visitor};
use std::fmt::{self, Display};
use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::LazyLock;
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
    #[serde(default, deserialize_with = "tls_names")]
    tls_names: Vec<TlsName>,
    #[serde(default = "default_account", deserialize_with = "account")]
    account: AccountId,
    #[serde(default, deserialize_with = "parsed")]
    region: Option<Region>,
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
    kcl_event_interval_ms: Option<u64>,
    console: Option<bool>,
    #[serde(default)]
    require_tls: bool,
    #[serde(default)]
    credentials: Vec<Credential>,
    credentials_file: Option<PathBuf>,
    users_file: Option<PathBuf>,
    #[serde(default)]
    log: LogConfig,
    #[serde(default)]
    storage: StorageConfig,
    #[serde(default)]
    memory: MemoryFile,
    #[serde(default)]
    telemetry: TelemetryFile,
    #[serde(default)]
    cluster: ClusterFile,
    #[serde(default)]
    encryption: EncryptionFile,
    #[serde(default)]
    channels: ChannelsFile,
    #[serde(default)]
    tier: TierFile,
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
    /// The variables that override keys, the host name and the memory limit.
    pub environment: Environment,
}

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields, default)]
struct EncryptionFile {
    key_file: Option<PathBuf>,
    compress: bool,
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
        let text = read_text(path).map_err(|source| ConfigError::Unreadable { path: path.to_owned(), source })?;
        let config = NodeConfig::from_sources(Some((path, &text)), overrides)?;
        Ok(NodeConfig { file: Some(path.to_owned()), ..config })
    }

    /// Reads all keys from variables.
    ///
    /// # Errors
    /// [`ConfigError`], with the variable if it is known.
    pub fn from_variables(overrides: ConfigOverrides) -> Result<Self, ConfigError> {
        if !server_variables().iter().any(|variable| overrides.environment.variables.contains_key(variable)) {
            let message = "there is no configuration: pass --config FILE, or set ANABRANCH_SERVER_* variables. \
                           `anabranch config example` prints a file";
            return Err(ConfigError::Unusable(message.to_owned()));
        }
        NodeConfig::from_sources(None, overrides)
    }

    /// Parses `text`, the contents of the file at `path`, without overrides.
    ///
    /// # Errors
    /// As [`NodeConfig::from_file`].
    pub fn from_toml(path: &Path, text: &str) -> Result<Self, ConfigError> {
        NodeConfig::from_sources(Some((path, text)), ConfigOverrides::default())
    }

    pub(super) fn from_sources(file: Option<(&Path, &str)>, overrides: ConfigOverrides) -> Result<Self, ConfigError> {
        let environment = overrides.environment.clone();
        let document = Document::new(file, &schema::keys::<FileConfig>(), &environment)?;
        let mut file: FileConfig = document.deserialize()?;
        if let Some(path) = &file.credentials_file {
            credentials::add_from_file(&mut file.credentials, path)?;
        }
        credentials::add_from_variables(&mut file.credentials, &environment)?;
        let config = file.into_node_config(overrides).map_err(|violation| document.error(&violation))?;
        if let Some(violation) = config.first_violation() {
            return Err(document.error(&violation));
        }
        if !config.read_users()? {
            return Err(document.error(&Violation { key: "credentials", element: 0, rule: NO_CREDENTIALS.into() }));
        }
        Ok(config)
    }

    /// Reads the users file once, so that an invalid one is reported before anything starts. Returns false if it
    /// should provide the only access keys and has none.
    fn read_users(&self) -> Result<bool, ConfigError> {
        let (Access::Credentials(own), Some(path)) = (&self.access, &self.users_file) else { return Ok(true) };
        let users = UsersFile::new(path, own).poll().transpose()?.unwrap_or_default().users;
        Ok(!own.is_empty() || users.iter().any(|user| !user.keys.is_empty()))
    }
}

/// Returns all `ANABRANCH_SERVER_*` variables.
pub fn server_variables() -> Vec<String> {
    let keys = schema::keys::<FileConfig>();
    keys.iter().flat_map(variables_of).chain(credentials::VARIABLES.map(str::to_owned)).collect()
}

impl FileConfig {
    fn into_node_config(self, overrides: ConfigOverrides) -> Result<NodeConfig, Violation> {
        let defaults = TelemetryConfig::default();
        let roles = overrides.roles.unwrap_or(self.roles);
        Ok(NodeConfig {
            is_dev: false,
            file: None,
            data_dir: DataDirChoice::Kept(self.data_dir),
            listen: self.listen,
            tls_listen: self.tls_listen,
            tls: self.tls,
            tls_names: self.tls_names,
            peer_listen: self.cluster.peer_listen,
            advertise_peer: self.cluster.advertise_peer.clone(),
            listed_peers: if overrides.start.is_some() { Vec::new() } else { self.cluster.listed_peers() },
            cluster: overrides.start.map_or_else(|| self.cluster.start(&overrides.environment.host_name), Ok)?,
            replace_down_after: self.cluster.replace_down_after(),
            upgrade_wait: self.cluster.upgrade_wait(),
            connection_lifetime: self.cluster.connection_lifetime(),
            secret: self.cluster.secret()?.or(overrides.secret),
            election_timeout: self.cluster.election_timeout(),
            snapshot_bytes_per_second: self
                .cluster
                .snapshot_bytes_per_second
                .unwrap_or(super::SNAPSHOT_BYTES_PER_SECOND_DEFAULT),
            encrypts_peers: self.cluster.encrypt.unwrap_or(true),
            peer_tls: self.cluster.tls.clone(),
            key_file: self.encryption.key_file.map_or(KeyFileChoice::None, KeyFileChoice::Given),
            compresses_before_encryption: self.encryption.compress,
            zone: self.cluster.zone,
            machine: self.cluster.machine,
            roles,
            name: self.cluster.name.unwrap_or_else(super::default_name),
            rejoin_when_removed: self.cluster.rejoin_when_removed,
            account: self.account,
            region: self.region,
            limits: self.limits,
            // `call_limits` defaults to the value of `limits`.
            call_limits: self.call_limits.unwrap_or(match self.limits {
                ShardLimits::Aws => CallLimits::Aws,
                ShardLimits::Off => CallLimits::Off,
            }),
            calls_per_second: self.calls_per_second,
            quotas: self.quotas,
            channels: self.channels.resolve()?,
            tier: self.tier.resolve()?,
            access: Access::Credentials(self.credentials),
            allowed_origins: Vec::new(),
            console: self.console.unwrap_or(true),
            require_tls: self.require_tls,
            users_file: self.users_file,
            feature_level: FEATURE_LEVEL,
            kcl_event_interval: self.kcl_event_interval_ms.map_or(KCL_EVENT_INTERVAL_DEFAULT, Duration::from_millis),
            groups: self.groups,
            streams: Vec::new(),
            log: self.log,
            storage: self.storage,
            memory: self.memory.resolve_in(roles, &overrides.environment)?,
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

fn tls_names<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<TlsName>, D::Error> {
    Vec::<String>::deserialize(deserializer)?.iter().map(|name| name.parse().map_err(D::Error::custom)).collect()
}

/// Deserializes rates by operation. Omitted operations keep the AWS rate.
fn calls_per_second<'de, D: Deserializer<'de>>(deserializer: D) -> Result<CallsPerSecond, D::Error> {
    // As the fields of a struct, the operations get variables.
    static OPERATIONS: LazyLock<Vec<&str>> = LazyLock::new(|| {
        let limited = Operation::ALL.iter().filter(|operation| operation.default_calls_per_second().is_some());
        limited.map(|operation| operation.name()).collect()
    });
    deserializer.deserialize_struct("CallsPerSecond", &OPERATIONS, RatesVisitor)
}

struct RatesVisitor;

impl<'de> Visitor<'de> for RatesVisitor {
    type Value = CallsPerSecond;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a table of rates")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut table: A) -> Result<CallsPerSecond, A::Error> {
        let mut rates = CallsPerSecond::default();
        while let Some((operation, per_second)) = table.next_entry::<String, NonZeroU32>()? {
            rates.set(&operation, per_second).map_err(A::Error::custom)?;
        }
        Ok(rates)
    }
}

/// Deserializes a string through `FromStr`.
pub(super) fn parsed<'de, D: Deserializer<'de>, T: FromStr<Err: Display>>(
    deserializer: D,
) -> Result<Option<T>, D::Error> {
    String::deserialize(deserializer)?.parse().map(Some).map_err(D::Error::custom)
}
