//! Tracks which of a group's directories holds its current state.
//!
//! ```text
//! <name>             the first one
//! <name>.<number>    snapshots received from other replicas, numbered from 1
//! <name>.tmp         the first one, while a fork of another store creates it
//! <name>.state       names the current one; if missing, the first one is current
//! <name>.state.new   temporary file for replacing it
//! ```
//!
//! A received snapshot is moved to its own directory and becomes current when `.state` names it. That takes one rename,
//! so a crash leaves either the old or the new state. Other directories are deleted only after the current one has
//! opened (D8).

use anabranch_runtime::durable;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// The first line of the pointer file: its format and version.
const HEADING: &str = "anabranch state 1";

/// A group's state directories cannot be read or changed. No current data was deleted.
#[derive(Debug, thiserror::Error)]
pub enum StateDirsError {
    #[error("cannot {action} {path}")]
    Io {
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    /// The pointer file is corrupt or of a newer format (D15).
    #[error("{path} is corrupt or from a newer build (this build reads {HEADING:?})")]
    Unreadable { path: PathBuf },
    /// The current directory is missing, but others exist.
    #[error(
        "state directory {current} is missing, although {other} exists. To recover, restore the data \
         directory from a backup if this is a single-node cluster; otherwise keep the directory, and join as a new \
         node with an empty one only if `anabranch health` on another node reports no lost majority"
    )]
    Lost {
        current: PathBuf,
        /// Another directory of the group.
        other: PathBuf,
    },
}

/// The directories of one group.
#[derive(Debug, Clone)]
pub struct StateDirs {
    parent: PathBuf,
    name: String,
}

impl StateDirs {
    /// The directories whose first one is `parent`/`name`.
    pub fn new(parent: &Path, name: &str) -> Self {
        StateDirs { parent: parent.to_owned(), name: name.to_owned() }
    }

    /// Returns the current directory, which may not exist yet. It must exist if any other does.
    ///
    /// # Errors
    /// [`StateDirsError`].
    pub fn open(&self) -> Result<PathBuf, StateDirsError> {
        let current = self.current_dir()?;
        match self.directories()?.pop() {
            Some(other) if !current.is_dir() => Err(StateDirsError::Lost { current, other }),
            _ => Ok(current),
        }
    }

    /// Like [`StateDirs::open`], but ignores the pointer file if there is only one directory.
    ///
    /// # Errors
    /// [`StateDirsError`].
    pub fn only_or_current(&self) -> Result<PathBuf, StateDirsError> {
        <[PathBuf; 1]>::try_from(self.directories()?).map_or_else(|_| self.open(), |[only]| Ok(only))
    }

    /// Removes the directories that a crash left behind. A lost pointer file makes an outdated directory current, so
    /// check the current store first.
    pub(crate) fn remove_stale(&self) -> Result<(), StateDirsError> {
        self.remove_stale_with(durable::sync_parent)
    }

    fn remove_stale_with(&self, sync_parent: impl FnOnce(&Path) -> io::Result<()>) -> Result<(), StateDirsError> {
        let current = self.open()?;
        let others: Vec<PathBuf> = self.directories()?.into_iter().filter(|dir| *dir != current).collect();
        if !others.is_empty() {
            // The process may have died before the pointer's rename was durable.
            sync_parent(&current).map_err(|source| failed("sync the parent of", &current, source))?;
        }
        for other in &others {
            fs::remove_dir_all(other).map_err(|source| failed("remove", other, source))?;
            tracing::info!(dir = %other.display(), "removed a stale state directory");
        }
        Ok(())
    }

    /// Moves `copy` to a new directory, which is not current yet, and returns its path.
    ///
    /// # Errors
    /// [`StateDirsError`].
    pub fn import(&self, copy: &Path) -> Result<PathBuf, StateDirsError> {
        let dir = self.unused()?;
        fs::rename(copy, &dir).map_err(|source| failed("rename", copy, source))?;
        durable::sync_parent(&dir).map_err(|source| failed("sync the parent of", &dir, source))?;
        Ok(dir)
    }

    /// The path of the next directory, which does not exist yet.
    pub(crate) fn unused(&self) -> Result<PathBuf, StateDirsError> {
        let newest = self.directories()?.iter().filter_map(|dir| self.number(dir)).max().unwrap_or(0);
        Ok(self.parent.join(format!("{}.{}", self.name, newest + 1)))
    }

    /// Durably makes `dir` the current directory.
    ///
    /// # Errors
    /// [`StateDirsError`]. Which directory is current is then unknown until the next start.
    pub fn commit(&self, dir: &Path) -> Result<(), StateDirsError> {
        let name = dir.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let pointer = self.pointer();
        durable::replace(&pointer, content(name).as_bytes()).map_err(|source| failed("write", &pointer, source))
    }

    /// Permanently deletes all directories and the pointer file. Idempotent.
    ///
    /// # Errors
    /// [`StateDirsError`]. A retry removes the rest.
    pub fn remove(&self) -> Result<(), StateDirsError> {
        let unfinished = Some(self.parent.join(format!("{}.tmp", self.name))).filter(|dir| dir.is_dir());
        for dir in self.directories()?.into_iter().chain(unfinished) {
            fs::remove_dir_all(&dir).map_err(|source| failed("remove", &dir, source))?;
        }
        let pointer = self.pointer();
        match fs::remove_file(&pointer) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failed("remove", &pointer, error)),
            Ok(()) | Err(_) => {}
        }
        durable::sync_parent(&pointer).map_err(|source| failed("sync the parent of", &pointer, source))
    }

    fn pointer(&self) -> PathBuf {
        self.parent.join(format!("{}.state", self.name))
    }

    /// Returns the current directory, which may not exist, and changes nothing.
    ///
    /// # Errors
    /// [`StateDirsError`].
    pub fn current_dir(&self) -> Result<PathBuf, StateDirsError> {
        let path = self.pointer();
        let stored = match fs::read_to_string(&path) {
            Ok(content) => content,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(self.parent.join(&self.name)),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                return Err(StateDirsError::Unreadable { path });
            }
            Err(source) => return Err(failed("read", &path, source)),
        };
        let name = stored.lines().nth(1).unwrap_or_default();
        let dir = self.parent.join(name);
        let is_sibling = !name.contains('/') && self.number(&dir).is_some();
        if stored != content(name) || !is_sibling {
            return Err(StateDirsError::Unreadable { path });
        }
        Ok(dir)
    }

    /// All of the group's directories, current or not.
    fn directories(&self) -> Result<Vec<PathBuf>, StateDirsError> {
        let unreadable = |source| failed("list", &self.parent, source);
        let entries = match fs::read_dir(&self.parent) {
            Ok(entries) => entries,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            Err(source) => return Err(unreadable(source)),
        };
        let mut found = Vec::new();
        for entry in entries {
            let path = entry.map_err(unreadable)?.path();
            if self.number(&path).is_some() && path.is_dir() {
                found.push(path);
            }
        }
        Ok(found)
    }

    /// The number of one of the group's directories. The first has number 0.
    fn number(&self, dir: &Path) -> Option<u64> {
        let name = dir.file_name()?.to_str()?;
        let rest = name.strip_prefix(self.name.as_str())?;
        if rest.is_empty() {
            return Some(0);
        }
        let digits = rest.strip_prefix('.').filter(|digits| digits.bytes().all(|byte| byte.is_ascii_digit()))?;
        digits.parse().ok()
    }
}

/// The pointer file for `name`: heading, name, and the crc32c of both lines as 8 hex digits.
fn content(name: &str) -> String {
    let lines = format!("{HEADING}\n{name}\n");
    format!("{lines}{:08x}\n", crc_fast::crc32_iscsi(lines.as_bytes()))
}

fn failed(action: &'static str, path: &Path, source: io::Error) -> StateDirsError {
    StateDirsError::Io { action, path: path.to_owned(), source }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dirs() -> (tempfile::TempDir, StateDirs) {
        let temporary = tempfile::tempdir().expect("temporary directory");
        let dirs = StateDirs::new(temporary.path(), "00001");
        state(&temporary.path().join("00001"), "old");
        (temporary, dirs)
    }

    fn state(dir: &Path, content: &str) {
        fs::create_dir(dir).expect("new");
        fs::write(dir.join("state"), content).expect("written");
    }

    fn shown(dirs: &StateDirs) -> String {
        dirs.remove_stale().expect("removed");
        fs::read_to_string(dirs.open().expect("opens").join("state")).expect("a complete state")
    }

    /// Creates a received copy next to the state.
    fn received(parent: &Path) -> PathBuf {
        let copy = parent.join("received");
        state(&copy, "new");
        copy
    }

    #[test]
    fn an_imported_copy_becomes_current_when_it_is_committed() {
        let (temporary, dirs) = dirs();
        let dir = dirs.import(&received(temporary.path())).expect("imported");
        dirs.commit(&dir).expect("committed");
        assert_eq!(shown(&dirs), "new");
        assert!(!temporary.path().join("00001").exists(), "the old state is removed");
        let next = dirs.import(&received(temporary.path())).expect("imported");
        assert_ne!(next, dir);
        dirs.commit(&next).expect("committed");
        assert_eq!((shown(&dirs).as_str(), dirs.open().expect("opens")), ("new", next));
    }

    #[test]
    fn a_crash_between_any_two_steps_leaves_the_old_state_or_the_new_one() {
        // Crash before the move, after it, while writing the pointer, and before renaming the pointer.
        for steps in 0..4 {
            let (temporary, dirs) = dirs();
            let copy = received(temporary.path());
            if steps >= 1 {
                let dir = dirs.import(&copy).expect("imported");
                let name = content(dir.file_name().expect("named").to_str().expect("text"));
                let written = match steps {
                    1 => None,
                    2 => Some(&name[..name.len() / 2]),
                    _ => Some(name.as_str()),
                };
                if let Some(text) = written {
                    fs::write(temporary.path().join("00001.state.new"), text).expect("written");
                }
            }
            assert_eq!(shown(&dirs), "old", "after {steps} steps");
            assert!(!temporary.path().join("00001.1").exists(), "the stale directory is removed");
            // A later import still works.
            let copy = if copy.exists() { copy } else { received(temporary.path()) };
            let dir = dirs.import(&copy).expect("imported");
            dirs.commit(&dir).expect("committed");
            assert_eq!(shown(&dirs), "new");
        }
    }

    #[test]
    fn a_replaced_state_is_not_removed_before_its_replacement_is_known_to_be_durable() {
        let (temporary, dirs) = dirs();
        let dir = dirs.import(&received(temporary.path())).expect("imported");
        dirs.commit(&dir).expect("committed");
        let error = dirs
            .remove_stale_with(|_| Err(io::Error::other("injected sync failure")))
            .expect_err("durability is unknown");
        assert!(matches!(error, StateDirsError::Io { .. }), "{error}");
        assert!(temporary.path().join("00001").exists());
        assert_eq!(shown(&dirs), "new");
        assert!(!temporary.path().join("00001").exists());
    }

    #[test]
    fn nothing_is_removed_while_the_current_directory_is_missing() {
        let (temporary, dirs) = dirs();
        fs::rename(temporary.path().join("00001"), temporary.path().join("00001.7")).expect("renamed");
        let error = dirs.remove_stale().expect_err("the pointer is lost");
        assert!(matches!(error, StateDirsError::Lost { .. }), "{error}");
        assert!(temporary.path().join("00001.7").exists());
    }

    #[test]
    fn a_corrupt_or_newer_pointer_file_is_rejected() {
        let (temporary, dirs) = dirs();
        let good = content("00001.1");
        for position in 0..good.len() {
            let mut bad = good.clone().into_bytes();
            bad[position] ^= 1;
            fs::write(dirs.pointer(), bad).expect("written");
            assert!(matches!(dirs.open(), Err(StateDirsError::Unreadable { .. })), "flip at byte {position}");
        }
        for elsewhere in ["../00001.1", "00002.1", ""] {
            fs::write(dirs.pointer(), content(elsewhere)).expect("written");
            assert!(matches!(dirs.open(), Err(StateDirsError::Unreadable { .. })), "{elsewhere}");
        }
        assert!(temporary.path().join("00001").exists());
    }

    #[test]
    fn directories_of_other_groups_and_other_files_are_left_alone() {
        let (temporary, dirs) = dirs();
        for other in ["00001.incoming", "00001.outgoing", "00002", "00002.1", "000011"] {
            state(&temporary.path().join(other), "other");
        }
        let dir = dirs.import(&received(temporary.path())).expect("imported");
        dirs.commit(&dir).expect("committed");
        assert_eq!(shown(&dirs), "new");
        for other in ["00001.incoming", "00001.outgoing", "00002", "00002.1", "000011"] {
            assert!(temporary.path().join(other).exists(), "{other}");
        }
    }

    #[test]
    fn a_new_group_uses_its_first_directory() {
        let temporary = tempfile::tempdir().expect("temporary directory");
        let dirs = StateDirs::new(&temporary.path().join("groups"), "00001");
        assert_eq!(dirs.open().expect("nothing is there"), temporary.path().join("groups/00001"));
    }
}
