//! Saves randomly assigned ports, so that the nodes find each other after a restart.
//!
//! The format of `nodes.json`, in the cluster directory:
//! ```text
//! { "format": 1, "nodes": [ { "node": 1, "api": 20001, "tls": 20002, "peer": 20003 }, … ] }
//! ```
//! `node` is the number of the node's directory, as in `node-1`. The file is replaced atomically.

use super::ports::Ports;
use anabranch_runtime::durable;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// The format version that this build writes, and the newest that it reads.
const FORMAT_VERSION: u64 = 1;

pub(super) const FILE: &str = "nodes.json";

#[derive(Debug, thiserror::Error)]
pub(super) enum PortsFileError {
    #[error("cannot {action} {path}", path = path.display())]
    Io {
        /// The operation that failed.
        action: &'static str,
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    /// A newer version of Anabranch wrote the file (D15).
    #[error("{path} has format {found}, but this version supports up to {FORMAT_VERSION}: upgrade Anabranch", path = path.display())]
    NewerFormat {
        path: PathBuf,
        /// Its version.
        found: u64,
    },
    #[error("{path} is corrupt: {reason}. Delete it to assign new ports", path = path.display())]
    Corrupt { path: PathBuf, reason: String },
}

#[derive(Deserialize)]
struct FormatOnly {
    format: u64,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct NodesFile {
    format: u64,
    nodes: Vec<Entry>,
}

#[derive(Serialize, Deserialize)]
struct Entry {
    node: u8,
    #[serde(flatten)]
    ports: Ports,
}

/// Reads the ports by directory number. Returns an empty map if the file does not exist.
pub(super) fn read(directory: &Path) -> Result<BTreeMap<u8, Ports>, PortsFileError> {
    let path = directory.join(FILE);
    let bytes = match fs::read(&path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(BTreeMap::new()),
        Err(source) => return Err(PortsFileError::Io { action: "read", path, source }),
    };
    let corrupt = |error: serde_json::Error| PortsFileError::Corrupt { path: path.clone(), reason: error.to_string() };
    let FormatOnly { format } = serde_json::from_slice(&bytes).map_err(corrupt)?;
    if format > FORMAT_VERSION {
        return Err(PortsFileError::NewerFormat { path, found: format });
    }
    let file: NodesFile = serde_json::from_slice(&bytes).map_err(corrupt)?;
    Ok(file.nodes.into_iter().map(|entry| (entry.node, entry.ports)).collect())
}

/// Saves `ports` atomically and durably.
///
/// # Errors
/// [`PortsFileError::Io`].
pub(super) fn write(directory: &Path, ports: &BTreeMap<u8, Ports>) -> Result<(), PortsFileError> {
    let nodes = ports.iter().map(|(node, ports)| Entry { node: *node, ports: *ports }).collect();
    let text =
        serde_json::to_string_pretty(&NodesFile { format: FORMAT_VERSION, nodes }).expect("ports always serialize");
    let path = directory.join(FILE);
    let written = durable::replace(&path, format!("{text}\n").as_bytes());
    written.map_err(|source| PortsFileError::Io { action: "write", path, source })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn ports_round_trip(known in proptest::collection::btree_map(1u8..=9, any::<[u16; 3]>(), 0..9)) {
            let scratch = tempfile::tempdir().expect("a temporary directory");
            let ports = |[api, tls, peer]: [u16; 3]| Ports { api, tls, peer };
            let known: BTreeMap<u8, Ports> = known.into_iter().map(|(node, all)| (node, ports(all))).collect();
            write(scratch.path(), &known).expect("written");
            prop_assert_eq!(read(scratch.path()).expect("our own"), known);
        }
    }

    #[test]
    fn the_documented_format_is_read() {
        let scratch = tempfile::tempdir().expect("a temporary directory");
        assert!(read(scratch.path()).expect("no file").is_empty());
        let text = r#"{"format":1,"nodes":[{"node":1,"api":20001,"tls":20002,"peer":20003}]}"#;
        fs::write(scratch.path().join(FILE), text).expect("written");
        let known = read(scratch.path()).expect("the documented layout");
        assert_eq!(known, BTreeMap::from([(1, Ports { api: 20_001, tls: 20_002, peer: 20_003 })]));
    }

    #[test]
    fn a_newer_or_corrupt_file_is_rejected() {
        let scratch = tempfile::tempdir().expect("a temporary directory");
        let rejection = |text: &str| {
            fs::write(scratch.path().join(FILE), text).expect("written");
            read(scratch.path()).expect_err(text)
        };
        assert!(matches!(rejection(r#"{"format":2,"what":1}"#), PortsFileError::NewerFormat { found: 2, .. }));
        for text in ["", "{}", r#"{"format":1}"#, r#"{"format":1,"nodes":[{"node":1}]}"#] {
            assert!(matches!(rejection(text), PortsFileError::Corrupt { .. }), "{text}");
        }
    }
}
