//! Follows the files of one flow through rotation, and tracks which of their records are acknowledged.
//!
//! A file is identified by its inode and creation time, and by fingerprints of its first bytes, of the bytes before the
//! read position and of its last known line. Where the evidence is ambiguous, the tracker reads a file again rather
//! than skip it. All calls block on the file system. Time is a parameter.

mod file;
mod generations;
mod read;
mod saved;
mod scan;
mod successor;
mod text;

pub(crate) use saved::FileCheckpoint;
pub(crate) use text::Entry;

use crate::content::{Content, FileId, Stamp};
use crate::convert::Problem;
use crate::descriptors::Descriptors;
use crate::pattern::FilePattern;
use crate::splitter::{End, Splitter, State};
use anabranch_types::Monotonic;
use file::{Presence, TrackedFile};
use read::READ_BYTES;
use saved::Position;
use scan::Deferred;
use std::collections::{HashMap, HashSet, VecDeque};
use std::path::PathBuf;
use std::time::Duration;

/// The last multi-line record of a file is complete once the file is unchanged for this long.
const PAUSE: Duration = Duration::from_secs(1);
/// A gzip file, or the last line of a rotated file, is complete once the file is unchanged for this long.
const QUIET: Duration = Duration::from_secs(5);
/// A last line without a newline is reported once the file is unchanged for this long.
const UNFINISHED: Duration = Duration::from_secs(10);
/// How long a file that left the directory is remembered, and how long a copy may wait for its original's truncation.
const GRACE: Duration = Duration::from_secs(60);
/// The longest time between scans. A change of the directory or a truncation triggers one earlier.
const SCAN_INTERVAL: Duration = Duration::from_secs(1);
/// The memory that a record takes in addition to its data.
const RECORD_OVERHEAD_BYTES: u64 = 128;

/// Where a flow's very first scan starts in the files that exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum InitialPosition {
    Start,
    End,
}

#[derive(Debug, Clone)]
pub(crate) struct Settings {
    pub pattern: FilePattern,
    /// Relative to the pattern's directory, or absolute.
    pub rotation_directory: Option<PathBuf>,
    pub splitter: Splitter,
    pub initial_position: InitialPosition,
    pub unfinished_line_timeout: Option<Duration>,
    /// Whether a file waits for the earlier generations of its log.
    pub ordered: bool,
    /// A checksum of the flow's options. Other options can give other records.
    pub options: u32,
    pub descriptors: Descriptors,
    /// The modification time of the checkpoint file before this start.
    pub saved_at: Option<i64>,
}

/// Consecutive records of one file. It is empty if only skipped bytes were read.
#[derive(Debug)]
pub(crate) struct Batch {
    pub path: PathBuf,
    /// The name under which the file was written. All generations of a log share it.
    pub log: String,
    pub entries: Vec<Entry>,
    /// Set if the file's first line was skipped and may have been a record.
    pub skipped: Option<Problem>,
    /// The number of the checkpoint that must be saved before the entries are sent under their writers.
    pub checkpoint: u64,
}

/// The figures of a flow's files.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Status {
    pub followed: usize,
    /// The bytes of the followed files that are not acknowledged yet.
    pub backlog_bytes: u64,
    /// The files whose last line waits for its newline.
    pub unfinished: usize,
    /// The files that disappeared or were corrupt, and may have had unread lines.
    pub lost: u64,
}

/// The files of one flow.
pub(crate) struct Tracker {
    settings: Settings,
    /// Set until the flow's very first scan has succeeded.
    initial: Option<InitialPosition>,
    /// The files to which the initial position applies although the flow has stored positions.
    unfollowed: HashSet<FileId>,
    /// Set after a restart, until a scan has found all files that are newer than the checkpoint.
    saved_at: Option<i64>,
    files: Vec<TrackedFile>,
    /// The file and end position of each unacknowledged batch, oldest first.
    in_flight: VecDeque<(u64, Position)>,
    acknowledged_batches: u64,
    deferred: HashMap<FileId, Deferred>,
    /// The errors of the last scan. Each is logged once while it lasts.
    errors: HashSet<String>,
    /// The time of the last scan and the directory's stamp before it. `None` forces a scan.
    scanned: Option<(Monotonic, Option<Stamp>)>,
    /// The source of keys and turns.
    counter: u64,
    /// The number of the last checkpoint.
    checkpoints: u64,
    lost_files: u64,
    unfinished_files: usize,
}

impl Tracker {
    /// `stored` is `None` on the flow's very first start. Only then does the initial position apply.
    pub fn new(settings: Settings, stored: Option<Vec<FileCheckpoint>>, now: Monotonic) -> Self {
        let initial = stored.is_none().then_some(settings.initial_position);
        let files = stored.into_iter().flatten().zip(0..);
        let files: Vec<_> = files.map(|(saved, key)| TrackedFile::stored(key, saved, &settings, now)).collect();
        Tracker {
            saved_at: settings.saved_at.filter(|_| initial.is_none()),
            settings,
            initial,
            unfollowed: HashSet::new(),
            counter: files.len() as u64,
            files,
            in_flight: VecDeque::new(),
            acknowledged_batches: 0,
            deferred: HashMap::new(),
            errors: HashSet::new(),
            scanned: None,
            checkpoints: 0,
            lost_files: 0,
            unfinished_files: 0,
        }
    }

    /// For the existing files that an edit has added to the pattern. Call it before the first scan.
    pub fn apply_initial_position_to(&mut self, files: HashSet<FileId>) {
        self.unfollowed = files;
    }

    /// Scans the directory if it changed or a scan is due.
    pub fn watch(&mut self, now: Monotonic) {
        let stamp = std::fs::metadata(&self.settings.pattern.directory).ok().map(|metadata| Stamp::of(&metadata));
        if self.scanned.is_none_or(|(at, seen)| seen != stamp || now >= at + SCAN_INTERVAL) {
            self.scanned = Some((now, stamp));
            self.scan(now);
        }
    }

    /// The error that kept the flow's very first scan from applying the initial position to every file.
    pub fn first_scan_error(&self) -> Option<&String> {
        self.initial.and(self.errors.iter().min())
    }

    /// Reads about [`READ_BYTES`] of records. Rotated files come first, oldest first. Live files take turns.
    pub fn next_batches(&mut self, now: Monotonic) -> Vec<Batch> {
        let mut order: Vec<_> = (0..self.files.len()).filter(|index| self.is_readable(&self.files[*index])).collect();
        order.sort_by_key(|index| {
            let file = &self.files[*index];
            (if file.saved.rotated { 0 } else { 1 + file.turn }, file.stamp.modified)
        });
        let mut batches = Vec::new();
        let mut budget = READ_BYTES as u64;
        for index in order {
            self.counter += 1;
            self.files[index].turn = self.counter;
            let mut offset = self.files[index].read.cursor.offset;
            while budget > 0
                && let Some(batch) = self.next_batch(index, now)
            {
                let from = std::mem::replace(&mut offset, self.files[index].read.cursor.offset);
                budget = budget.saturating_sub(offset - from + RECORD_OVERHEAD_BYTES * batch.entries.len() as u64);
                batches.push(batch);
            }
            self.files[index].rest(&self.settings.descriptors);
            if budget == 0 {
                break;
            }
        }
        batches
    }

    fn is_readable(&self, file: &TrackedFile) -> bool {
        let comes_first = |deferred: &Deferred| {
            let listed = &deferred.listed;
            listed.name.ends_with(".gz")
                && listed.origin.as_ref() == Some(&file.saved.first_name)
                && (!file.saved.rotated || listed.stamp.modified < file.stamp.modified)
        };
        // The scans notice when a drained, rotated file grows again.
        let drained = file.exhausted == Some(End::Final) && file.saved.rotated;
        let waits = self.settings.ordered && self.deferred.values().any(comes_first);
        file.is_reachable() && !drained && !waits && file.read.cursor.state != State::Finished
    }

    fn next_batch(&mut self, index: usize, now: Monotonic) -> Option<Batch> {
        let file = &mut self.files[index];
        let had_cr_line_ends = file.read.cr_line_ends;
        let was_in_first_line = file.read.cursor.lines == 0;
        let entries = file.read_records(&self.settings, now).unwrap_or_else(|error| {
            if !std::mem::replace(&mut file.reported, true) {
                tracing::warn!(file = ?file.path, %error, "cannot read a file; retrying");
            }
            None
        });
        if file.presence == Presence::Truncated {
            self.scanned = None;
        }
        let entries = entries?;
        if file.read.cr_line_ends && !had_cr_line_ends {
            tracing::warn!(file = ?file.path, "a file has CR line ends; each CR is sent as LF and ends a line");
        }
        if let (State::Finished, Some(content)) = (file.read.cursor.state, &mut file.content) {
            if let Some(error) = content.corruption() {
                tracing::warn!(file = ?file.path, %error, "cannot decompress the rest of a rotated file");
                self.lost_files += 1;
            }
            content.release();
        }
        self.in_flight.push_back((file.key, file.read));
        let covered = file.covered.filter(|(offset, _)| file.read.cursor.offset <= *offset);
        let checkpoint = covered.map_or(self.checkpoints + 1, |(_, checkpoint)| checkpoint);
        let file = &self.files[index];
        let skipped_header = self.settings.splitter.header_lines > 0 && was_in_first_line && file.read.cursor.lines > 0;
        let skipped = (skipped_header && self.starts_unlike_earlier_generations(file)).then_some(Problem::OtherHeader);
        Some(Batch { path: file.path.clone(), log: file.saved.first_name.clone(), entries, skipped, checkpoint })
    }

    /// A writer does not notice a copy and truncation, and so continues without a header.
    fn starts_unlike_earlier_generations(&self, file: &TrackedFile) -> bool {
        let first_line = |file: &TrackedFile| {
            let mut head = Content::open(&file.path, file.saved.id).ok()?.head().ok()?;
            head.truncate(memchr::memchr2(b'\r', b'\n', &head).unwrap_or(head.len()));
            Some(head).filter(|line| !line.is_empty())
        };
        let is_earlier = |other: &&TrackedFile| {
            other.saved.rotated
                && other.key != file.key
                && other.stamp.modified <= file.stamp.modified
                && other.saved.first_name == file.saved.first_name
        };
        let mut earlier = self.files.iter().filter(is_earlier).filter_map(first_line).peekable();
        earlier.peek().is_some() && first_line(file).is_some_and(|line| earlier.all(|other| other != line))
    }

    /// Records that the first `batches` batches of this tracker are acknowledged completely.
    pub fn acknowledge(&mut self, batches: u64) {
        while self.acknowledged_batches < batches
            && let Some((key, position)) = self.in_flight.pop_front()
        {
            self.acknowledged_batches += 1;
            if let Some(file) = self.files.iter_mut().find(|file| file.key == key) {
                file.saved.acknowledge(position);
            }
        }
    }

    /// The next checkpoint and its number. `None` until the initial position has been applied.
    pub fn checkpoint(&mut self) -> Option<(u64, Vec<FileCheckpoint>)> {
        if self.initial.is_some() {
            return None;
        }
        self.checkpoints += 1;
        for file in &mut self.files {
            // An earlier checkpoint that covers the next read spares the reader the wait for this one.
            if file.covered.is_none_or(|(offset, _)| offset <= file.read.cursor.offset) {
                file.covered = Some((file.saved.verifiable(), self.checkpoints));
            }
        }
        Some((self.checkpoints, self.files.iter().map(|file| file.saved.clone()).collect()))
    }

    pub fn status(&self) -> Status {
        let followed = || self.files.iter().filter(|file| file.is_reachable());
        Status {
            followed: followed().count(),
            backlog_bytes: followed().map(|file| file.bytes_after(file.saved.acknowledged)).sum(),
            unfinished: self.unfinished_files,
            lost: self.lost_files,
        }
    }
}

#[cfg(test)]
mod tests;
