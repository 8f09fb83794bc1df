//! The errors of `anabranch dev --nodes`.

use super::ports::NoFreePort;
use super::ports_file::PortsFileError;
use crate::config::ConfigError;
use crate::data_dir::DataDirError;
use crate::listeners::ListenError;
use std::io;
use std::path::PathBuf;
use std::process::ExitStatus;

/// Why a local cluster failed to start or stopped.
#[derive(Debug, thiserror::Error)]
pub(super) enum ClusterError {
    /// The command line is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The directory holds the data of one node.
    #[error(
        "directory {path} belongs to a single node. To grow it, start that node with --peer-listen 127.0.0.1:4569, \
         then start more nodes with their own --data-dir, --listen and --peer-listen, and --join 127.0.0.1:4569. \
         For a new cluster, use another --data-dir", path = path.display()
    )]
    SingleNode { path: PathBuf },
    /// The directory holds more nodes than `--nodes`.
    #[error("directory {path} contains node {found}, so --nodes {nodes} is too few: use --nodes {found}", path = path.display())]
    TooFew {
        path: PathBuf,
        /// The highest node number in it.
        found: u8,
        /// The value of `--nodes`.
        nodes: u8,
    },
    #[error("cannot create {path}", path = path.display())]
    Directory {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    /// A directory cannot be used.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// `nodes.json` cannot be read or written.
    #[error(transparent)]
    PortsFile(#[from] PortsFileError),
    #[error(transparent)]
    NoFreePort(#[from] NoFreePort),
    /// A node's port cannot be bound.
    #[error("cannot start node {number} on the port from {}", port_source(*from_ports_file))]
    Port {
        /// The number of the node's directory.
        number: u8,
        /// Whether the port came from `nodes.json`.
        from_ports_file: bool,
        #[source]
        source: ListenError,
    },
    /// The child process could not be spawned.
    #[error("cannot start node {number} with: {start}")]
    Spawn {
        /// The number of the node's directory.
        number: u8,
        start: String,
        #[source]
        source: io::Error,
    },
    /// The path of this executable is unknown.
    #[error("cannot determine the path of this executable")]
    Program(#[source] io::Error),
    /// A node exited before it was ready. Its output precedes this error.
    #[error("node {number} exited before it was ready ({status}); its start command is: {start}")]
    EndedEarly {
        /// The number of the node's directory.
        number: u8,
        status: ExitStatus,
        start: String,
    },
    /// A process holds a node's directory but does not respond at the node's address.
    #[error(
        "the directory of node {number} is locked by a process that does not respond at {endpoint}: stop that process, \
         or restart it with the node's start command"
    )]
    Unresponsive {
        /// The number of the node's directory.
        number: u8,
        /// The node's URL.
        endpoint: String,
    },
    #[error("all started nodes have exited")]
    AllEnded,
    #[error("some nodes did not drain: {}", .0.join(", "))]
    NotDrained(Vec<String>),
}

fn port_source(from_ports_file: bool) -> &'static str {
    if from_ports_file { "nodes.json" } else { "the command line" }
}
