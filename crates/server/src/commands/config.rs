//! Loads a node's configuration and reports warnings, for a start and for `anabranch config check`.

use super::warn;
use crate::cli::{DevArgs, ServerArgs, unused_variables};
use crate::config::{
    Access, ClusterStart, ConfigError, DataDirChoice, Environment, NodeConfig, TierConfig, users_file_warnings,
};
use crate::data_dir;
use crate::listeners::exposure_warning;
use crate::node::{check_certificates, first_start_shortage, fit_to_disk};
use anabranch_runtime::Env;
use std::io::ErrorKind;
use std::net::{SocketAddr, UdpSocket};
use std::path::Path;

/// Returns the configuration of `anabranch dev`, and prints its warnings. With `--ephemeral`, it also removes the
/// directories of killed nodes.
pub fn of_dev(args: DevArgs) -> Result<NodeConfig, ConfigError> {
    let environment = Environment::of_process();
    warn(unused_variables("dev", &environment));
    let mut config = args.config_within(environment.memory_limit_bytes)?;
    // This comes before anything measures the free space.
    if config.data_dir == DataDirChoice::Ephemeral {
        data_dir::remove_abandoned(&std::env::temp_dir());
    }
    fit_to_disk(&mut config);
    warn(config.warnings(&environment));
    Ok(config)
}

/// Returns the configuration of `anabranch server`, and prints its warnings.
pub fn of_server(args: ServerArgs) -> Result<NodeConfig, ConfigError> {
    let (config, warnings) = load_server(args)?;
    warn(warnings);
    Ok(config)
}

fn load_server(args: ServerArgs) -> Result<(NodeConfig, Vec<String>), ConfigError> {
    let environment = Environment::of_process();
    // This comes first, because a misspelled variable may explain an error.
    warn(unused_variables("server", &environment));
    let config = args.config(environment.clone())?;
    let warnings = config.warnings(&environment);
    Ok((config, warnings))
}

/// Checks everything that a start reads, and returns a summary. It writes nothing and uses none of the node's ports.
///
/// # Errors
/// [`ConfigError`] if the node would not start, or its key file is unusable.
pub fn check(args: ServerArgs) -> Result<String, ConfigError> {
    let (config, warnings) = load_server(args)?;
    let key_file_error = config.key_file_error();
    warn(warnings.into_iter().filter(|warning| Some(warning) != key_file_error.as_ref()));
    warn(exposure_warning(&config));
    // The check may run without the node's volume, as in the chart's hook.
    warn(first_start_shortage(&config));
    warn(
        [Some(config.listen), config.tls_listen, config.peer_listen].into_iter().flatten().filter_map(foreign_address),
    );
    warn(users_file_warnings(&config)?);
    warn(check_certificates(&config, Env::system().now()).map_err(|error| unusable("a certificate", error))?);
    if let Some(error) = key_file_error {
        return Err(ConfigError::Unusable(error));
    }
    config.tier.as_ref().map_or(Ok(()), check_tier)?;
    let data_dir = match &config.data_dir {
        DataDirChoice::Kept(path) => describe_data_dir(path, &config.cluster)?,
        DataDirChoice::Ephemeral => "temporary".to_owned(),
    };
    let credentials = match &config.access {
        Access::Anyone => 0,
        Access::Credentials(credentials) => credentials.len(),
    };
    let users = if config.users_file.is_some() { ", and those of the users file" } else { "" };
    let peer = config.peer_listen.map_or_else(|| "none".to_owned(), |address| config.advertised_peer(address));
    Ok(format!(
        "The configuration is valid.\n\
         data directory  {data_dir}\n\
         listen          {}\n\
         peer address    {peer}\n\
         credentials     {credentials}{users}\n\
         memory budget   {} MiB\n\n{}",
        config.listen,
        config.memory.budget_bytes >> 20,
        config.memory.table(config.roles, Environment::of_process().memory_limit_bytes),
    ))
}

/// Only warns, because the node may run on another machine.
fn foreign_address(address: SocketAddr) -> Option<String> {
    let error = UdpSocket::bind((address.ip(), 0)).err()?;
    (error.kind() == ErrorKind::AddrNotAvailable)
        .then(|| format!("a node cannot listen on {address} here, because this machine lacks that address"))
}

/// Opens the tier as a start does, which sends no request. A missing absolute path may be a volume of the node only.
fn check_tier(tier: &TierConfig) -> Result<(), ConfigError> {
    let location = &tier.options.location;
    let Err(reason) = anabranch_s3::open_tier(location, &tier.store, false) else { return Ok(()) };
    let problem = format!("cannot open the tier at {location}: {reason}");
    let path = Path::new(location);
    if path.is_relative() || path.exists() {
        return Err(ConfigError::Unusable(problem));
    }
    warn([format!("{problem}. The node starts only if it has this directory")]);
    Ok(())
}

/// Returns the path, and what a start would do with the directory.
fn describe_data_dir(path: &Path, start: &ClusterStart) -> Result<String, ConfigError> {
    let identity = data_dir::inspect(path).map_err(|error| unusable("the data directory", error))?;
    if !data_dir::is_writable(path) {
        warn([format!("this user cannot write to the data directory {path:?}")]);
    }
    let state = match (identity, start) {
        (Some(identity), _) => format!("node {} of cluster {}", identity.node, identity.cluster),
        (None, ClusterStart::Alone | ClusterStart::Bootstrap) => "empty; the node creates a cluster".to_owned(),
        (None, ClusterStart::Join(_)) => "empty; the node joins a cluster".to_owned(),
        (None, ClusterStart::Static { own, nodes }) => format!("empty; the node is entry {own} of {}", nodes.len()),
        (None, ClusterStart::Existing) => {
            warn(["the data directory is empty, so the first start needs --bootstrap or --join".to_owned()]);
            "empty".to_owned()
        }
    };
    Ok(format!("{} ({state})", path.display()))
}

fn unusable(what: &str, error: impl Into<anyhow::Error>) -> ConfigError {
    ConfigError::Unusable(format!("{what} is unusable: {:#}", error.into()))
}
