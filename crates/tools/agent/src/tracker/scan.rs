//! Matches the files in the directory with the tracked files.

use super::file::{Likeness, Position, Presence, TrackedFile};
use super::{GRACE, InitialPosition, QUIET, Tracker};
use crate::content::{Content, FINGERPRINT_BYTES, Fingerprint};
use crate::pattern::{Listed, Listing, Selection, is_related};
use crate::splitter::{Cursor, State};
use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};
use std::io;
use std::time::Duration;

/// The ways in which an untracked file can continue a tracked one, in the order in which they are tried.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Successor {
    /// The same inode, after a restart.
    SameInode,
    /// A copy, possibly compressed.
    Copy,
    /// A copy that lacks the lines which were written between copying and truncation, and which were read in time.
    ShorterCopy,
}

impl Tracker {
    pub(super) fn scan(&mut self, now: Duration) {
        let mut errors = HashSet::new();
        // Truncations are detected before listing, so that the listing includes their copies.
        for file in &mut self.files {
            if let Err(error) = file.refresh(now, true) {
                errors.insert(format!("{:?}: {error}", self.pattern.directory.join(&file.saved.name)));
            }
        }
        match self.list(now) {
            Ok(listing) => {
                self.reconcile(&listing, now, &mut errors);
                self.forget_departed(&listing, now);
            }
            Err(error) => {
                // The checkpoints are kept, because the directory may be on a file system that is not mounted yet.
                if error.kind() == io::ErrorKind::NotFound {
                    self.reconcile(&Listing::default(), now, &mut errors);
                }
                errors.insert(format!("{:?}: {error}", self.pattern.directory));
            }
        }
        // An error in the very first scan fails the start instead.
        if self.initial.is_none() {
            for error in errors.difference(&self.errors) {
                tracing::warn!("cannot read {error}; retrying");
            }
        }
        self.errors = errors;
    }

    /// Lists the selected files, or all files if a tracked one has recently left the selection.
    fn list(&self, now: Duration) -> io::Result<Listing> {
        let listing = self.pattern.list(false)?;
        let ids: HashSet<_> = listing.files.iter().map(|listed| listed.id).collect();
        let missing = |file: &TrackedFile| match file.presence {
            Presence::Listed => !ids.contains(&file.saved.id),
            _ => file.unchanged_for(now) < QUIET,
        };
        if self.files.iter().any(missing) { self.pattern.list(true) } else { Ok(listing) }
    }

    fn reconcile(&mut self, listing: &Listing, now: Duration, errors: &mut HashSet<String>) {
        let mut by_id: HashMap<_, _> = listing.files.iter().map(|listed| (listed.id, listed)).collect();
        for file in self.files.iter_mut().filter(|file| file.content.is_some()) {
            file.locate(by_id.remove(&file.saved.id), now);
        }
        let mut untracked: Vec<_> = listing.files.iter().filter(|listed| by_id.contains_key(&listed.id)).collect();
        self.copies.retain(|id, _| by_id.contains_key(id));

        // Returns whether the file is still available. A file whose check failed waits for the next scan.
        let mut unclaimed = |listed: &Listed, claimed: io::Result<bool>| match claimed {
            Ok(claimed) => !claimed,
            Err(error) => {
                if error.kind() != io::ErrorKind::NotFound && listed.selection != Selection::Other {
                    errors.insert(format!("{:?}: {error}", listed.path));
                }
                false
            }
        };
        // If several tracked files fit, the one with the most evidence wins.
        self.files.sort_by_key(|file| Reverse((file.read.cursor.offset, file.saved.head.len)));
        for kind in [Successor::SameInode, Successor::Copy, Successor::ShorterCopy] {
            untracked.retain(|listed| unclaimed(listed, self.continue_in(listed, kind, now)));
            if kind == Successor::SameInode && self.initial.is_none() {
                untracked.retain(|listed| unclaimed(listed, has_input(listed, listing)));
            }
        }
        for listed in untracked.into_iter().filter(|listed| listed.selection != Selection::Other) {
            unclaimed(listed, self.adopt(listed, now).map(|()| true));
        }
        if errors.is_empty() {
            self.initial = None;
        }
    }

    /// Returns whether `listed` continues a tracked file that is no longer in the directory.
    fn continue_in(&mut self, listed: &Listed, kind: Successor, now: Duration) -> io::Result<bool> {
        let mut candidates = self.files.iter_mut().filter(|file| may_continue(file, listed, kind, now)).peekable();
        if candidates.peek().is_none() {
            return Ok(false);
        }
        let mut content = Content::open(&listed.path, listed.id)?;
        let wanted = if kind == Successor::ShorterCopy { Likeness::Shorter } else { Likeness::Same };
        for file in candidates {
            if file.compare(&mut content)? != wanted {
                continue;
            }
            // The open original is the safer source. The copy takes over once the original is drained.
            if file.content.is_some() && file.bytes_after(file.read) > 0 {
                return Ok(true);
            }
            if kind == Successor::ShorterCopy {
                let offset = content.size()?;
                let tail = Fingerprint::of(&content.before(offset)?.unwrap_or_default());
                let end = Position { cursor: Cursor { offset, ..file.read.cursor }, tail };
                let in_flight = self.in_flight.iter_mut().filter(|batch| batch.0 == file.key).map(|batch| &mut batch.1);
                for position in in_flight.chain([&mut file.read, &mut file.saved.acknowledged]) {
                    if position.cursor.offset > offset {
                        *position = end;
                    }
                }
            }
            if file.read.cursor.state == State::Finished {
                content.release();
            }
            if kind != Successor::SameInode {
                tracing::info!(file = ?listed.path, original = ?file.saved.name, "continuing in a copy of a file");
            }
            file.attach(listed, content, now)?;
            return Ok(true);
        }
        Ok(false)
    }

    /// Starts to track a new file, unless a compressor may still write it, or it is a copy whose original is about to
    /// be truncated. The very first scan defers nothing, because the initial position applies only then.
    fn adopt(&mut self, listed: &Listed, now: Duration) -> io::Result<()> {
        let mut content = Content::open(&listed.path, listed.id)?;
        let is_copy = self.initial.is_none() && self.copies_live_file(listed, &mut content)?;
        if is_copy || (self.initial.is_none() && content.is_compressed()) {
            let seen = self.copies.entry(listed.id).or_insert((listed.stamp, now));
            if seen.0 != listed.stamp {
                *seen = (listed.stamp, now);
            }
            if now < seen.1 + if is_copy && listed.rotated { GRACE } else { QUIET } {
                return Ok(());
            }
        }
        self.counter += 1;
        let mut file = TrackedFile::new(self.counter, listed, content, now)?;
        if self.initial.is_some_and(|initial| initial == InitialPosition::End || listed.selection != Selection::Match) {
            file.skip_existing(listed.stamp.size)?;
        }
        tracing::info!(file = ?listed.path, offset = file.read.cursor.offset, "tracking a file");
        self.files.push(file);
        Ok(())
    }

    /// Whether `content` is a prefix of a live file with a related name.
    fn copies_live_file(&mut self, listed: &Listed, content: &mut Content) -> io::Result<bool> {
        let is_source = |file: &&mut TrackedFile| !file.saved.rotated && is_related(&file.saved.name, &listed.name);
        let head = content.head()?;
        let size = if content.is_compressed() { head.len() as u64 } else { content.size()? };
        let tail = content.before(size)?;
        for file in self.files.iter_mut().filter(is_source) {
            let Some(original) = &mut file.content else { continue };
            // An original that was truncated during this scan finds its copy in the next one.
            if (original.head()?.starts_with(&head) && original.before(size)? == tail) || !file.is_intact()? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Reports the files that are gone with unread data, and forgets departed files after [`GRACE`].
    fn forget_departed(&mut self, listing: &Listing, now: Duration) {
        for file in self.files.iter_mut().filter(|file| file.content.is_none() && !file.reported) {
            if file.unchanged_for(now) < QUIET {
                continue;
            }
            file.reported = true;
            let known_unread_bytes = file.bytes_after(file.read);
            if known_unread_bytes > 0 || (file.presence == Presence::Stored && !file.saved.rotated) {
                let related = listing.archives.iter().filter(|name| is_related(&file.saved.first_name, name));
                tracing::warn!(
                    file = ?self.pattern.directory.join(&file.saved.name),
                    offset = file.read.cursor.offset,
                    known_unread_bytes,
                    unreadable_archives = ?related.take(10).collect::<Vec<_>>(),
                    "a file is gone and has no plain or gzip copy; any lines after the offset were not sent"
                );
                self.lost_files += 1;
            }
        }
        self.files.retain(|file| {
            file.presence == Presence::Listed
                || file.unchanged_for(now) < GRACE
                || (file.content.is_some() && file.bytes_after(file.read) > 0)
                || self.in_flight.iter().any(|batch| batch.0 == file.key)
        });
    }
}

/// Whether `listed` is a gzip file whose input still exists. gzip deletes its input last. Until then, the output is
/// incomplete and redundant. The name alone proves nothing, because the application may have created a new file.
fn has_input(listed: &Listed, listing: &Listing) -> io::Result<bool> {
    let input = listed.name.strip_suffix(".gz").and_then(|plain| listing.files.iter().find(|file| file.name == plain));
    let Some(input) = input else { return Ok(false) };
    let head = |file: &Listed| Content::open(&file.path, file.id)?.head();
    Ok(head(input)?.starts_with(&head(listed)?))
}

/// Whether the names and the history allow `listed` to continue `file`. The content is compared afterwards.
fn may_continue(file: &TrackedFile, listed: &Listed, kind: Successor, now: Duration) -> bool {
    if file.presence == Presence::Listed {
        return false;
    }
    let saved = &file.saved;
    let related = is_related(&saved.first_name, &listed.name);
    let distinctive = saved.head.len == FINGERPRINT_BYTES || saved.gzip_trailer.is_some();
    // A new file under the old name is the next generation, even if it starts with the same few bytes.
    let renamed = listed.name != saved.name;
    match kind {
        // Device numbers can change at a reboot.
        Successor::SameInode => {
            file.presence == Presence::Stored
                && listed.id.inode == saved.id.inode
                && (related || saved.head.len > 0 || listed.selection != Selection::Other)
        }
        Successor::Copy if listed.id == saved.id => false,
        // A file that was empty has no fingerprint. Any rotation of it would be read from its start anyway.
        Successor::Copy if saved.head.len == 0 && !distinctive => {
            file.presence == Presence::Stored && related && listed.rotated && listed.selection != Selection::Other
        }
        Successor::Copy => distinctive || (related && renamed),
        Successor::ShorterCopy => {
            let just_truncated = file.presence == Presence::Truncated && file.unchanged_for(now) < QUIET;
            just_truncated && !saved.rotated && related && renamed && listed.id != saved.id
        }
    }
}
