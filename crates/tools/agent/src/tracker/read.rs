//! Advances the read position of a tracked file.

use super::file::TrackedFile;
use super::saved::{Cut, Position};
use super::text::{Encoding, Entry, split};
use super::{PAUSE, QUIET, Settings};
use crate::content::{FINGERPRINT_BYTES, Fingerprint};
use crate::convert::Problem;
use crate::splitter::{End, State, count_lines};
use anabranch_types::Monotonic;
use std::io;

/// The size of a read. It doubles until a record fits.
pub(super) const READ_BYTES: usize = 64 * 1024;

impl TrackedFile {
    /// Skips the first `size` bytes. In a live file, the unfinished last line among them is not skipped.
    pub fn skip_existing(&mut self, size: u64) -> io::Result<()> {
        let Some(content) = &mut self.content else { return Ok(()) };
        let mut position = Position::default();
        if content.is_compressed() {
            position.cursor.state = State::Finished;
        } else {
            let encoding = Encoding::of(content.start()?);
            let mut scanned = 0;
            // The offset after the last LF and their number, and the same for CR.
            let mut lf = (0, 0);
            let mut cr = (0, 0);
            while scanned < size {
                let raw = content.read(scanned, (size - scanned).min(READ_BYTES as u64) as usize)?;
                let (text, _) = encoding.decode(&raw, false);
                if text.is_empty() {
                    break;
                }
                let after = |byte| memchr::memrchr(byte, &text).map(|at| scanned + encoding.width(&text[..=at]));
                lf = (after(b'\n').unwrap_or(lf.0), lf.1 + count_lines(&text));
                cr = (after(b'\r').unwrap_or(cr.0), cr.1 + memchr::memchr_iter(b'\r', &text).count() as u64);
                scanned += encoding.width(&text);
            }
            position.cr_line_ends = lf.1 == 0 && cr.1 > 1;
            (position.cursor.offset, position.cursor.lines) = if position.cr_line_ends { cr } else { lf };
            if self.saved.rotated {
                position.cursor.offset = scanned;
            }
            position.tail = Fingerprint::of(&content.before(position.cursor.offset)?.unwrap_or_default());
        }
        self.read = position;
        self.saved.acknowledged = position;
        self.extend_known(self.read_mark());
        Ok(())
    }

    /// How the current end of the file is treated.
    fn end(&self, settings: &Settings, now: Monotonic) -> End {
        match self.unchanged_for(now) {
            unchanged if settings.unfinished_line_timeout.is_some_and(|timeout| unchanged >= timeout) => End::Final,
            unchanged if self.saved.rotated && unchanged >= QUIET => End::Final,
            unchanged if unchanged >= QUIET => End::Quiet,
            unchanged if unchanged >= PAUSE => End::Paused,
            _ => End::Open,
        }
    }

    /// Reads the next records. Returns `None` if the read position did not advance.
    pub fn read_records(&mut self, settings: &Settings, now: Monotonic) -> io::Result<Option<Vec<Entry>>> {
        // Only the scans watch a closed file for growth.
        if self.content.is_some() {
            self.refresh(now, false)?;
        }
        let from = self.read;
        let end = self.end(settings, now);
        if self.exhausted == Some(end) || self.bytes_after(from) == 0 {
            self.exhausted = Some(end);
            return Ok(None);
        }
        // Each read includes the bytes before the cursor, to detect a truncation since the last check.
        let overlap = from.cursor.offset.min(FINGERPRINT_BYTES as u64) as usize;
        let base = from.cursor.offset - overlap as u64;
        let mut len = READ_BYTES;
        loop {
            let Some(content) = self.open()? else { return Ok(None) };
            let encoding = Encoding::of(content.start()?);
            let bytes = content.read(base, overlap + len)?;
            let compressed = content.is_compressed();
            let at_end = bytes.len() < overlap + len;
            let corrupt = content.corruption().is_some();
            let size = base + bytes.len() as u64;
            if bytes.len() < overlap || Fingerprint::of(&bytes[..overlap]) != from.tail || !self.is_intact()? {
                self.lose_content(now);
                return Ok(None);
            }
            let input_end = match (at_end, compressed) {
                (true, true) if !corrupt => End::Final,
                (true, false) if size == self.stamp.size => end,
                _ => End::Open,
            };
            if let Some((position, mut entries)) = self.split(settings, encoding, &bytes[overlap..], input_end) {
                let tail = Fingerprint::of(&bytes[..(position.cursor.offset - base) as usize]);
                self.read = Position { tail, ..position };
                self.extend_known(self.read_mark());
                entries.iter_mut().for_each(|entry| entry.writer = self.saved.writer_of(entry.number));
                // A rotation can fall inside a line. With a timeout, the user expects lines without a newline.
                if self.read.unterminated
                    && settings.unfinished_line_timeout.is_none()
                    && let Some(last) = entries.last_mut()
                {
                    last.problem.get_or_insert(Problem::UnfinishedLine);
                }
                return Ok(Some(entries));
            }
            if at_end && compressed {
                self.read.cursor.state = State::Finished;
                return Ok(Some(Vec::new()));
            } else if at_end {
                self.exhausted = Some(end);
                return Ok(None);
            }
            len *= 2;
        }
    }

    /// Splits the bytes at the read position as any earlier run did. It applies `end` only if nothing else advances
    /// the position, and then records a cut.
    fn split(
        &mut self,
        settings: &Settings,
        encoding: Encoding,
        raw: &[u8],
        end: End,
    ) -> Option<(Position, Vec<Entry>)> {
        let from = self.read;
        let start = self.read.cursor.offset;
        let attempt = |cut: &Cut| {
            let raw = raw.get(..usize::try_from(cut.offset.checked_sub(start)?).ok()?)?;
            Some(split(&settings.splitter, encoding, from, raw, cut.end)).filter(|(to, _)| to.cursor != from.cursor)
        };
        let cut = Cut { offset: start + raw.len() as u64, end };
        let repeatable = self.saved.cuts.iter().chain([&Cut { end: End::Open, ..cut }]).find_map(attempt);
        if repeatable.is_some() || end == End::Open {
            return repeatable;
        }
        let found = attempt(&cut)?;
        self.saved.cuts.push(cut);
        self.covered = None;
        Some(found)
    }
}
