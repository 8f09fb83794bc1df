//! The identity of a data directory. It never changes, and is read at every start.
//!
//! ```text
//! format = 2                  the version of this file and of the directory layout (D15)
//! cluster_id = "<32 hex>"
//! node_id = 2
//! incarnation = "<32 hex>"    random, unique to this directory (D14)
//! metadata_replica = 17       the node's replica of the catalog
//! ```
//! A cluster's first node has replica 1. It writes format 1, which has no `metadata_replica`. Format 3 has the fields of
//! format 2, and replaces both once the cluster rejects plaintext.
//!
//! A joining node saves its incarnation in a separate file before it sends the request. The cluster then recognizes a
//! retry after a crash.

use super::{ClusterMismatch, DataDirError};
use anabranch_catalog::Catalog;
use anabranch_runtime::{Random, durable};
use anabranch_types::{ClusterId, Incarnation, NodeId, ReplicaId};
use serde::Deserialize;
use std::fs;
use std::io::ErrorKind;
use std::path::Path;

/// The newest format that this build reads.
pub const FORMAT_VERSION: u64 = 3;
/// The format of a node that joins.
const FORMAT_JOINER: u64 = 2;
/// The format of a cluster's first node, without `metadata_replica`.
const FORMAT_FOUNDER: u64 = 1;

pub(super) const IDENTITY_FILE: &str = "identity.toml";
/// The temporary file for writing the identity. A crash may leave it behind.
pub(super) const UNFINISHED_FILE: &str = "identity.toml.new";
/// Holds the incarnation of a joining node.
pub(super) const JOINING_FILE: &str = "joining.toml";
/// The temporary file for writing [`JOINING_FILE`].
pub(super) const JOINING_UNFINISHED_FILE: &str = "joining.toml.new";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Identity {
    pub cluster: ClusterId,
    pub node: NodeId,
    /// Distinguishes this directory, and copies of it, from earlier directories of the node.
    pub incarnation: Incarnation,
    /// Its replica of the catalog.
    pub metadata_replica: ReplicaId,
}

/// The part that every version of the file has.
#[derive(Deserialize)]
struct FormatOnly {
    format: u64,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct IdentityFile {
    format: u64,
    cluster_id: String,
    node_id: u64,
    incarnation: String,
    metadata_replica: Option<u64>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct JoiningFile {
    #[serde(rename = "format")]
    _format: u64,
    incarnation: String,
}

impl Identity {
    /// Generates the identity of a new cluster's first node.
    pub(super) fn new_cluster(random: &dyn Random) -> Self {
        Identity {
            cluster: ClusterId(random.u128()),
            node: NodeId(1),
            incarnation: Incarnation(random.u128()),
            metadata_replica: Catalog::FIRST_METADATA_REPLICA,
        }
    }

    /// Checks that `met` is the directory's cluster.
    pub fn check_cluster(&self, met: ClusterId) -> Result<(), ClusterMismatch> {
        if met == self.cluster { Ok(()) } else { Err(ClusterMismatch { directory: self.cluster, met }) }
    }

    /// Whether this node bootstrapped the cluster.
    pub fn is_founder(&self) -> bool {
        self.metadata_replica == Catalog::FIRST_METADATA_REPLICA
    }

    /// Rewrites the file in `directory` in the newest format, so that an older build exits when it starts there.
    ///
    /// # Errors
    /// If the file cannot be written. It is then unchanged.
    pub fn exclude_older_builds(self, directory: &Path) -> Result<(), DataDirError> {
        let text = self.to_text(FORMAT_VERSION);
        if fs::read_to_string(directory.join(IDENTITY_FILE)).is_ok_and(|stored| stored == text) {
            return Ok(());
        }
        write_file(directory, IDENTITY_FILE, &text)
    }

    fn to_text(self, format: u64) -> String {
        let replica = match format {
            FORMAT_FOUNDER => String::new(),
            _ => format!("metadata_replica = {}\n", self.metadata_replica),
        };
        format!(
            "# Never edit this file, never copy it to another node.\n\
             format = {format}\ncluster_id = \"{}\"\nnode_id = {}\nincarnation = \"{}\"\n{replica}",
            self.cluster, self.node, self.incarnation
        )
    }

    /// Parses a file in a supported format.
    fn from_text(text: &str) -> Result<Self, String> {
        let file: IdentityFile = toml::from_str(text).map_err(|error| error.message().to_owned())?;
        if file.node_id == 0 {
            return Err("node_id is 0".to_owned());
        }
        let metadata_replica = match (file.format, file.metadata_replica) {
            (FORMAT_FOUNDER, None) => Catalog::FIRST_METADATA_REPLICA,
            (FORMAT_JOINER | FORMAT_VERSION, Some(replica)) if replica > 0 => ReplicaId(replica),
            (format, _) => return Err(format!("metadata_replica is invalid for format {format}")),
        };
        Ok(Identity {
            cluster: ClusterId(hex("cluster_id", &file.cluster_id)?),
            node: NodeId(file.node_id),
            incarnation: Incarnation(hex("incarnation", &file.incarnation)?),
            metadata_replica,
        })
    }
}

/// Parses exactly 32 lower-case hexadecimal digits.
fn hex(key: &str, text: &str) -> Result<u128, String> {
    let valid = text.len() == 32 && text.bytes().all(|b| b.is_ascii_digit() || (b'a'..=b'f').contains(&b));
    let value = if valid { u128::from_str_radix(text, 16).ok() } else { None };
    value.ok_or_else(|| format!("{key} is not 32 hexadecimal digits"))
}

/// Reads the identity in `directory`, if it has one.
pub(super) fn read(directory: &Path) -> Result<Option<Identity>, DataDirError> {
    read_file(&directory.join(IDENTITY_FILE), Identity::from_text)
}

/// Reads the incarnation of a joining node, or generates and saves one.
pub(super) fn joining(directory: &Path, random: &dyn Random) -> Result<Incarnation, DataDirError> {
    let of_text = |text: &str| {
        let file: JoiningFile = toml::from_str(text).map_err(|error| error.message().to_owned())?;
        hex("incarnation", &file.incarnation).map(Incarnation)
    };
    if let Some(incarnation) = read_file(&directory.join(JOINING_FILE), of_text)? {
        return Ok(incarnation);
    }
    let incarnation = Incarnation(random.u128());
    let text = format!("format = {FORMAT_JOINER}\nincarnation = \"{incarnation}\"\n");
    write_file(directory, JOINING_FILE, &text)?;
    Ok(incarnation)
}

/// Writes `identity` atomically and durably.
pub(super) fn write(directory: &Path, identity: &Identity) -> Result<(), DataDirError> {
    let format = if identity.is_founder() { FORMAT_FOUNDER } else { FORMAT_JOINER };
    write_file(directory, IDENTITY_FILE, &identity.to_text(format))?;
    remove_joining_file(directory)
}

/// Call once the directory has an identity. If the file stayed and an operator deleted the rest, the node would rejoin
/// under its old incarnation. The cluster would then assume that it still has everything it acknowledged.
pub(super) fn remove_joining_file(directory: &Path) -> Result<(), DataDirError> {
    let path = directory.join(JOINING_FILE);
    match fs::remove_file(&path) {
        Err(source) if source.kind() != ErrorKind::NotFound => Err(DataDirError::io("remove", &path, source)),
        Ok(()) | Err(_) => Ok(()),
    }
}

fn read_file<T>(path: &Path, of_text: impl FnOnce(&str) -> Result<T, String>) -> Result<Option<T>, DataDirError> {
    let bytes = match fs::read(path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(source) => return Err(DataDirError::io("read", path, source)),
    };
    let corrupt = |reason: String| DataDirError::Corrupt { path: path.to_owned(), reason };
    let text = String::from_utf8(bytes).map_err(|_| corrupt("it is not UTF-8".to_owned()))?;
    let FormatOnly { format } = toml::from_str(&text).map_err(|error| corrupt(error.message().to_owned()))?;
    if format > FORMAT_VERSION {
        return Err(DataDirError::NewerFormat { path: path.to_owned(), found: format, known: FORMAT_VERSION });
    }
    if format == 0 {
        return Err(corrupt("format is 0".to_owned()));
    }
    of_text(&text).map(Some).map_err(corrupt)
}

fn write_file(directory: &Path, name: &str, text: &str) -> Result<(), DataDirError> {
    let path = directory.join(name);
    durable::replace(&path, text.as_bytes()).map_err(|source| DataDirError::io("write", &path, source))
}
