//! Finds the file that continues a tracked file after a restart, a truncation or a deletion.

use super::file::{Likeness, Presence, TrackedFile};
use super::saved::Position;
use super::{GRACE, Tracker};
use crate::content::{Content, FINGERPRINT_BYTES, Fingerprint};
use crate::listing::{Listed, Listing};
use crate::names::{self, Addition, addition};
use crate::pattern::Selection;
use crate::splitter::{Cursor, State};
use anabranch_types::Monotonic;
use std::io;

/// How much of a gzip file is compared with a file that may be its input.
pub(super) const COMPARED_BYTES: usize = 64 * 1024;

/// The ways in which an untracked file can continue a tracked one, in the order in which they are tried.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Successor {
    SameInode,
    /// A copy, possibly compressed.
    Copy,
    /// A copy that lacks the lines which were written between copying and truncation.
    ShorterCopy,
    /// A rotation of a file that was empty. It is read from its start, so a wrong match loses nothing.
    OfEmpty,
}

impl Tracker {
    /// Returns whether `listed` continues one of the `departed` files, which are indexes.
    pub(super) fn continue_in(
        &mut self,
        listed: &Listed,
        kind: Successor,
        departed: &[usize],
        listing: &Listing,
        now: Monotonic,
    ) -> io::Result<bool> {
        let mut opened = None;
        for index in departed {
            let file = &self.files[*index];
            if !may_continue(file, listed, kind, listing) {
                continue;
            }
            let mut content = opened.take().map_or_else(|| Content::open(&listed.path, listed.id), Ok)?;
            // Such a name can also be the next file of a series, so it must not have more than the known content.
            let bounded = kind != Successor::SameInode
                && listed.selection != Selection::Other
                && derivation(file, listed).is_none()
                && is_renumbered_archive(file, listed);
            match (kind, file.compare(&mut content, bounded)?) {
                // The open original is the safer source. The copy takes over once the original is drained.
                (_, Likeness::Same) if file.content.is_some() && file.bytes_after(file.read) > 0 => return Ok(true),
                (_, Likeness::Same) => {}
                (Successor::ShorterCopy, Likeness::Partial) => self.shorten(*index, &mut content)?,
                (Successor::ShorterCopy, Likeness::Shorter) if is_just_truncated(file) => {
                    self.shorten(*index, &mut content)?;
                }
                _ => {
                    opened = Some(content);
                    continue;
                }
            }
            let file = &mut self.files[*index];
            if file.read.cursor.state == State::Finished {
                content.release();
            }
            if kind != Successor::SameInode {
                tracing::info!(file = ?listed.path, original = ?file.saved.name, "continuing in a copy of a file");
            }
            file.turn = 0;
            let attached = file.attach(listed, content, now);
            file.rest(&self.settings.descriptors);
            return attached.map(|()| true);
        }
        Ok(false)
    }

    /// Moves a file's positions back to the end of a shorter copy, and reports the unread lines that the copy lacks.
    fn shorten(&mut self, index: usize, copy: &mut Content) -> io::Result<()> {
        let file = &mut self.files[index];
        let offset = copy.size()?;
        let tail = Fingerprint::of(&copy.before(offset)?.unwrap_or_default());
        let bytes = file.saved.known.offset.saturating_sub(offset.max(file.read.cursor.offset));
        if bytes > 0 && file.read.cursor.state != State::Finished {
            tracing::warn!(file = ?file.path, bytes, "lines written between the copy and the truncation of a file are lost; rotate it by rename");
            self.lost_files += 1;
        }
        let end = Position { cursor: Cursor { offset, ..file.read.cursor }, tail, ..file.read };
        let in_flight = self.in_flight.iter_mut().filter(|batch| batch.0 == file.key).map(|batch| &mut batch.1);
        for position in in_flight.chain([&mut file.read, &mut file.saved.acknowledged]) {
            if position.cursor.offset > offset {
                *position = end;
            }
        }
        file.saved.known = file.read_mark();
        file.saved.renew_writer();
        Ok(())
    }
}

/// Whether `listed` is a gzip file whose input still exists. gzip deletes its input last. Until then, the output is
/// incomplete and redundant. The name alone proves nothing, because the application may have created a new file.
pub(super) fn has_input(listed: &Listed, listing: &Listing) -> io::Result<bool> {
    let input = listed.name.strip_suffix(".gz").and_then(|plain| listing.files.iter().find(|file| file.name == plain));
    let Some(input) = input.filter(|input| input.born() <= listed.born()) else { return Ok(false) };
    let start = |file: &Listed| Content::open(&file.path, file.id)?.read(0, COMPARED_BYTES);
    Ok(start(input)?.starts_with(&start(listed)?))
}

/// What the name of a selected file adds to a name of `file` in the same directory.
pub(super) fn derivation(file: &TrackedFile, listed: &Listed) -> Option<Addition> {
    let saved = &file.saved;
    if listed.origin.as_ref() == Some(&saved.first_name) {
        return Some(Addition::Appended);
    }
    let of = |name: &String| {
        addition(name, &listed.name).filter(|_| names::directory(name) == names::directory(&listed.name))
    };
    of(&saved.first_name).or_else(|| of(&saved.name))
}

/// Whether a live file was truncated, and the search for its copy has not been given up.
fn is_just_truncated(file: &TrackedFile) -> bool {
    file.presence == Presence::Truncated && !file.reported && !file.saved.rotated
}

/// Whether the identity, the names and the history allow `listed` to continue `file`. The content is compared afterwards.
fn may_continue(file: &TrackedFile, listed: &Listed, kind: Successor, listing: &Listing) -> bool {
    let saved = &file.saved;
    let was_empty = saved.head.len == 0 && saved.gzip_trailer.is_none();
    match kind {
        _ if file.presence == Presence::Listed => false,
        Successor::SameInode => {
            file.presence == Presence::Stored
                && saved.id.persists_as(listed.id)
                && (!was_empty
                    || saved.id.born.is_some()
                    || listed.selection != Selection::Other
                    || names::is_related(&saved.first_name, &listed.name))
        }
        _ if listed.id == saved.id => false,
        Successor::OfEmpty => {
            was_empty && file.presence == Presence::Stored && listed.origin.as_ref() == Some(&saved.first_name)
        }
        _ if was_empty => false,
        Successor::Copy => may_be_copy(file, listed, listing),
        Successor::ShorterCopy => {
            file.content.is_none()
                && names::is_related(&saved.first_name, &listed.name)
                && may_be_copy(file, listed, listing)
        }
    }
}

/// A selected file is a log in its own right, and taking it for a copy would skip its lines. Equal content is therefore
/// not enough. Any other file would not be read at all.
fn may_be_copy(file: &TrackedFile, listed: &Listed, listing: &Listing) -> bool {
    let saved = &file.saved;
    let distinctive = saved.head.len == FINGERPRINT_BYTES || saved.gzip_trailer.is_some();
    if listed.name == saved.name {
        // A new file under the old name is the next generation, unless the whole directory was restored or moved.
        let same_directory = saved.directory.is_some_and(|directory| directory.persists_as(listed.directory));
        return file.presence == Presence::Stored && distinctive && !same_directory;
    }
    if listed.selection == Selection::Other {
        let recent =
            saved.modified.is_none_or(|at| listed.stamp.modified >= at.saturating_sub(GRACE.as_nanos() as i64));
        return recent && (distinctive || names::is_related(&saved.first_name, &listed.name));
    }
    match derivation(file, listed) {
        Some(Addition::Appended) => true,
        Some(_) if listed.selection == Selection::Rotation => true,
        // The original must have been truncated, and not deleted.
        Some(_) if file.presence == Presence::Stored => listing.files.iter().any(|live| saved.id.persists_as(live.id)),
        Some(_) => is_just_truncated(file),
        None => is_renumbered_archive(file, listed),
    }
}

/// As when `app.log.1` becomes `app.log.2.gz`.
fn is_renumbered_archive(file: &TrackedFile, listed: &Listed) -> bool {
    listed.name.ends_with(".gz") && names::is_renumbered(&file.saved.name, &listed.name)
}
