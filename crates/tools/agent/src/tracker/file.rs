//! One tracked file: its identity, its read position and its acknowledged position.

use super::{PAUSE, QUIET};
use crate::content::{Content, FINGERPRINT_BYTES, FileId, Fingerprint, Stamp};
use crate::pattern::Listed;
use crate::splitter::{Cursor, End, Record, Splitter, State, count_lines};
use serde::{Deserialize, Serialize};
use std::io;
use std::time::Duration;

/// The size of a read. It doubles until a record fits.
const READ_BYTES: usize = 64 * 1024;
const BATCH_RECORDS_MAX: usize = 500;

/// A cursor, and the fingerprint of the bytes before it. That fingerprint distinguishes files with equal headers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Position {
    pub cursor: Cursor,
    pub tail: Fingerprint,
}

/// The stored state of a file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FileCheckpoint {
    pub name: String,
    /// The name at which the agent found the file.
    pub first_name: String,
    pub id: FileId,
    /// The fingerprint of the first bytes. It grows with the file.
    pub head: Fingerprint,
    pub gzip_trailer: Option<Fingerprint>,
    /// The last known size on disk.
    pub size: u64,
    pub rotated: bool,
    /// The cluster has acknowledged every record before this position.
    pub acknowledged: Position,
}

/// Whether and how the agent can reach a file's content.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Presence {
    /// Open, and in the directory.
    Listed,
    /// Open, but deleted or moved to another directory.
    Unlisted,
    /// Truncated or overwritten while open. A copy may exist.
    Truncated,
    /// Known only from the checkpoint file.
    Stored,
}

/// How another file relates to a tracked one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Likeness {
    /// It contains everything that was read.
    Same,
    /// It starts with the same bytes, but ends before the read position.
    Shorter,
    Different,
}

pub(super) struct TrackedFile {
    /// Identifies the file within this process.
    pub key: u64,
    pub saved: FileCheckpoint,
    pub read: Position,
    pub content: Option<Content>,
    pub presence: Presence,
    pub stamp: Stamp,
    /// When the size, modification time, name or presence last changed.
    pub changed_at: Duration,
    /// Set after a read with this kind of end found no record. A change of the file clears it.
    pub exhausted: Option<End>,
    /// When the file was last polled, in turns of the tracker.
    pub turn: u64,
    /// Whether its loss or read error has been logged.
    pub reported: bool,
}

impl TrackedFile {
    pub fn stored(key: u64, saved: FileCheckpoint, now: Duration) -> Self {
        TrackedFile {
            key,
            read: saved.acknowledged,
            saved,
            content: None,
            presence: Presence::Stored,
            stamp: Stamp::default(),
            changed_at: now,
            exhausted: None,
            turn: 0,
            reported: false,
        }
    }

    /// Starts to track a file at its first byte.
    pub fn new(key: u64, listed: &Listed, mut content: Content, now: Duration) -> io::Result<Self> {
        let saved = FileCheckpoint {
            name: listed.name.clone(),
            first_name: listed.name.clone(),
            id: listed.id,
            head: Fingerprint::of(&content.head()?),
            gzip_trailer: None,
            size: 0,
            rotated: false,
            acknowledged: Position::default(),
        };
        content.release();
        let mut file = TrackedFile::stored(key, saved, now);
        file.attach(listed, content, now)?;
        Ok(file)
    }

    /// Continues in `content`, at the same positions.
    pub fn attach(&mut self, listed: &Listed, content: Content, now: Duration) -> io::Result<()> {
        (self.stamp, self.saved.gzip_trailer) = (content.stamp()?, content.gzip_trailer()?);
        (self.saved.id, self.saved.size) = (listed.id, self.stamp.size);
        (self.content, self.changed_at, self.exhausted, self.reported) = (Some(content), now, None, false);
        self.locate(Some(listed), now);
        Ok(())
    }

    /// Records where a scan found the open file.
    pub fn locate(&mut self, listed: Option<&Listed>, now: Duration) {
        let presence = if listed.is_some() { Presence::Listed } else { Presence::Unlisted };
        let rotated = listed.is_none_or(|listed| listed.rotated || listed.name != self.saved.first_name);
        if (presence, rotated) != (self.presence, self.saved.rotated) {
            self.changed_at = now;
        }
        (self.presence, self.saved.rotated) = (presence, rotated);
        if let Some(listed) = listed {
            self.saved.name.clone_from(&listed.name);
        }
    }

    /// Skips the first `size` bytes. In a live file, the unfinished last line among them is not skipped.
    pub fn skip_existing(&mut self, size: u64) -> io::Result<()> {
        let Some(content) = &mut self.content else { return Ok(()) };
        let (mut cursor, mut scanned) = (Cursor::default(), 0);
        if content.is_compressed() {
            cursor.state = State::Finished;
        }
        while scanned < size && cursor.state != State::Finished {
            let bytes = content.read(scanned, (size - scanned).min(READ_BYTES as u64) as usize)?;
            if bytes.is_empty() {
                break;
            }
            let skipped = if self.saved.rotated { Some(bytes.len() - 1) } else { memchr::memrchr(b'\n', &bytes) };
            cursor.offset = skipped.map_or(cursor.offset, |last| scanned + last as u64 + 1);
            cursor.lines += count_lines(&bytes);
            scanned += bytes.len() as u64;
        }
        self.read = Position { cursor, tail: Fingerprint::of(&content.before(cursor.offset)?.unwrap_or_default()) };
        self.saved.acknowledged = self.read;
        content.release();
        Ok(())
    }

    /// Compares another file with what was read from this one.
    pub fn compare(&self, other: &mut Content) -> io::Result<Likeness> {
        if self.saved.gzip_trailer.is_some() {
            let same = other.gzip_trailer()? == self.saved.gzip_trailer;
            return Ok(if same { Likeness::Same } else { Likeness::Different });
        }
        if !self.saved.head.starts(&other.head()?) {
            return Ok(Likeness::Different);
        }
        Ok(match other.before(self.read.cursor.offset)? {
            Some(tail) if Fingerprint::of(&tail) == self.read.tail => Likeness::Same,
            Some(_) => Likeness::Different,
            None => Likeness::Shorter,
        })
    }

    /// Notices growth and truncation. Timestamps are coarse, so `thorough` checks the content of a recently changed
    /// file even if its metadata is the same.
    pub fn refresh(&mut self, now: Duration, thorough: bool) -> io::Result<()> {
        let Some(content) = &self.content else { return Ok(()) };
        let stamp = content.stamp()?;
        if stamp == self.stamp && (!thorough || self.unchanged_for(now) >= QUIET) {
            return Ok(());
        }
        if stamp.size < self.stamp.size || !self.is_intact()? {
            self.lose_content(now);
        } else if stamp != self.stamp {
            (self.stamp, self.saved.size, self.changed_at, self.exhausted) = (stamp, stamp.size, now, None);
        }
        Ok(())
    }

    /// Whether the open file still contains what was read from it. Extends the fingerprint of a short file.
    pub fn is_intact(&mut self) -> io::Result<bool> {
        let Some(content) = &mut self.content else { return Ok(false) };
        if content.is_compressed() {
            return Ok(content.gzip_trailer()? == self.saved.gzip_trailer);
        }
        let head = content.head()?;
        let tail = content.before(self.read.cursor.offset)?;
        let intact = self.saved.head.starts(&head) && tail.is_some_and(|tail| Fingerprint::of(&tail) == self.read.tail);
        if intact {
            self.saved.head = Fingerprint::of(&head);
        }
        Ok(intact)
    }

    fn lose_content(&mut self, now: Duration) {
        (self.content, self.presence, self.changed_at, self.reported) = (None, Presence::Truncated, now, false);
    }

    pub fn unchanged_for(&self, now: Duration) -> Duration {
        now.saturating_sub(self.changed_at)
    }

    /// The known bytes after `position`. A gzip file counts with its size on disk until it is finished.
    pub fn bytes_after(&self, position: Position) -> u64 {
        match (position.cursor.state, self.saved.gzip_trailer) {
            (State::Finished, _) => 0,
            (_, Some(_)) => self.saved.size,
            (_, None) => self.saved.size.saturating_sub(position.cursor.offset),
        }
    }

    /// How the current end of the file is treated.
    pub fn end(&self, now: Duration) -> End {
        match self.unchanged_for(now) {
            unchanged if self.saved.rotated && unchanged >= QUIET => End::Final,
            unchanged if unchanged >= QUIET => End::Quiet,
            unchanged if unchanged >= PAUSE => End::Paused,
            _ => End::Open,
        }
    }

    /// Reads the next records. Returns `None` if the read position did not advance.
    pub fn read_records(&mut self, splitter: &Splitter, now: Duration) -> io::Result<Option<Vec<Record>>> {
        self.refresh(now, false)?;
        let (from, end) = (self.read, self.end(now));
        if self.exhausted == Some(end) || from.cursor.state == State::Finished {
            return Ok(None);
        }
        // Each read includes the bytes before the cursor, to detect a truncation since the last check.
        let overlap = from.cursor.offset.min(FINGERPRINT_BYTES as u64) as usize;
        let (base, mut len) = (from.cursor.offset - overlap as u64, READ_BYTES);
        loop {
            let Some(content) = &mut self.content else { return Ok(None) };
            let bytes = content.read(base, overlap + len)?;
            let (compressed, at_end) = (content.is_compressed(), bytes.len() < overlap + len);
            let input_end = match (at_end, compressed) {
                (true, true) if content.corruption().is_none() => End::Final,
                (true, false) if base + bytes.len() as u64 == self.stamp.size => end,
                _ => End::Open,
            };
            if bytes.len() < overlap || Fingerprint::of(&bytes[..overlap]) != from.tail || !self.is_intact()? {
                self.lose_content(now);
                return Ok(None);
            }
            let (mut cursor, mut records) = (from.cursor, Vec::new());
            while records.len() < BATCH_RECORDS_MAX {
                let input = &bytes[(cursor.offset - base) as usize..];
                let Some(record) = splitter.next(&mut cursor, input, input_end) else { break };
                records.push(record);
            }
            if cursor == from.cursor && at_end && compressed {
                cursor.state = State::Finished;
            }
            if cursor != from.cursor {
                self.read = Position { cursor, tail: Fingerprint::of(&bytes[..(cursor.offset - base) as usize]) };
                return Ok(Some(records));
            }
            if at_end {
                self.exhausted = Some(end);
                return Ok(None);
            }
            len *= 2;
        }
    }
}
