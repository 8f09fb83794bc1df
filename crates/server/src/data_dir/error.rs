//! Data directory errors.

use super::REMEDY;
use anabranch_types::ClusterId;
use std::io;
use std::path::{Path, PathBuf};

#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// Another process uses it.
    #[error("directory {path} is locked by {}: stop that process, or use another directory", holder(*pid), path = path.display())]
    Locked {
        path: PathBuf,
        /// The holder's pid, if it could be read.
        pid: Option<u32>,
    },
    /// A newer version of Anabranch wrote the file (D15).
    #[error("{path} has format {found}, but this version supports up to {known}: upgrade Anabranch", path = path.display())]
    NewerFormat {
        /// The identity file.
        path: PathBuf,
        /// The version in the file.
        found: u64,
        /// The newest version that this build reads.
        known: u64,
    },
    #[error("{path} is corrupt: {reason}. {REMEDY}", path = path.display())]
    Corrupt {
        /// The identity file.
        path: PathBuf,
        reason: String,
    },
    #[error("directory {path} holds a local cluster: start it with `anabranch dev --nodes {nodes}`, or use another directory", path = path.display())]
    LocalCluster { path: PathBuf, nodes: u8 },
    /// The directory has files but no identity. Either the identity was lost or this is not a data directory.
    #[error("directory {path} contains {found:?} but no {missing}. If it is no data directory, use an empty one. {REMEDY}", path = path.display())]
    NoIdentity {
        path: PathBuf,
        /// The file that should be there.
        missing: &'static str,
        /// One of the files that were found.
        found: String,
    },
    #[error("cannot {action} {path}", path = path.display())]
    Io {
        /// The operation that failed.
        action: &'static str,
        path: PathBuf,
        #[source]
        source: io::Error,
    },
}

/// The directory belongs to a different cluster than its peer (D14).
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the directory belongs to cluster {directory}, not to cluster {met}")]
pub struct ClusterMismatch {
    /// The cluster of the directory.
    pub directory: ClusterId,
    /// The peer's cluster.
    pub met: ClusterId,
}

impl DataDirError {
    pub(super) fn io(action: &'static str, path: &Path, source: io::Error) -> Self {
        DataDirError::Io { action, path: path.to_owned(), source }
    }
}

fn holder(pid: Option<u32>) -> String {
    pid.map_or_else(|| "another process".to_owned(), |pid| format!("pid {pid}"))
}
