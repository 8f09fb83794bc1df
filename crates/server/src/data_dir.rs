//! A node's data directory. It is used by one process at a time and keeps its identity permanently (D14).
//!
//! ```text
//! LOCK            locked with flock(2) while in use; contains the pid, and marks an ephemeral directory
//! identity.toml   written before any data
//! joining.toml    the incarnation of a node that is joining; removed once it has an identity
//! bootstrapped    an empty marker: the node has had the catalog, so a missing catalog means data loss
//! restored-ID/    the old files of a restored gateway or a removed node, which has joined again
//! ```
//! The other files in the directory belong to other crates. `anabranch backup salvage` reads the lock and the identity too.

mod ephemeral;
mod error;
mod identity;
mod lock;
pub(crate) mod set_aside;

pub(crate) use ephemeral::{mark_ephemeral, remove_abandoned};
pub use error::{ClusterMismatch, DataDirError};
pub use identity::{FORMAT_VERSION, Identity};
pub(crate) use lock::{is_held, lock};

use crate::config::KEY_FILE_DEFAULT;
use anabranch_cluster::EPOCHS_FILE;
use anabranch_operations::WaitFile;
use anabranch_runtime::{Random, durable};
use anabranch_types::Incarnation;
use identity::IDENTITY_FILE;
use lock::LOCK_FILE;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

/// What to do about a directory whose identity or store is damaged.
pub(crate) const REMEDY: &str = "To recover, run `anabranch backup salvage` or restore a backup if the \
    cluster has no other node left; otherwise keep the directory, and join as a new node with an empty one only if \
    `anabranch health` on another node reports no lost majority";

/// Entries that are allowed in a directory without an identity. The key file and the certificate are among them
/// because a node may need them before it joins. A new identity ignores old epochs.
const NOT_DATA: [&str; 8] = [
    LOCK_FILE,
    EPOCHS_FILE,
    identity::UNFINISHED_FILE,
    identity::JOINING_FILE,
    identity::JOINING_UNFINISHED_FILE,
    KEY_FILE_DEFAULT,
    "tls",
    "lost+found",
];

/// Marks that the node has had the catalog. It is stored next to the identity, so that losing the subdirectories cannot
/// make the node bootstrap its cluster again.
const BOOTSTRAPPED_FILE: &str = "bootstrapped";

/// The entries that belong to one identity. The identity is last, so that a crash repeats their removal.
const OF_IDENTITY: [&str; 4] = ["log", "groups", BOOTSTRAPPED_FILE, IDENTITY_FILE];
/// With a node ID, the name of the directory that [`DataDir::set_aside`] fills.
const ASIDE_PREFIX: &str = "restored-";

/// A locked data directory with an identity. Dropping it releases the lock and deletes an ephemeral directory.
#[derive(Debug)]
pub struct DataDir {
    locked: LockedDir,
    identity: Identity,
}

/// A locked directory that belongs to no cluster yet.
#[derive(Debug)]
pub struct EmptyDir(LockedDir);

/// A locked directory.
#[derive(Debug)]
pub enum Opened {
    /// It belongs to a cluster.
    Member(DataDir),
    /// It has yet to join or bootstrap a cluster.
    Empty(EmptyDir),
}

#[derive(Debug)]
struct LockedDir {
    path: PathBuf,
    ephemeral: bool,
    /// Closing them unlocks the directory.
    locks: Vec<File>,
    /// Identifies the start before this one.
    previous_start: Option<String>,
}

impl Opened {
    /// Creates the directory at `path` if needed, locks it, and reads its identity.
    ///
    /// # Errors
    /// [`DataDirError`]. Only the lock file has been changed.
    pub fn at(path: &Path) -> Result<Self, DataDirError> {
        durable::create_dir(path).map_err(|source| DataDirError::io("create", path, source))?;
        let previous_start = lock::last_start(path);
        let locked = LockedDir { path: path.to_owned(), ephemeral: false, locks: vec![lock(path)?], previous_start };
        match identity::read(path)? {
            Some(identity) => {
                // A crash may have left the file behind.
                identity::remove_joining_file(path)?;
                Ok(Opened::Member(DataDir { locked, identity }))
            }
            None => {
                reject_existing_data(path)?;
                Ok(Opened::Empty(EmptyDir(locked)))
            }
        }
    }

    /// Creates a directory under the system's temporary directory. It is deleted on drop.
    pub fn ephemeral(random: &dyn Random) -> Result<Self, DataDirError> {
        let mut opened = Opened::at(&std::env::temp_dir().join(format!("anabranch-{:032x}", random.u128())))?;
        match &mut opened {
            Opened::Member(DataDir { locked, .. }) | Opened::Empty(EmptyDir(locked)) => {
                locked.ephemeral = true;
                locked.locks.push(mark_ephemeral(&locked.path, &locked.locks[0])?);
            }
        }
        Ok(opened)
    }

    /// Returns the identity, or `None` for an empty directory.
    pub fn identity(&self) -> Option<&Identity> {
        match self {
            Opened::Member(directory) => Some(directory.identity()),
            Opened::Empty(_) => None,
        }
    }

    pub fn path(&self) -> &Path {
        let (Opened::Member(DataDir { locked, .. }) | Opened::Empty(EmptyDir(locked))) = self;
        &locked.path
    }
}

impl EmptyDir {
    /// Durably gives the directory the identity of a new cluster's first node.
    pub fn bootstrap(self, random: &dyn Random) -> Result<DataDir, DataDirError> {
        self.assign_identity(Identity::new_cluster(random))
    }

    /// Returns the incarnation to join with. It is persisted, so it survives a crash.
    pub fn incarnation(&self, random: &dyn Random) -> Result<Incarnation, DataDirError> {
        identity::joining(&self.0.path, random)
    }

    /// Durably stores the identity that the cluster assigned.
    pub fn assign_identity(self, identity: Identity) -> Result<DataDir, DataDirError> {
        identity::write(&self.0.path, &identity)?;
        Ok(DataDir { locked: self.0, identity })
    }

    pub fn path(&self) -> &Path {
        &self.0.path
    }
}

impl DataDir {
    /// Opens the directory at `path`. An empty one becomes the first node of a new cluster.
    pub fn open(path: &Path, random: &dyn Random) -> Result<Self, DataDirError> {
        match Opened::at(path)? {
            Opened::Member(directory) => Ok(directory),
            Opened::Empty(directory) => directory.bootstrap(random),
        }
    }

    /// Drops the directory but keeps its lock until the process exits, because a thread that could not be stopped may
    /// still write to it.
    pub fn keep_locked_until_exit(mut self) {
        std::mem::forget(std::mem::take(&mut self.locked.locks));
    }

    /// Whether the directory at `path` has an identity, readable or not.
    pub fn has_identity(path: &Path) -> bool {
        path.join(IDENTITY_FILE).exists()
    }

    pub fn path(&self) -> &Path {
        &self.locked.path
    }

    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// As [`WaitFile::open`].
    pub(crate) fn wait_file(&self, level: u16) -> (WaitFile, Option<std::time::Duration>) {
        let this_start = lock::last_start(self.path()).unwrap_or_default();
        WaitFile::open(self.path(), level, self.locked.previous_start.as_deref(), &this_start)
    }

    /// Whether the node has ever had the catalog.
    pub fn is_bootstrapped(&self) -> bool {
        self.path().join(BOOTSTRAPPED_FILE).exists()
    }

    /// Whether the directory has the state of any group but the catalog.
    pub fn holds_data_replicas(&self) -> Result<bool, DataDirError> {
        holds_data_replicas(self.path())
    }

    /// Deletes what the node has stored, except its keys and certificate.
    pub fn reset(self) -> Result<EmptyDir, DataDirError> {
        for name in OF_IDENTITY {
            let path = self.path().join(name);
            let removed = if path.is_dir() { fs::remove_dir_all(&path) } else { fs::remove_file(&path) };
            let removed =
                removed.or_else(|error| if error.kind() == std::io::ErrorKind::NotFound { Ok(()) } else { Err(error) });
            removed
                .and_then(|()| durable::sync_dir(self.path()))
                .map_err(|source| DataDirError::io("delete", &path, source))?;
        }
        Ok(EmptyDir(self.locked))
    }

    fn aside(&self) -> PathBuf {
        self.path().join(format!("{ASIDE_PREFIX}{}", self.identity.node))
    }

    /// Whether a crash has interrupted [`DataDir::set_aside`].
    pub fn is_partly_set_aside(&self) -> bool {
        self.aside().join("log").exists() && !self.path().join("log").exists()
    }

    /// Moves the entries that [`DataDir::reset`] would delete into a subdirectory.
    pub fn set_aside(self) -> Result<EmptyDir, DataDirError> {
        let aside = self.aside();
        durable::create_dir(&aside).map_err(|source| DataDirError::io("create", &aside, source))?;
        for name in OF_IDENTITY {
            let path = self.path().join(name);
            if path.exists() {
                fs::rename(&path, aside.join(name))
                    .and_then(|()| durable::sync_dir(&aside))
                    .and_then(|()| durable::sync_dir(self.path()))
                    .map_err(|source| DataDirError::io("move", &path, source))?;
            }
        }
        Ok(EmptyDir(self.locked))
    }

    /// Durably records that the node has the catalog.
    pub fn mark_bootstrapped(&self) -> Result<(), DataDirError> {
        let mark = self.path().join(BOOTSTRAPPED_FILE);
        if mark.exists() {
            return Ok(());
        }
        let made = File::create(&mark).and_then(|file| file.sync_all());
        let made = made.and_then(|()| durable::sync_dir(self.path()));
        made.map_err(|source| DataDirError::io("create", &mark, source))
    }
}

impl Drop for LockedDir {
    fn drop(&mut self) {
        if !self.ephemeral {
            return;
        }
        if let Err(error) = fs::remove_dir_all(&self.path) {
            tracing::warn!(path = %self.path.display(), %error, "cannot delete the ephemeral directory");
        }
    }
}

fn holds_data_replicas(path: &Path) -> Result<bool, DataDirError> {
    let groups = path.join("groups");
    let names = fs::read_dir(&groups).and_then(|entries| entries.map(|entry| Ok(entry?.file_name())).collect());
    let names: Vec<std::ffi::OsString> = match names {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Vec::new(),
        names => names.map_err(|source| DataDirError::io("list", &groups, source))?,
    };
    // A group's directories start with its five-digit ID. The catalog's is 0.
    let number =
        |name: &std::ffi::OsString| name.to_str()?.split(|c: char| !c.is_ascii_digit()).next()?.parse::<u32>().ok();
    Ok(names.iter().any(|name| number(name).is_some_and(|group| group > 0)))
}

/// Reads the identity of the directory at `path` without creating, locking or changing it. Returns `None` if it is
/// empty or missing.
///
/// # Errors
/// [`DataDirError`] if a node could not start on it.
pub(crate) fn inspect(path: &Path) -> Result<Option<Identity>, DataDirError> {
    let identity = identity::read(path)?;
    if identity.is_none() && path.exists() {
        reject_existing_data(path)?;
    }
    Ok(identity)
}

/// Whether this process may write to the directory at `path`, or create it.
pub(crate) fn is_writable(path: &Path) -> bool {
    rustix::fs::access(nearest_existing(path), rustix::fs::Access::WRITE_OK).is_ok()
}

/// Returns `path`, or else the directory in which it would be created.
pub(crate) fn nearest_existing(path: &Path) -> &Path {
    path.ancestors().find(|path| path.exists()).unwrap_or(Path::new("."))
}

/// The maximum size of a local cluster.
pub(crate) const LOCAL_NODES_MAX: u8 = 9;

/// The data directory of node `number` within the directory of a local cluster.
pub(crate) fn local_node(cluster: &Path, number: u8) -> PathBuf {
    cluster.join(format!("node-{number}"))
}

/// Rejects a directory that has data but no identity (D8). With a new identity, the cluster that owns the data would
/// not recognize the node.
fn reject_existing_data(path: &Path) -> Result<(), DataDirError> {
    if let Some(nodes) = (1..=LOCAL_NODES_MAX).rfind(|number| DataDir::has_identity(&local_node(path, *number))) {
        return Err(DataDirError::LocalCluster { path: path.to_owned(), nodes });
    }
    let failed = |source| DataDirError::io("list", path, source);
    for entry in fs::read_dir(path).map_err(failed)? {
        let name = entry.map_err(failed)?.file_name();
        if !NOT_DATA.iter().any(|known| name == *known) && !name.to_string_lossy().starts_with(ASIDE_PREFIX) {
            let found = name.to_string_lossy().into_owned();
            return Err(DataDirError::NoIdentity { path: path.to_owned(), missing: IDENTITY_FILE, found });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
