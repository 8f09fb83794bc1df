//! The layout of a local cluster, decided before any node starts.

use super::directory::ClusterDir;
use super::error::ClusterError;
use super::node::{NodePlan, peer_ip};
use super::ports::PortPlan;
use super::ports_file;
use super::start_command::{SharedArgs, StartCommand};
use crate::cli::DevArgs;
use crate::config::{GROUPS_DEFAULT, KEY_FILE_DEFAULT, StreamSpec};
use anabranch_catalog::{COPIES, PlacementOptions};
use anabranch_runtime::Random;
use std::collections::{BTreeMap, BTreeSet};

/// The nodes share one terminal, where the usual filter would bury their addresses under more than a hundred lines.
const QUIET_LOG_FILTER: &str = "warn,openraft=error,anabranch_audit=off";

/// The nodes of a local cluster and its locked directory.
#[derive(Debug)]
pub(super) struct ClusterPlan {
    /// Keyed by directory number, from 1 without gaps.
    pub(super) nodes: BTreeMap<u8, NodePlan>,
    pub(super) directory: ClusterDir,
    /// Whether any port was picked at random and saved in `nodes.json`.
    pub(super) uses_ports_file: bool,
    /// Streams to create at startup if they do not exist.
    streams: Vec<StreamSpec>,
    /// Replaces the default number of groups, so that the cluster creates none after its ready line.
    first_groups: Option<u32>,
    /// Whether the user chose no log filter.
    is_quiet: bool,
    program: String,
    variables: Vec<String>,
    shared_args: SharedArgs,
}

impl ClusterPlan {
    /// Plans a cluster of `nodes` nodes and saves any randomly picked ports.
    ///
    /// # Errors
    /// [`ClusterError`]. No node has been started.
    pub(super) fn new(args: &DevArgs, nodes: u8, random: &dyn Random) -> Result<Self, ClusterError> {
        let ports = PortPlan::new(args.listen, args.tls_listen, nodes)?;
        let program = std::env::current_exe().map_err(ClusterError::Program)?;
        let program = super::start_command::absolute("program", &program)?;
        let directory = match args.ephemeral {
            true => ClusterDir::ephemeral(nodes, random)?,
            false => ClusterDir::open(&args.data_dir, nodes)?,
        };
        let key_file = args.cluster.key_file.clone().unwrap_or_else(|| directory.path().join(KEY_FILE_DEFAULT));
        let shared_args = SharedArgs::of(args, &key_file)?;
        let adds_groups = args.groups == GROUPS_DEFAULT && usize::from(nodes) >= COPIES;
        Ok(ClusterPlan {
            nodes: plan_nodes(args, nodes, &ports, &directory, random)?,
            directory,
            uses_ports_file: ports.has_free(),
            streams: args.streams.clone(),
            first_groups: adds_groups.then(|| u32::from(nodes) * PlacementOptions::default().groups_per_node),
            is_quiet: args.telemetry.log_filter.is_none(),
            program,
            variables: own_variables(),
            shared_args,
        })
    }

    /// Whether node 1 must start first to bootstrap the cluster, because no other node has data.
    pub(super) fn first_node_bootstraps(&self) -> bool {
        self.nodes.keys().all(|number| *number == 1 || !self.directory.has_node(*number))
    }

    /// The command that restarts node `number`. It lists the other nodes, so that a node with a lost directory joins
    /// them instead of creating a second cluster.
    pub(super) fn start_command(&self, number: u8) -> StartCommand {
        let others = self.nodes.values().filter(|node| node.number != number);
        let others: Vec<_> = others.map(|node| node.peer.to_string()).collect();
        match others.is_empty() {
            true => self.command(number),
            false => self.command(number).with("--join", others.join(",")),
        }
    }

    /// The command for this launch. It may also bootstrap the cluster, create streams and log less.
    pub(super) fn launch_command(&self, number: u8, bootstraps: bool, creates_streams: bool) -> StartCommand {
        let mut command = match (bootstraps, self.first_groups) {
            (true, Some(groups)) => self.command(number).with("--groups", groups.to_string()),
            (true, None) => self.command(number),
            (false, _) => self.start_command(number),
        };
        if self.is_quiet {
            command = command.with("--log-filter", QUIET_LOG_FILTER.to_owned());
        }

        let streams = self.streams();
        match creates_streams && !streams.is_empty() {
            true => command.with("--stream", streams),
            false => command,
        }
    }

    /// The value for `--stream`. Empty if there are no streams to create.
    pub(super) fn streams(&self) -> String {
        self.streams.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
    }

    fn command(&self, number: u8) -> StartCommand {
        StartCommand::new(&self.program, &self.variables, &self.nodes[&number], &self.shared_args)
    }
}

fn plan_nodes(
    args: &DevArgs,
    nodes: u8,
    ports: &PortPlan,
    directory: &ClusterDir,
    random: &dyn Random,
) -> Result<BTreeMap<u8, NodePlan>, ClusterError> {
    let mut known = if ports.has_free() { ports_file::read(directory.path())? } else { BTreeMap::new() };
    let before = known.clone();
    let mut taken: BTreeSet<u16> = known.values().flat_map(|ports| [ports.api, ports.tls, ports.peer]).collect();
    let tls_ip = args.tls_listen.unwrap_or(args.listen).ip();
    let mut planned = BTreeMap::new();
    for number in 1..=nodes {
        let ports = ports.ports(number, known.get(&number).copied(), &mut taken, peer_ip(args.listen.ip()), random)?;
        known.insert(number, ports);
        planned.insert(number, NodePlan::new(number, directory.node(number), ports, args.listen.ip(), tls_ip));
    }
    if ports.has_free() && known != before {
        ports_file::write(directory.path(), &known)?;
    }
    Ok(planned)
}

/// The `ANABRANCH_*` variables of this process. Children must not inherit them, because they get flags instead. The
/// store's keys have no flags.
fn own_variables() -> Vec<String> {
    let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    names
        .filter(|name| name.starts_with("ANABRANCH_") && !anabranch_cli::S3_KEY_VARIABLES.contains(&name.as_str()))
        .collect()
}
