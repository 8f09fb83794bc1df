//! Follows the files of one flow through rotation, and tracks which of their records are acknowledged.
//!
//! A file is identified by its device and inode, a fingerprint of its first bytes, and a fingerprint of the bytes
//! before the read position. Where the evidence is ambiguous, the tracker reads a file again rather than skip it.
//! All calls block on the file system. Time is a parameter.

mod file;
mod scan;

pub(crate) use file::FileCheckpoint;

use crate::content::{FileId, Stamp};
use crate::pattern::FilePattern;
use crate::splitter::{End, Record, Splitter, State};
use file::{Position, Presence, TrackedFile};
use std::collections::{HashMap, HashSet, VecDeque};
use std::path::PathBuf;
use std::time::Duration;

/// The last multi-line record of a file is complete once the file is unchanged for this long.
const PAUSE: Duration = Duration::from_secs(1);
/// A gzip file, or the last line of a rotated file, is complete once the file is unchanged for this long.
const QUIET: Duration = Duration::from_secs(5);
/// How long a file that left the directory is remembered, and how long a copy may wait for its original's truncation.
const GRACE: Duration = Duration::from_secs(60);
/// The longest time between scans. A change of the directory or a truncation triggers one earlier.
const SCAN_INTERVAL: Duration = Duration::from_secs(1);

/// Where a flow's very first scan starts in the files that exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum InitialPosition {
    Start,
    End,
}

/// Consecutive records of one file. It is empty if only skipped bytes were read.
#[derive(Debug)]
pub(crate) struct Batch {
    /// Identifies the file within this process.
    pub key: u64,
    pub path: PathBuf,
    pub records: Vec<Record>,
}

/// The files of one flow.
pub(crate) struct Tracker {
    pattern: FilePattern,
    splitter: Splitter,
    /// Set until the flow's very first scan has succeeded.
    initial: Option<InitialPosition>,
    files: Vec<TrackedFile>,
    /// The file and end position of each unacknowledged batch, oldest first.
    in_flight: VecDeque<(u64, Position)>,
    acknowledged_batches: u64,
    /// Untracked files that are compressed or look like copies of live files, and when each last changed.
    copies: HashMap<FileId, (Stamp, Duration)>,
    /// The errors of the last scan. Each is logged once while it lasts.
    errors: HashSet<String>,
    /// The time of the last scan and the directory's stamp before it. `None` forces a scan.
    scanned: Option<(Duration, Option<Stamp>)>,
    /// The source of keys and turns.
    counter: u64,
    lost_files: u64,
}

impl Tracker {
    /// `stored` is `None` on the flow's very first start. Only then does `initial` apply.
    pub fn new(
        pattern: FilePattern,
        splitter: Splitter,
        initial: InitialPosition,
        stored: Option<Vec<FileCheckpoint>>,
        now: Duration,
    ) -> Self {
        let initial = stored.is_none().then_some(initial);
        let files = stored.into_iter().flatten().zip(0..);
        let files: Vec<_> = files.map(|(saved, key)| TrackedFile::stored(key, saved, now)).collect();
        Tracker {
            pattern,
            splitter,
            initial,
            counter: files.len() as u64,
            files,
            in_flight: VecDeque::new(),
            acknowledged_batches: 0,
            copies: HashMap::new(),
            errors: HashSet::new(),
            scanned: None,
            lost_files: 0,
        }
    }

    /// Scans the directory if it changed or a scan is due.
    pub fn watch(&mut self, now: Duration) {
        let stamp = std::fs::metadata(&self.pattern.directory).ok().map(|metadata| Stamp::of(&metadata));
        if self.scanned.is_none_or(|(at, seen)| seen != stamp || now >= at + SCAN_INTERVAL) {
            self.scanned = Some((now, stamp));
            self.scan(now);
        }
    }

    /// The error that kept the flow's very first scan from applying the initial position to every file.
    pub fn first_scan_error(&self) -> Option<&String> {
        self.initial.and(self.errors.iter().min())
    }

    /// Reads the next batch. Rotated files come first, oldest first. Live files take turns.
    pub fn next_batch(&mut self, now: Duration) -> Option<Batch> {
        // The scans notice when a drained, rotated file grows again.
        let active = |file: &&mut TrackedFile| {
            file.content.is_some() && file.exhausted != Some(End::Final) && file.read.cursor.state != State::Finished
        };
        let mut files: Vec<_> = self.files.iter_mut().filter(active).collect();
        files.sort_by_key(|file| if file.saved.rotated { (0, file.stamp.modified) } else { (1 + file.turn, (0, 0)) });
        for file in files {
            self.counter += 1;
            file.turn = self.counter;
            let result = file.read_records(&self.splitter, now);
            let path = |file: &TrackedFile| self.pattern.directory.join(&file.saved.name);
            match result {
                Ok(Some(records)) => {
                    let path = path(file);
                    if let (State::Finished, Some(content)) = (file.read.cursor.state, &mut file.content) {
                        if let Some(error) = content.corruption() {
                            tracing::warn!(file = ?path, %error, "cannot decompress the rest of a rotated file");
                            self.lost_files += 1;
                        }
                        content.release();
                    }
                    self.in_flight.push_back((file.key, file.read));
                    return Some(Batch { key: file.key, path, records });
                }
                Ok(None) if file.presence == Presence::Truncated => self.scanned = None,
                Err(error) if !file.reported => {
                    tracing::warn!(file = ?path(file), %error, "cannot read a file; retrying");
                    file.reported = true;
                }
                Ok(None) | Err(_) => {}
            }
        }
        None
    }

    /// Records that the first `batches` batches of this tracker are acknowledged completely.
    pub fn acknowledge(&mut self, batches: u64) {
        while self.acknowledged_batches < batches
            && let Some((key, position)) = self.in_flight.pop_front()
        {
            self.acknowledged_batches += 1;
            if let Some(file) = self.files.iter_mut().find(|file| file.key == key) {
                file.saved.acknowledged = position;
            }
        }
    }

    /// The state to store. `None` until the initial position has been applied.
    pub fn checkpoint(&self) -> Option<Vec<FileCheckpoint>> {
        self.initial.is_none().then(|| self.files.iter().map(|file| file.saved.clone()).collect())
    }

    /// The number of open files, and their bytes that are not acknowledged yet.
    pub fn backlog(&self) -> (usize, u64) {
        let open = || self.files.iter().filter(|file| file.content.is_some());
        (open().count(), open().map(|file| file.bytes_after(file.saved.acknowledged)).sum())
    }

    /// The number of files that disappeared or were corrupt before they were read to their end.
    pub fn lost_files(&self) -> u64 {
        self.lost_files
    }
}

#[cfg(test)]
mod tests;
