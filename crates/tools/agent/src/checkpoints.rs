//! The checkpoint file: one JSON document, replaced atomically and locked against other agents.

use crate::content::Stamp;
use crate::tracker::FileCheckpoint;
use anabranch_runtime::{OsRandom, Random, durable};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::{self, File, TryLockError};
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};

/// Version 1 lacks some fields, and opens with their defaults.
const VERSION: u32 = 2;

#[derive(Debug, thiserror::Error)]
pub enum CheckpointError {
    /// Another process holds the lock.
    #[error("another agent is using the checkpoint file {0}; stop it, or set a different checkpointFile")]
    Locked(PathBuf),
    /// The file has other content.
    #[error(
        "cannot read the checkpoint file {path}: {reason}; set a different checkpointFile to start afresh at \
         initialPosition"
    )]
    Invalid { path: PathBuf, reason: String },
    /// A file operation failed.
    #[error(
        "cannot use the checkpoint file {path}: {error}; make its directory writable, or move the file and set \
         checkpointFile. Without the file, the agent starts afresh at initialPosition"
    )]
    Io { path: PathBuf, error: io::Error },
}

#[derive(Debug, Serialize, Deserialize)]
struct Document {
    version: u32,
    #[serde(default = "random_seed")]
    key_seed: u32,
    /// By flow ID. Flows that are no longer configured are kept, so that they resume if they return.
    flows: BTreeMap<String, Vec<FileCheckpoint>>,
}

fn random_seed() -> u32 {
    OsRandom.u64() as u32
}

/// The locked checkpoint file.
#[derive(Debug)]
pub(crate) struct Checkpoints {
    path: PathBuf,
    document: Document,
    dirty: bool,
    saved_at: Option<i64>,
    /// A separate file, because each save replaces the checkpoint file.
    lock: File,
}

impl Checkpoints {
    /// Locks and reads the file at the absolute `path`. Creates its directory if necessary.
    pub fn open(path: &Path) -> Result<Self, CheckpointError> {
        let path = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
        let failed = |error| CheckpointError::Io { path: path.clone(), error };
        let invalid = |reason| CheckpointError::Invalid { path: path.clone(), reason };
        let lock = lock(&path)?;
        let saved_at = fs::metadata(&path).ok().map(|metadata| Stamp::of(&metadata).modified);
        let mut document = match File::open(&path).map(BufReader::new) {
            Ok(mut reader) => {
                if reader.fill_buf().map_err(failed)?.starts_with(b"SQLite format") {
                    return Err(invalid("it is a database of AWS's Kinesis Agent".to_owned()));
                }
                serde_json::from_reader(reader).map_err(|error| invalid(error.to_string()))?
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Document { version: VERSION, key_seed: random_seed(), flows: BTreeMap::new() }
            }
            Err(error) => return Err(failed(error)),
        };
        if !(1..=VERSION).contains(&document.version) {
            return Err(invalid(format!("it has version {}, and this agent reads 1 to {VERSION}", document.version)));
        }
        document.version = VERSION;
        Ok(Checkpoints { path, document, dirty: true, saved_at, lock })
    }

    /// The modification time that the file had when it was opened.
    pub fn saved_at(&self) -> Option<i64> {
        self.saved_at
    }

    /// The IDs of the stored flows.
    pub fn flows(&self) -> impl Iterator<Item = &str> {
        self.document.flows.keys().map(String::as_str)
    }

    pub fn key_seed(&self) -> u32 {
        self.document.key_seed
    }

    pub fn get(&self, flow: &str) -> Option<&[FileCheckpoint]> {
        self.document.flows.get(flow).map(Vec::as_slice)
    }

    pub fn set(&mut self, flow: &str, files: Vec<FileCheckpoint>) {
        if self.document.flows.get(flow) != Some(&files) {
            self.document.flows.insert(flow.to_owned(), files);
            self.dirty = true;
        }
    }

    /// Writes and syncs the file if anything changed.
    pub fn save(&mut self) -> Result<(), CheckpointError> {
        if self.dirty {
            // A cleanup job can delete the directory, and the lock file with it.
            if !directory(&self.path).exists() {
                self.lock = lock(&self.path)?;
            }
            self.replace().map_err(|error| CheckpointError::Io { path: self.path.clone(), error })?;
            self.dirty = false;
        }
        Ok(())
    }

    fn replace(&self) -> io::Result<()> {
        let temporary = self.path.with_added_extension("tmp");
        let json = serde_json::to_vec(&self.document)?;
        durable::replace_with(&self.path, &temporary, durable::MODE_DEFAULT, |out| out.write_all(&json)).map(drop)
    }
}

/// Creates the directory of the checkpoint file at `path`, and locks the file.
fn lock(path: &Path) -> Result<File, CheckpointError> {
    let failed = |error| CheckpointError::Io { path: path.to_owned(), error };
    fs::create_dir_all(directory(path)).map_err(failed)?;
    let lock = File::create(path.with_added_extension("lock")).map_err(failed)?;
    lock.try_lock().map_err(|error| match error {
        TryLockError::WouldBlock => CheckpointError::Locked(path.to_owned()),
        TryLockError::Error(error) => failed(error),
    })?;
    Ok(lock)
}

fn directory(path: &Path) -> &Path {
    path.parent().unwrap_or(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flow_without_files_is_remembered_and_the_file_has_one_user_at_a_time() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("state/checkpoints");
        let mut first = Checkpoints::open(&path).unwrap();
        first.set("flow", Vec::new());
        first.save().unwrap();
        assert!(matches!(Checkpoints::open(&path), Err(CheckpointError::Locked(_))));
        drop(first);
        let second = Checkpoints::open(&path).unwrap();
        assert_eq!((second.get("flow"), second.get("other")), (Some(&[][..]), None));
    }

    #[test]
    fn a_deleted_directory_is_created_and_locked_again() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("state/checkpoints");
        let mut first = Checkpoints::open(&path).unwrap();
        fs::remove_dir_all(directory.path().join("state")).unwrap();
        first.set("flow", Vec::new());
        first.save().unwrap();
        assert!(matches!(Checkpoints::open(&path), Err(CheckpointError::Locked(_))));
        drop(first);
        assert!(Checkpoints::open(&path).unwrap().get("flow").is_some());
    }

    #[test]
    fn a_foreign_or_corrupt_file_is_rejected_and_left_alone() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("checkpoints");
        let cases =
            [("SQLite format 3\0", "Kinesis Agent"), ("{\"ver", "EOF"), (r#"{"version":3,"flows":{}}"#, "version 3")];
        for (content, cause) in cases {
            fs::write(&path, content).unwrap();
            assert!(Checkpoints::open(&path).unwrap_err().to_string().contains(cause), "{cause}");
            assert_eq!(fs::read_to_string(&path).unwrap(), content);
        }
    }
}
