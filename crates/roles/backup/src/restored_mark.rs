//! Marks a data directory that an operator has restored from a copy. Its node then waits for a recovery.

use anabranch_cluster::EPOCHS_FILE;
use anabranch_runtime::durable;
use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::path::Path;

/// Every build deletes `groups` together with the node's identity.
const MARK_FILE: &str = "groups/restored";
/// Exists once a member has reported the removal of the directory's node.
pub const REMOVED_FILE: &str = "groups/removed";

/// A random number, by which the node recognizes its own recovery in the catalog.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RestoredMark(pub u128);

impl RestoredMark {
    /// Also forgets the epochs, by which restored nodes would reject each other, and the node's removal.
    ///
    /// # Errors
    /// `dir` is no data directory, is in use, or cannot be written.
    pub fn write(self, dir: &Path) -> io::Result<()> {
        if !dir.join("identity.toml").try_exists()? {
            return Err(io::Error::other("it has no identity.toml: name the data directory of a node"));
        }
        let lock = unless_missing(File::open(dir.join("LOCK")))?;
        lock.as_ref().map_or(Ok(()), File::try_lock).map_err(|error| match error {
            TryLockError::WouldBlock => io::Error::other("a node is running on it: stop all nodes first"),
            TryLockError::Error(error) => error,
        })?;

        durable::replace(&dir.join(MARK_FILE), &self.0.to_be_bytes())?;
        unless_missing(fs::remove_file(dir.join(REMOVED_FILE)))?;
        durable::sync_dir(&dir.join("groups"))?;
        unless_missing(fs::remove_file(dir.join(EPOCHS_FILE)))?;
        durable::sync_dir(dir)
    }

    /// # Errors
    /// The mark exists, but cannot be read.
    pub fn read(dir: &Path) -> io::Result<Option<Self>> {
        let Some(bytes) = unless_missing(fs::read(dir.join(MARK_FILE)))? else { return Ok(None) };
        let bytes = bytes.try_into().map_err(|_| io::Error::other("it is corrupt: mark all nodes again"))?;
        Ok(Some(RestoredMark(u128::from_be_bytes(bytes))))
    }

    /// # Errors
    /// The disk has failed.
    pub fn remove(dir: &Path) -> io::Result<()> {
        unless_missing(fs::remove_file(dir.join(MARK_FILE)))?;
        durable::sync_dir(&dir.join("groups"))
    }
}

fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    result.map(Some).or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(None) } else { Err(error) })
}
