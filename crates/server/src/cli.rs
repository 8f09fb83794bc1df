//! The command line: its commands, and how flags become a configuration.
//!
//! Every option of `dev` and `server` can also be set by the environment variable `ANABRANCH_<OPTION>`. A flag
//! overrides the variable. The commands that are clients of a cluster are in `anabranch-cli`.

mod channels;
mod help;
mod key;
mod start;
mod tier;
mod user;
mod variables;

pub use channels::ChannelArgs;
pub use key::KeyCommand;
pub use start::StartArgs;
pub use tier::TierArgs;
pub use user::UserCommand;
pub use variables::unused_variables;

use crate::config::{
    Access, CallLimits, ClusterStart, ConfigError, ConfigOverrides, DATA_DIR_DEFAULT, DRAIN_TIMEOUT_DEFAULT,
    DataDirChoice, Environment, GROUPS_DEFAULT, HostPort, InvalidPeerSecret, KeyFileChoice, LISTEN_DEFAULT, LogConfig,
    MemoryConfig, NodeConfig, PeerSecret, QuotaConfig, SECRET_VARIABLE, ShardLimits, StorageConfig, StreamSpec,
    TLS_LISTEN_DEFAULT, TelemetryConfig, default_name, expand_home, parse_roles,
};
use anabranch_catalog::{FEATURE_LEVEL, LEVEL_MIN, NodeRoles};
use anabranch_gateway::CallsPerSecond;
use anabranch_http::TlsName;
use anabranch_telemetry::{LogFilter, LogFormat, OtlpEndpoint};
use anabranch_types::{AccountId, Region};
use clap::builder::{BoolishValueParser, PathBufValueParser, TypedValueParser};
use clap::{Args, Parser, Subcommand, value_parser};
use std::borrow::Cow;
use std::convert::Infallible;
use std::net::{AddrParseError, SocketAddr};
use std::path::PathBuf;
use std::sync::LazyLock;

static VERSION: LazyLock<String> =
    LazyLock::new(|| format!("{} (feature level {FEATURE_LEVEL})", env!("CARGO_PKG_VERSION")));

/// A stream broker that is compatible with Amazon Kinesis Data Streams.
#[derive(Debug, Parser)]
#[command(name = "anabranch", version = VERSION.as_str(), arg_required_else_help = true)]
pub struct Cli {
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run a development node that needs no configuration and accepts any credentials.
    Dev(Box<DevArgs>),
    /// Run a node from a configuration file or ANABRANCH_SERVER_* variables. Clients must authenticate.
    Server(ServerArgs),
    #[command(flatten)]
    Client(Box<anabranch_cli::Command>),
    /// Print a completion script for a shell.
    Completions {
        /// The shell.
        shell: clap_complete::Shell,
    },
    /// Work with the server's configuration file.
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Create master keys for encrypted streams.
    #[command(subcommand)]
    Key(KeyCommand),
    /// Add a team to the directory of users.
    #[command(subcommand)]
    User(UserCommand),
}

#[derive(Debug, Clone, Subcommand)]
pub enum ConfigCommand {
    /// Print a complete example configuration.
    Example,
    /// Validate the configuration and the files that it names, without starting a node or writing anything.
    Check(ServerArgs),
}

#[derive(Debug, Clone, Args)]
pub struct DevArgs {
    /// Data directory.
    #[arg(long, env = "ANABRANCH_DATA_DIR", value_name = "DIR", default_value = DATA_DIR_DEFAULT, value_parser = typed_path())]
    pub data_dir: PathBuf,
    /// Address for client connections. Port 0 picks a free port.
    #[arg(long, env = "ANABRANCH_LISTEN", value_name = "ADDRESS", value_parser = address, default_value_t = LISTEN_DEFAULT)]
    pub listen: SocketAddr,
    /// Address for client connections over TLS [default: the port after --listen].
    #[arg(long, env = "ANABRANCH_TLS_LISTEN", value_name = "ADDRESS", value_parser = address)]
    pub tls_listen: Option<SocketAddr>,
    /// Add this host name or IP address to the self-signed certificate. Repeatable.
    #[arg(long = "tls-name", env = "ANABRANCH_TLS_NAME", value_name = "NAME", value_delimiter = ',')]
    pub tls_names: Vec<TlsName>,
    /// Disable the AWS per-shard throughput limits and account quotas.
    #[arg(long, env = "ANABRANCH_NO_LIMITS", value_parser = BoolishValueParser::new())]
    pub no_limits: bool,
    /// Enforce the AWS rate limits on control-plane operations, such as CreateStream.
    #[arg(long, env = "ANABRANCH_CALL_LIMITS", value_parser = BoolishValueParser::new())]
    pub call_limits: bool,
    /// Pause between small fan-out events for KCL, in milliseconds. 0 sends each write at once [default: 200].
    #[arg(long, env = "ANABRANCH_KCL_EVENT_INTERVAL_MS", value_name = "MILLISECONDS")]
    pub kcl_event_interval_ms: Option<u64>,
    /// Keep data in a temporary directory that is deleted on exit, and never sync it.
    #[arg(long, env = "ANABRANCH_EPHEMERAL", value_parser = BoolishValueParser::new())]
    pub ephemeral: bool,
    /// Create this stream at startup if it does not exist. Repeatable.
    #[arg(long = "stream", env = "ANABRANCH_STREAM", value_name = "NAME:SHARDS", value_delimiter = ',')]
    pub streams: Vec<StreamSpec>,
    /// Allow browser requests (CORS) from this origin, in addition to localhost. Repeatable.
    #[arg(long = "allow-origin", env = "ANABRANCH_ALLOW_ORIGIN", value_name = "ORIGIN", value_delimiter = ',',
          value_parser = origin)]
    pub allowed_origins: Vec<String>,
    /// Do not serve the web console.
    #[arg(long, env = "ANABRANCH_NO_CONSOLE", value_parser = BoolishValueParser::new())]
    pub no_console: bool,
    /// The 12-digit ID of the account that owns all streams.
    #[arg(long, env = "ANABRANCH_ACCOUNT", value_name = "DIGITS", default_value_t = AccountId::DEFAULT, value_parser = account)]
    pub account: AccountId,
    /// Reject requests for every other region [default: accept all regions, which share the same streams].
    #[arg(long, env = "ANABRANCH_REGION", value_name = "REGION")]
    pub region: Option<Region>,
    /// Act as a build with this feature level. For upgrade tests.
    #[arg(long, env = "ANABRANCH_FEATURE_LEVEL", hide = true, value_parser = value_parser!(u16).range(i64::from(LEVEL_MIN)..=i64::from(FEATURE_LEVEL)))]
    pub feature_level: Option<u16>,
    /// Number of data replication groups to create on the first start (1 to 1024).
    #[arg(long, env = "ANABRANCH_GROUPS", value_name = "COUNT", default_value_t = GROUPS_DEFAULT)]
    pub groups: u32,
    /// Run a local cluster of this many nodes (1 to 9), one process per node.
    #[arg(long, env = "ANABRANCH_NODES", value_name = "COUNT", value_parser = value_parser!(u8).range(1..=9),
          conflicts_with_all = ["peer_listen", "advertise_peer", "join", "zone"])]
    pub nodes: Option<u8>,
    /// Cluster membership.
    #[command(flatten)]
    pub cluster: ClusterArgs,
    /// The store of channels.
    #[command(flatten)]
    pub channels: ChannelArgs,
    /// The object storage for older records.
    #[command(flatten)]
    pub tiering: TierArgs,
    /// Logs and traces.
    #[command(flatten)]
    pub telemetry: TelemetryArgs,
}

/// Flags of `anabranch dev` for a node in a multi-node cluster.
#[derive(Debug, Clone, Args)]
pub struct ClusterArgs {
    /// Address for connections from other nodes.
    #[arg(long, env = "ANABRANCH_PEER_LISTEN", value_name = "ADDRESS", value_parser = address)]
    pub peer_listen: Option<SocketAddr>,
    /// Address at which other nodes reach this node [default: --peer-listen].
    #[arg(long, env = "ANABRANCH_ADVERTISE_PEER", value_name = "HOST:PORT", requires = "peer_listen")]
    pub advertise_peer: Option<HostPort>,
    /// Join the cluster through the node with this peer address. Repeatable.
    #[arg(long, env = "ANABRANCH_JOIN", value_name = "HOST:PORT", value_delimiter = ',', requires = "peer_listen")]
    pub join: Vec<HostPort>,
    /// File containing the shared cluster secret (16 to 4,096 random bytes).
    #[arg(long, env = "ANABRANCH_SECRET_FILE", value_name = "FILE", value_parser = typed_path())]
    pub secret_file: Option<PathBuf>,
    /// Talk to other nodes in plaintext, although there is a secret.
    #[arg(long, env = "ANABRANCH_NO_PEER_ENCRYPTION", value_parser = BoolishValueParser::new())]
    pub no_peer_encryption: bool,
    /// File containing the master keys of encrypted streams. Must be the same on all nodes [default: master-keys in
    /// --data-dir, created on the first start].
    #[arg(long, env = "ANABRANCH_KEY_FILE", value_name = "FILE", value_parser = typed_path())]
    pub key_file: Option<PathBuf>,
    /// Failure domain of this node, such as a rack or an availability zone.
    #[arg(long, env = "ANABRANCH_ZONE", value_name = "NAME", default_value = "", hide_default_value = true)]
    pub zone: String,
}

#[derive(Debug, Clone, Args)]
pub struct TelemetryArgs {
    /// Log filter: a comma-separated list of LEVEL or TARGET=LEVEL. Logs go to stderr [default: info,openraft=error;
    /// the nodes of --nodes log only warnings and errors].
    #[arg(long, env = "ANABRANCH_LOG_FILTER", value_name = "FILTER")]
    pub log_filter: Option<LogFilter>,
    /// Log format: text or json.
    #[arg(long, env = "ANABRANCH_LOG_FORMAT", value_name = "FORMAT", default_value_t = LogFormat::Text)]
    pub log_format: LogFormat,
    /// OTLP/gRPC endpoint for traces, such as http://localhost:4317. Use https:// for TLS.
    #[arg(long, env = "ANABRANCH_OTLP_ENDPOINT", value_name = "URL")]
    pub otlp_endpoint: Option<OtlpEndpoint>,
}

#[derive(Debug, Clone, Args)]
pub struct ServerArgs {
    /// Configuration file. `anabranch config example` prints an example. Variables such as
    /// ANABRANCH_SERVER_DATA_DIR override its keys, and can replace it.
    #[arg(long, env = "ANABRANCH_CONFIG", value_name = "FILE", value_parser = typed_path())]
    pub config: Option<PathBuf>,
    /// What this node does, separated by commas. Overrides the file [default: gateway,metadata,storage].
    #[arg(long, env = "ANABRANCH_ROLES", value_name = "ROLES", value_parser = parse_roles)]
    pub roles: Option<NodeRoles>,
    /// How a node with an empty data directory gets a cluster.
    #[command(flatten)]
    pub cluster: StartArgs,
}

impl DevArgs {
    /// Builds the configuration from the flags.
    ///
    /// # Errors
    /// [`ConfigError::Invalid`] if a value is out of range or conflicts with another.
    pub fn config(self) -> Result<NodeConfig, ConfigError> {
        self.config_within(None)
    }

    /// Like [`DevArgs::config`], for a process that may use `memory_limit` bytes.
    ///
    /// # Errors
    /// As [`DevArgs::config`].
    pub fn config_within(self, memory_limit: Option<u64>) -> Result<NodeConfig, ConfigError> {
        let data_dir = if self.ephemeral { DataDirChoice::Ephemeral } else { DataDirChoice::Kept(self.data_dir) };
        let channels = self.channels.config();
        let config = NodeConfig {
            is_dev: true,
            data_dir,
            listen: self.listen,
            tls_listen: Some(self.tls_listen.unwrap_or_else(|| default_tls_listen(self.listen))),
            tls: None,
            tls_names: self.tls_names,
            peer_listen: self.cluster.peer_listen,
            secret: self.cluster.secret()?,
            encrypts_peers: !self.cluster.no_peer_encryption,
            peer_tls: None,
            advertise_peer: self.cluster.advertise_peer,
            cluster: match self.cluster.join {
                join if join.is_empty() => ClusterStart::Alone,
                join => ClusterStart::Join(join),
            },
            key_file: KeyFileChoice::CreateIfMissing(self.cluster.key_file),
            compresses_before_encryption: false,
            zone: self.cluster.zone,
            machine: String::new(),
            listed_peers: Vec::new(),
            roles: NodeRoles::ALL,
            name: default_name(),
            replace_down_after: Some(crate::config::REPLACE_DOWN_AFTER_DEFAULT),
            rejoin_when_removed: false,
            election_timeout: anabranch_consensus::GroupOptions::ELECTION_TIMEOUT,
            snapshot_bytes_per_second: crate::config::SNAPSHOT_BYTES_PER_SECOND_DEFAULT,
            account: self.account,
            region: self.region,
            limits: if self.no_limits { ShardLimits::Off } else { ShardLimits::Aws },
            call_limits: if self.call_limits { CallLimits::Aws } else { CallLimits::Off },
            calls_per_second: CallsPerSecond::default(),
            quotas: if self.no_limits { QuotaConfig::lifted() } else { QuotaConfig::default() },
            tier: self.tiering.config(&channels.store),
            channels,
            access: Access::Anyone,
            allowed_origins: self.allowed_origins,
            console: !self.no_console,
            require_tls: false,
            users_file: None,
            feature_level: self.feature_level.unwrap_or(FEATURE_LEVEL),
            upgrade_wait: std::time::Duration::ZERO,
            connection_lifetime: self.cluster.peer_listen.and(Some(crate::config::CONNECTION_LIFETIME_DEFAULT)),
            kcl_event_interval: self
                .kcl_event_interval_ms
                .map_or(anabranch_aws_api::KCL_EVENT_INTERVAL_DEFAULT, std::time::Duration::from_millis),
            file: None,
            groups: self.groups,
            streams: self.streams,
            log: LogConfig::DEV,
            storage: StorageConfig::default(),
            memory: MemoryConfig::default_within(memory_limit),
            telemetry: TelemetryConfig {
                log_filter: self.telemetry.log_filter.unwrap_or_else(|| TelemetryConfig::default().log_filter),
                log_format: self.telemetry.log_format,
                otlp_endpoint: self.telemetry.otlp_endpoint,
            },
            drain_timeout: DRAIN_TIMEOUT_DEFAULT,
        };
        config.validated()
    }
}

impl ClusterArgs {
    /// Reads the secret from `--secret-file`, or else from the environment.
    fn secret(&self) -> Result<Option<PeerSecret>, ConfigError> {
        match &self.secret_file {
            Some(path) => PeerSecret::from_file(path).map(Some).map_err(|error| invalid("secret_file", &error)),
            None => secret_from_environment(),
        }
    }
}

impl ServerArgs {
    /// Reads the configuration file, and applies the variables and the command line's overrides.
    pub fn config(self, environment: Environment) -> Result<NodeConfig, ConfigError> {
        let overrides = ConfigOverrides {
            start: self.cluster.start,
            roles: self.roles,
            secret: secret_from_environment()?,
            environment,
        };
        match &self.config {
            Some(path) => NodeConfig::from_file(path, overrides),
            None => NodeConfig::from_variables(overrides),
        }
    }
}

/// Parses a path and expands `~`, which a shell leaves alone in `--flag=~/x` and in quotes.
fn typed_path() -> impl TypedValueParser<Value = PathBuf> {
    PathBufValueParser::new().map(expand_home)
}

fn address(text: &str) -> Result<SocketAddr, AddrParseError> {
    text.replacen("localhost:", "127.0.0.1:", 1).parse()
}

/// Removes spaces and a trailing slash, which no browser's `Origin` header has.
fn origin(text: &str) -> Result<String, Infallible> {
    Ok(text.trim().trim_end_matches('/').to_owned())
}

/// Returns the port after `listen`, on loopback, so that a second node on this machine only needs `--listen`.
fn default_tls_listen(listen: SocketAddr) -> SocketAddr {
    let port = match listen.port() {
        0 | u16::MAX => 0,
        port => port + 1,
    };
    SocketAddr::new(TLS_LISTEN_DEFAULT.ip(), port)
}

fn secret_from_environment() -> Result<Option<PeerSecret>, ConfigError> {
    PeerSecret::from_environment().map_err(|error| invalid(SECRET_VARIABLE, &error))
}

fn invalid(key: &'static str, error: &InvalidPeerSecret) -> ConfigError {
    ConfigError::Invalid { key, rule: Cow::Owned(error.to_string()) }
}

/// The text is not an account ID.
#[derive(Debug, thiserror::Error)]
#[error("an account ID must be 12 digits")]
struct NotAnAccount;

fn account(text: &str) -> Result<AccountId, NotAnAccount> {
    AccountId::parse(text).ok_or(NotAnAccount)
}

#[cfg(test)]
mod tests;
