//! One tracked file: where it is, and whether it still has the content that was read.

use super::saved::{FileCheckpoint, Mark, Position};
use super::{QUIET, Settings};
use crate::content::{Content, FINGERPRINT_BYTES, FileId, Fingerprint, Stamp};
use crate::descriptors::Descriptors;
use crate::listing::Listed;
use crate::pattern::Selection;
use crate::splitter::{End, State};
use anabranch_types::Monotonic;
use std::path::PathBuf;
use std::time::Duration;
use std::{fs, io};
use tokio::sync::OwnedSemaphorePermit;

/// Whether and how the agent can reach a file's content.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Presence {
    /// The last scan found it. It is open, unless descriptors are scarce.
    Listed,
    /// Open, but deleted or moved to an unknown directory.
    Unlisted,
    /// Truncated or overwritten. A copy may exist.
    Truncated,
    /// Not found since it was closed, or since the agent started.
    Stored,
}

/// How another file relates to a tracked one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Likeness {
    /// It contains every line that was seen.
    Same,
    /// It contains everything that was read, but ends before the last line that was seen.
    Partial,
    /// It starts with the same bytes, but ends before the read position.
    Shorter,
    Different,
}

pub(super) struct TrackedFile {
    /// Identifies the file within this process.
    pub key: u64,
    pub saved: FileCheckpoint,
    pub read: Position,
    pub path: PathBuf,
    pub content: Option<Content>,
    /// The right to keep `content` open between reads.
    permit: Option<OwnedSemaphorePermit>,
    pub presence: Presence,
    /// Whether the pattern selects its current name.
    pub selected: bool,
    pub stamp: Stamp,
    /// When the size, modification time, name or presence last changed.
    pub changed_at: Monotonic,
    /// Set after a read with this kind of end found no record. A change of the file clears it.
    pub exhausted: Option<End>,
    /// When the file was last polled, in turns of the tracker.
    pub turn: u64,
    /// Records up to this offset may be sent once the checkpoint with this number is saved.
    pub covered: Option<(u64, u64)>,
    /// The time of the last scan that found it live, and its head then.
    pub last_scan: Option<(Monotonic, Fingerprint)>,
    /// Whether its loss or read error has been logged.
    pub reported: bool,
    pub reported_unfinished: bool,
}

impl TrackedFile {
    pub fn stored(key: u64, mut saved: FileCheckpoint, settings: &Settings, now: Monotonic) -> Self {
        saved.resume(settings.options);
        TrackedFile {
            key,
            read: saved.acknowledged,
            path: settings.pattern.directory.join(&saved.name),
            saved,
            content: None,
            permit: None,
            presence: Presence::Stored,
            selected: false,
            stamp: Stamp::default(),
            changed_at: now,
            exhausted: None,
            turn: 0,
            covered: None,
            last_scan: None,
            reported: false,
            reported_unfinished: false,
        }
    }

    /// Starts to track a file at its first byte.
    pub fn new(
        key: u64,
        listed: &Listed,
        mut content: Content,
        settings: &Settings,
        now: Monotonic,
    ) -> io::Result<Self> {
        let first_name = listed.origin.as_ref().unwrap_or(&listed.name).clone();
        let head = Fingerprint::of(&content.head()?);
        let saved = FileCheckpoint { first_name, head, almost_empty: true, ..Default::default() };
        content.release();
        let mut file = TrackedFile::stored(key, saved, settings, now);
        file.attach(listed, content, now)?;
        Ok(file)
    }

    /// Continues in `content`, at the same positions.
    pub fn attach(&mut self, listed: &Listed, content: Content, now: Monotonic) -> io::Result<()> {
        self.saved.gzip_trailer = content.gzip_trailer()?;
        self.saved.id = listed.id;
        self.saved.size = 0;
        self.content = Some(content);
        self.stamp = Stamp::default();
        self.covered = None;
        self.changed_at = now;
        self.exhausted = None;
        self.reported = false;
        self.locate(Some(listed), now);
        self.refresh(now, false)
    }

    /// Records where a scan found a reachable file.
    pub fn locate(&mut self, listed: Option<&Listed>, now: Monotonic) {
        let before = (self.presence, self.saved.rotated);
        match listed {
            Some(listed) => {
                if listed.linked {
                    self.saved.first_name.clone_from(&listed.name);
                }
                self.saved.name.clone_from(&listed.name);
                self.path.clone_from(&listed.path);
                self.presence = Presence::Listed;
                self.selected = listed.selection != Selection::Other;
                self.saved.directory = Some(listed.directory);
                self.saved.rotated = listed.rotated || listed.name != self.saved.first_name;
            }
            None if self.content.is_some() => (self.presence, self.saved.rotated) = (Presence::Unlisted, true),
            None => self.presence = Presence::Stored,
        }
        if before != (self.presence, self.saved.rotated) {
            self.changed_at = now;
        }
    }

    pub fn is_reachable(&self) -> bool {
        matches!(self.presence, Presence::Listed | Presence::Unlisted)
    }

    /// Opens a closed file again. Returns `None` if it is unreachable, or has moved since the last scan.
    pub fn open(&mut self) -> io::Result<Option<&mut Content>> {
        if self.content.is_none() && self.presence == Presence::Listed {
            match Content::open(&self.path, self.saved.id) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                opened => self.content = Some(opened?),
            }
        }
        Ok(self.content.as_mut())
    }

    /// Closes the file unless it has or gets a permit. Call it after each use.
    pub fn rest(&mut self, descriptors: &Descriptors) {
        if self.content.is_some() && self.permit.is_none() {
            self.permit = descriptors.take();
            // Opening a gzip file for each batch would decompress its start again each time.
            if self.permit.is_none() && self.presence == Presence::Listed && !self.is_being_decompressed() {
                self.close();
            }
        }
    }

    fn is_being_decompressed(&self) -> bool {
        self.saved.gzip_trailer.is_some() && self.turn > 0 && self.read.cursor.state != State::Finished
    }

    pub fn close(&mut self) {
        self.content = None;
        self.permit = None;
    }

    /// Compares another file with what was seen of this one. With `bounded`, this one cannot have grown since.
    pub fn compare(&self, other: &mut Content, bounded: bool) -> io::Result<Likeness> {
        if self.saved.gzip_trailer.is_some() {
            let same = other.gzip_trailer()? == self.saved.gzip_trailer;
            return Ok(if same { Likeness::Same } else { Likeness::Different });
        }
        if !self.saved.head.starts(&other.head()?) {
            return Ok(Likeness::Different);
        }
        for (mark, if_missing) in [(self.read_mark(), Likeness::Shorter), (self.saved.known, Likeness::Partial)] {
            match other.before(mark.offset)? {
                Some(tail) if Fingerprint::of(&tail) == mark.tail => {}
                Some(_) => return Ok(Likeness::Different),
                None => return Ok(if_missing),
            }
        }
        // A copy cannot be longer than its original.
        let longer = match &self.content {
            Some(original) => !other.read(original.stamp()?.size, 1)?.is_empty(),
            None => bounded && !other.read(self.saved.size, 1)?.is_empty(),
        };
        Ok(if longer { Likeness::Different } else { Likeness::Same })
    }

    pub fn read_mark(&self) -> Mark {
        Mark { offset: self.read.cursor.offset, tail: self.read.tail }
    }

    /// Notices growth and truncation. Timestamps are coarse, so `thorough` checks the content of a recently changed
    /// file even if its metadata is the same.
    pub fn refresh(&mut self, now: Monotonic, thorough: bool) -> io::Result<()> {
        let stamp = match (&self.content, self.presence) {
            (Some(content), _) => content.stamp()?,
            (None, Presence::Listed) => match fs::metadata(&self.path) {
                Ok(metadata) if FileId::of(&metadata) == self.saved.id => Stamp::of(&metadata),
                _ => return Ok(()),
            },
            (None, _) => return Ok(()),
        };
        if stamp == self.stamp && (!thorough || self.unchanged_for(now) >= QUIET) {
            return Ok(());
        }
        let Some(content) = self.open()? else { return Ok(()) };
        // It is read before the check, which then shows that it belongs to the same content.
        let last_line = last_line_end(content, stamp.size)?;
        if stamp.size < self.stamp.size || !self.is_intact()? {
            self.lose_content(now);
        } else if stamp != self.stamp {
            self.stamp = stamp;
            self.saved.size = stamp.size;
            self.changed_at = now;
            self.exhausted = None;
            self.extend_known(last_line);
            self.saved.modified.get_or_insert(stamp.modified);
        }
        Ok(())
    }

    pub fn extend_known(&mut self, mark: Mark) {
        if mark.offset > self.saved.known.offset {
            self.saved.known = mark;
        }
    }

    /// Whether the open file still contains what was seen of it. Extends the fingerprint of a short file.
    pub fn is_intact(&mut self) -> io::Result<bool> {
        let marks = [self.read_mark(), self.saved.known];
        let Some(content) = &mut self.content else { return Ok(false) };
        if content.is_compressed() {
            return Ok(content.gzip_trailer()? == self.saved.gzip_trailer);
        }
        let head = content.head()?;
        let mut intact = self.saved.head.starts(&head);
        for mark in marks {
            intact &= content.before(mark.offset)?.is_some_and(|tail| Fingerprint::of(&tail) == mark.tail);
        }
        if intact {
            self.saved.head = Fingerprint::of(&head);
        }
        Ok(intact)
    }

    pub fn lose_content(&mut self, now: Monotonic) {
        self.close();
        self.presence = Presence::Truncated;
        self.changed_at = now;
        self.reported = false;
    }

    pub fn unchanged_for(&self, now: Monotonic) -> Duration {
        now.saturating_sub(self.changed_at)
    }

    /// The known bytes after `position`. A gzip file counts with its size on disk until it is finished.
    pub fn bytes_after(&self, position: Position) -> u64 {
        match (position.cursor.state, self.saved.gzip_trailer) {
            (State::Finished, _) => 0,
            (_, Some(_)) => self.saved.size.max(1),
            (_, None) => self.saved.size.saturating_sub(position.cursor.offset),
        }
    }
}

/// The last line end near the end of a plain file, or else offset 0. The bytes after it can still change, as in a
/// preallocated file.
fn last_line_end(content: &mut Content, size: u64) -> io::Result<Mark> {
    if content.is_compressed() {
        return Ok(Mark::default());
    }
    let start = size.saturating_sub(2 * FINGERPRINT_BYTES as u64);
    let bytes = content.read(start, (size - start) as usize)?;
    let len = memchr::memrchr(b'\n', &bytes).map(|at| at + 1).filter(|len| start == 0 || *len >= FINGERPRINT_BYTES);
    Ok(len.map_or_else(Mark::default, |len| Mark { offset: start + len as u64, tail: Fingerprint::of(&bytes[..len]) }))
}
