//! The changes since the checkpoint file was last replaced (docs/internals/formats/tools.md#the-journal).

use crate::tracker::FileCheckpoint;
use anabranch_runtime::durable;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

type Flows = BTreeMap<String, Vec<FileCheckpoint>>;

/// One line, which is one save.
#[derive(Serialize, Deserialize)]
struct Entry<'a> {
    document: u32,
    changes: Cow<'a, [Change]>,
}

/// A file that has changed is removed and added again.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Change {
    flow: String,
    /// Ascending indexes in the flow's list.
    removed: Vec<usize>,
    /// They go to the end of the list.
    added: Vec<FileCheckpoint>,
}

impl Change {
    /// `None` if the flow is stored with these `files`, in any order.
    pub fn between(flow: &str, stored: Option<&[FileCheckpoint]>, mut files: Vec<FileCheckpoint>) -> Option<Self> {
        let old = stored.unwrap_or_default();
        // A truncated file and its successor have the same ID.
        let mut unmatched = HashMap::<_, Vec<usize>>::with_capacity(old.len());
        old.iter().enumerate().for_each(|(index, file)| unmatched.entry(file.id).or_default().push(index));
        files.retain(|file| {
            let Some(indexes) = unmatched.get_mut(&file.id) else { return true };
            indexes.extract_if(.., |index| old[*index] == *file).next().is_none()
        });

        let mut removed: Vec<_> = unmatched.into_values().flatten().collect();
        removed.sort_unstable();
        let has_changed = stored.is_none() || !removed.is_empty() || !files.is_empty();
        has_changed.then(|| Change { flow: flow.to_owned(), removed, added: files })
    }

    pub fn apply(&self, flows: &mut Flows) {
        let files = flows.entry(self.flow.clone()).or_default();
        let mut indexes = 0..;
        files.retain(|_| indexes.next().is_some_and(|index| self.removed.binary_search(&index).is_err()));
        files.extend_from_slice(&self.added);
    }
}

/// The journal of the current document. Its file exists from the first entry on.
#[derive(Debug)]
pub(super) struct Journal {
    path: PathBuf,
    document: u32,
    file: Option<File>,
    /// The bytes that it may still take.
    room: usize,
}

impl Journal {
    pub fn path_of(document: &Path) -> PathBuf {
        document.with_added_extension("journal")
    }

    /// Call it once the `document` with this ID is durable.
    pub fn start(path: PathBuf, document: u32, room: usize) -> Self {
        // Its entries have another ID, so it does no harm if it stays.
        drop(fs::remove_file(&path));
        Journal { path, document, file: None, room }
    }

    /// Returns `false` if the document must be replaced instead. After an error it must be too.
    pub fn append(&mut self, changes: &[Change]) -> io::Result<bool> {
        let mut line = serde_json::to_vec(&Entry { document: self.document, changes: changes.into() })?;
        line.push(b'\n');
        let is_deleted = self.file.is_some() && !self.path.exists();
        let Some(room) = self.room.checked_sub(line.len()).filter(|_| !is_deleted) else { return Ok(false) };
        self.room = room;

        let file = match &mut self.file {
            Some(file) => file,
            none => {
                let file = File::create(&self.path)?;
                durable::sync_parent(&self.path)?;
                none.insert(file)
            }
        };
        file.write_all(&line)?;
        file.sync_data().map(|()| true)
    }
}

/// Applies the entries of the `document` with this ID, and returns whether there were any.
///
/// # Errors
/// `InvalidData` if an entry before the last is corrupt, or any I/O error.
pub(super) fn replay(path: &Path, document: u32, flows: &mut Flows) -> io::Result<bool> {
    let bytes = match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        read => read?,
    };
    let mut lines = bytes.split_inclusive(|byte| *byte == b'\n').peekable();
    let mut has_entries = false;
    while let Some(line) = lines.next() {
        match serde_json::from_slice::<Entry<'_>>(line) {
            Ok(entry) if entry.document == document => entry.changes.iter().for_each(|change| change.apply(flows)),
            Err(error) if lines.peek().is_some() => return Err(io::Error::new(io::ErrorKind::InvalidData, error)),
            // A crash can cut the last entry. No record was sent on its strength.
            Ok(_) | Err(_) => break,
        }
        has_entries = true;
    }
    Ok(has_entries)
}
