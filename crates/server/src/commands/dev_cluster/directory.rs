//! The directory of a local cluster, with one subdirectory per node.
//!
//! ```text
//! LOCK          held while a parent uses the directory
//! nodes.json    the randomly assigned ports (`ports_file.rs`)
//! master-keys   the keys of encrypted streams, unless --key-file is set
//! node-1/ …     the nodes' data directories
//! ```

use super::error::ClusterError;
use super::start_command::absolute;
use crate::data_dir::{DataDir, DataDirError, LOCAL_NODES_MAX, is_held, local_node, lock, mark_ephemeral};
use anabranch_runtime::{Random, durable};
use std::fs::{self, File};
use std::path::{Path, PathBuf};

/// A locked cluster directory. An ephemeral one is deleted on drop, unless a node still uses it.
#[derive(Debug)]
pub(super) struct ClusterDir {
    path: PathBuf,
    ephemeral: bool,
    /// Closing these files releases the lock.
    locks: Vec<File>,
}

impl ClusterDir {
    /// Locks the directory at `path` for a cluster of `nodes` nodes, and creates it if needed.
    ///
    /// # Errors
    /// [`ClusterError`] if it is locked, belongs to a single node, or holds a larger cluster.
    pub(super) fn open(path: &Path, nodes: u8) -> Result<Self, ClusterError> {
        let path = PathBuf::from(absolute("data_dir", path)?);
        if DataDir::has_identity(&path) {
            return Err(ClusterError::SingleNode { path });
        }
        durable::create_dir(&path).map_err(|source| ClusterError::Directory { path: path.clone(), source })?;
        let locks = vec![lock(&path)?];
        let directory = ClusterDir { path, ephemeral: false, locks };
        match (nodes + 1..=LOCAL_NODES_MAX).rfind(|number| directory.has_node(*number)) {
            Some(found) => Err(ClusterError::TooFew { path: directory.path.clone(), found, nodes }),
            None => Ok(directory),
        }
    }

    /// Creates a directory under the system's temporary directory.
    ///
    /// # Errors
    /// As [`ClusterDir::open`].
    pub(super) fn ephemeral(nodes: u8, random: &dyn Random) -> Result<Self, ClusterError> {
        let path = std::env::temp_dir().join(format!("anabranch-nodes-{:032x}", random.u128()));
        let mut directory = ClusterDir::open(&path, nodes)?;
        directory.ephemeral = true;
        directory.locks.push(mark_ephemeral(&path, &directory.locks[0])?);
        Ok(directory)
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// The data directory of node `number`. The path is known to be UTF-8.
    pub(super) fn node(&self, number: u8) -> String {
        local_node(&self.path, number).display().to_string()
    }

    /// Whether node `number` has ever started here.
    pub(super) fn has_node(&self, number: u8) -> bool {
        has_node(&self.path, number)
    }

    /// Whether a process uses the directory of node `number`.
    ///
    /// # Errors
    /// An I/O error.
    pub(super) fn is_node_running(&self, number: u8) -> Result<bool, DataDirError> {
        is_held(Path::new(&self.node(number)))
    }
}

/// Like [`ClusterDir::has_node`], for a directory that may not exist.
pub(super) fn has_node(cluster: &Path, number: u8) -> bool {
    DataDir::has_identity(&local_node(cluster, number))
}

impl Drop for ClusterDir {
    fn drop(&mut self) {
        if !self.ephemeral {
            return;
        }
        if let Some(node) = (1..=LOCAL_NODES_MAX).find(|number| self.is_node_running(*number).unwrap_or(false)) {
            let path = self.path.display();
            tracing::warn!(%path, node, "a node still runs: stop it, and the next ephemeral start deletes its directory");
            return;
        }
        if let Err(error) = fs::remove_dir_all(&self.path) {
            tracing::warn!(path = %self.path.display(), %error, "cannot delete the ephemeral directory");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_runtime::SeededRandom;

    fn start_node(directory: &ClusterDir, number: u8) -> DataDir {
        DataDir::open(Path::new(&directory.node(number)), &SeededRandom::new(1)).expect("created")
    }

    #[test]
    fn a_single_nodes_directory_is_rejected_with_instructions_to_grow_it() {
        let scratch = tempfile::tempdir().expect("a temporary directory");
        drop(DataDir::open(scratch.path(), &SeededRandom::new(1)).expect("created"));
        let error = ClusterDir::open(scratch.path(), 3).expect_err("a node lives there").to_string();
        assert!(error.contains("belongs to a single node") && error.contains("--join"), "{error}");
    }

    #[test]
    fn a_cluster_may_grow_but_never_start_with_fewer_nodes() {
        let scratch = tempfile::tempdir().expect("a temporary directory");
        let directory = ClusterDir::open(scratch.path(), 3).expect("created");
        drop(start_node(&directory, 1));
        let running = start_node(&directory, 3);
        assert!(directory.has_node(1) && !directory.has_node(2));
        assert_eq!([1, 2, 3].map(|number| directory.is_node_running(number).expect("looked at")), [false, false, true]);
        drop((running, directory));
        let error = ClusterDir::open(scratch.path(), 2).expect_err("there are three").to_string();
        assert!(error.contains("--nodes 3"), "{error}");
        let error = DataDir::open(scratch.path(), &SeededRandom::new(1)).expect_err("it is no node's").to_string();
        assert!(error.contains("--nodes 3"), "{error}");
        assert!(ClusterDir::open(scratch.path(), 4).is_ok());
    }

    #[test]
    fn two_parents_do_not_share_a_directory() {
        let scratch = tempfile::tempdir().expect("a temporary directory");
        let _first = ClusterDir::open(scratch.path(), 1).expect("created");
        let error = ClusterDir::open(scratch.path(), 1).expect_err("it is used").to_string();
        assert!(error.contains("is locked by"), "{error}");
    }

    #[test]
    fn an_ephemeral_directory_is_deleted_on_drop() {
        let directory = ClusterDir::ephemeral(1, &SeededRandom::new(1)).expect("created");
        let path = directory.path().to_owned();
        assert!(path.is_dir());
        drop(directory);
        assert!(!path.exists());
    }

    #[test]
    fn an_ephemeral_directory_stays_for_a_node_that_was_restarted_by_hand() {
        let scratch = tempfile::tempdir().expect("a temporary directory");
        let mut directory = ClusterDir::open(scratch.path(), 3).expect("created");
        directory.ephemeral = true;
        let _running = start_node(&directory, 3);
        drop(directory);
        assert!(has_node(scratch.path(), 3));
    }
}
