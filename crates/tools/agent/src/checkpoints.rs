//! The checkpoint file: one JSON document, replaced atomically and locked against other agents.
//!
//! The changes of a large document go to a journal, so that idle files cost no writes.

mod journal;

use crate::content::Stamp;
use crate::tracker::FileCheckpoint;
use anabranch_runtime::{OsRandom, Random, durable};
use journal::{Change, Journal};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::{self, File, TryLockError};
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};

/// Version 1 lacks some fields, and opens with their defaults.
const VERSION: u32 = 2;
/// A smaller document fits in one page, so its replacement writes no more than an entry of the journal.
const JOURNALED_BYTES_MIN: usize = 4 << 10;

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
    /// A finished entry of the journal has other content.
    #[error("cannot read the journal {path}: {error}; delete it to resume at earlier positions, which repeats lines")]
    Journal { path: PathBuf, error: io::Error },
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
    /// Marks the entries of the journal that continue this document. An agent without a journal drops it.
    #[serde(default)]
    journal: Option<u32>,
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
    /// Those since the last save.
    changes: Vec<Change>,
    /// `None` until the document is replaced, and after a failed save.
    journal: Option<Journal>,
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
        let modified = |path: &Path| fs::metadata(path).ok().map(|metadata| Stamp::of(&metadata).modified);
        let mut saved_at = modified(&path);
        let mut document = match File::open(&path).map(BufReader::new) {
            Ok(mut reader) => {
                if reader.fill_buf().map_err(failed)?.starts_with(b"SQLite format") {
                    return Err(invalid("it is a database of AWS's Kinesis Agent".to_owned()));
                }
                serde_json::from_reader(reader).map_err(|error| invalid(error.to_string()))?
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Document { version: VERSION, key_seed: random_seed(), journal: None, flows: BTreeMap::new() }
            }
            Err(error) => return Err(failed(error)),
        };
        if !(1..=VERSION).contains(&document.version) {
            return Err(invalid(format!("it has version {}, and this agent reads 1 to {VERSION}", document.version)));
        }
        document.version = VERSION;
        let journal = Journal::path_of(&path);
        if let Some(id) = document.journal
            && journal::replay(&journal, id, &mut document.flows).map_err(|error| match error.kind() {
                io::ErrorKind::InvalidData => CheckpointError::Journal { path: journal.clone(), error },
                _ => failed(error),
            })?
        {
            saved_at = saved_at.max(modified(&journal));
        }
        Ok(Checkpoints { path, document, changes: Vec::new(), journal: None, saved_at, lock })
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
        let stored = self.document.flows.get(flow).map(Vec::as_slice);
        if let Some(change) = Change::between(flow, stored, files) {
            change.apply(&mut self.document.flows);
            self.changes.push(change);
        }
    }

    /// Makes the changes durable, if there are any.
    pub fn save(&mut self) -> Result<(), CheckpointError> {
        let changes = std::mem::take(&mut self.changes);
        if let Some(mut journal) = self.journal.take()
            && (changes.is_empty() || (self.path.exists() && journal.append(&changes).unwrap_or(false)))
        {
            self.journal = Some(journal);
            return Ok(());
        }
        // This also reports why an append has failed.
        self.fold()
    }

    /// Replaces the document, which then needs no journal.
    pub fn fold(&mut self) -> Result<(), CheckpointError> {
        self.changes.clear();
        self.journal = None;
        // A cleanup job can delete the directory, and the lock file with it.
        if !directory(&self.path).exists() {
            self.lock = lock(&self.path)?;
        }

        let id = random_seed();
        self.document.journal = Some(id);
        let bytes = self.replace().map_err(|error| CheckpointError::Io { path: self.path.clone(), error })?;
        // A journal as large as its document keeps both the writes and the replay in proportion to the changes.
        let room = if bytes < JOURNALED_BYTES_MIN { 0 } else { bytes };
        self.journal = Some(Journal::start(Journal::path_of(&self.path), id, room));
        Ok(())
    }

    /// Returns the document's size.
    fn replace(&self) -> io::Result<usize> {
        let temporary = self.path.with_added_extension("tmp");
        let json = serde_json::to_vec(&self.document)?;
        durable::replace_with(&self.path, &temporary, durable::MODE_DEFAULT, |out| out.write_all(&json))?;
        Ok(json.len())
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

    fn file(number: u64, size: u64) -> FileCheckpoint {
        let mut file = FileCheckpoint { name: format!("{number}.log"), size, ..FileCheckpoint::default() };
        file.id.inode = number / 2;
        file
    }

    fn sorted(checkpoints: &Checkpoints) -> Vec<FileCheckpoint> {
        let mut files = checkpoints.get("flow").unwrap().to_vec();
        files.sort_by_key(|file| file.name.clone());
        files
    }

    #[test]
    fn each_save_survives_a_kill_and_idle_files_cost_no_writes() {
        let directory = tempfile::tempdir().unwrap();
        let (path, copy) = (directory.path().join("checkpoints"), directory.path().join("copy"));
        let random = anabranch_runtime::SeededRandom::new(1);
        let mut files: Vec<_> = (0..100).map(|number| file(number, 0)).collect();
        let mut checkpoints = Checkpoints::open(&path).unwrap();
        let mut documents = std::collections::HashSet::new();
        for step in 100..250 {
            let at = random.u64() as usize % files.len();
            match random.u64() % 4 {
                0 => files.push(file(step, 0)),
                1 => drop(files.remove(at)),
                _ => files[at].size += 1,
            }
            files.rotate_left(at / 2);
            checkpoints.set("flow", files.clone());
            checkpoints.save().unwrap();
            documents.insert(fs::read(&path).unwrap());

            // The kill has interrupted the next entry.
            fs::copy(&path, &copy).unwrap();
            let journal = fs::read(Journal::path_of(&path)).unwrap_or_default();
            fs::write(Journal::path_of(&copy), [&journal[..], b"{\"document\":"].concat()).unwrap();
            files.sort_by_key(|file| file.name.clone());
            assert_eq!(sorted(&Checkpoints::open(&copy).unwrap()), files, "step {step}");
        }
        assert!((2..=3).contains(&documents.len()), "{}", documents.len());

        checkpoints.fold().unwrap();
        assert!(!Journal::path_of(&path).exists());
        drop(checkpoints);
        assert_eq!(sorted(&Checkpoints::open(&path).unwrap()), files);
    }

    #[test]
    fn a_stored_journal_applies_only_to_its_own_document() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("checkpoints");
        let journal = include_str!("checkpoints/journal-1.jsonl");
        let sizes = |id: &str, journal: &str| {
            fs::write(&path, format!(r#"{{"version":2,{id}"flows":{{}}}}"#)).unwrap();
            fs::write(Journal::path_of(&path), journal).unwrap();
            let opened = Checkpoints::open(&path).map_err(|error| error.to_string())?;
            Ok::<_, String>(opened.get("flow").map(|files| Vec::from_iter(files.iter().map(|file| file.size))))
        };
        assert_eq!(sizes(r#""journal":7,"#, journal), Ok(Some(vec![20, 11])));
        assert_eq!(sizes(r#""journal":8,"#, journal), Ok(None));
        assert_eq!(sizes("", journal), Ok(None));
        assert!(sizes(r#""journal":7,"#, &journal.replacen('[', "", 1)).unwrap_err().contains("delete it"));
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
