//! Recognises the generations of a log that were created and rotated without the agent seeing them.
//!
//! Neither their identity nor their content is known. But a tracked file that was found under a new name shows how its
//! log is rotated. Newer files with names of that form are the generations that followed it.

use super::file::{Presence, TrackedFile};
use super::{SCAN_INTERVAL, Settings};
use crate::content::{Content, FINGERPRINT_BYTES, Fingerprint};
use crate::listing::{Listed, Listing};
use crate::names::{self, Addition, Form, addition};
use crate::pattern::Selection;
use anabranch_types::Monotonic;
use std::path::{Path, PathBuf};

/// A writer can use the old file for a moment after the next one was created.
const OVERLAP_NANOS: i64 = 2 * SCAN_INTERVAL.as_nanos() as i64;

/// How the generations of one log are named.
pub(super) struct Rotation {
    /// The key of the tracked file that it was derived from.
    pub key: u64,
    pub origin: String,
    directory: PathBuf,
    /// Without an example, only the usual names count.
    pub form: Option<Form>,
    /// Files that were last written before this time are earlier generations.
    since: i64,
    /// Set if the agent was watching the file. It then needs more evidence for a rotation that it did not notice.
    watched: Option<HiddenCopy>,
}

/// The properties of a copy that was made, and whose original was truncated, since the last scan.
struct HiddenCopy {
    born_min: i64,
    /// The truncation followed the copy's last write.
    modified_max: i64,
    /// The start of the original at the last scan.
    head: Fingerprint,
}

impl HiddenCopy {
    fn fits(&self, listed: &Listed) -> bool {
        // A file that cannot be opened is selected, so that its error is logged.
        let head = || Content::open(&listed.path, listed.id)?.head();
        listed.born() >= self.born_min
            && listed.stamp.modified <= self.modified_max
            && head().ok().is_none_or(|head| self.head.starts(&head))
    }
}

impl TrackedFile {
    /// Whether the live file was written since the last scan, and a truncation in between would not show.
    pub(super) fn may_hide_rotation(&self) -> bool {
        let is_live = self.presence == Presence::Listed && !self.saved.rotated;
        is_live && self.saved.almost_empty && self.saved.modified != Some(self.stamp.modified)
    }

    /// Records that a scan has found all generations before the file's current content.
    pub(super) fn finish_scan(&mut self, settings: &Settings, now: Monotonic) {
        if self.presence == Presence::Listed && !self.saved.rotated {
            let has_only_header = (1..=settings.splitter.header_lines).contains(&self.read.cursor.lines.max(1));
            self.saved.almost_empty = self.saved.head.len < FINGERPRINT_BYTES || has_only_header;
            self.saved.modified = Some(self.stamp.modified);
            self.last_scan = Some((now, self.saved.head));
        }
    }

    /// Lets the next scan select the generations that were written since `time`.
    pub(super) fn assume_empty_at(&mut self, time: i64) {
        // A write within the same tick of the file system's clock must count as a change.
        self.saved.almost_empty = true;
        self.saved.modified = Some(time.saturating_sub(1));
        self.last_scan = None;
    }
}

impl Rotation {
    /// The rotation that a renamed or copied file shows.
    pub fn shown_by(file: &TrackedFile, listing: &Listing) -> Option<Self> {
        let saved = &file.saved;
        let origin = match saved.name == saved.first_name {
            _ if !saved.rotated => return None,
            false => saved.first_name.clone(),
            // A link has moved on from one dated or numbered file to another.
            true if file.presence == Presence::Listed && !file.selected => {
                // A number can also be that of a process, so a link must point to a file of the same form.
                let is_next = |other: &Listed| other.linked && names::is_renumbered(&saved.name, &other.name);
                let numbered = || names::uncounted(&saved.name).filter(|_| listing.files.iter().any(is_next));
                names::undated(&saved.name).or_else(numbered)?
            }
            true => return None,
        };
        let form = Form::of(&origin, &saved.name)?;
        let directory = names::directory(&saved.name).to_owned();
        Some(Rotation { key: file.key, origin, directory, form: Some(form), since: saved.modified?, watched: None })
    }

    /// The rotation that a live file may have had without the agent noticing.
    pub fn assumed_for(file: &TrackedFile, now: Monotonic) -> Option<Self> {
        let hides = file.may_hide_rotation();
        let saved = Some(&file.saved).filter(|saved| hides || (file.presence == Presence::Stored && !saved.rotated))?;
        let watched = file.last_scan.filter(|_| hides).map(|(at, head)| {
            // The file was modified since the last scan, which dates that scan on the clock of its file system.
            let elapsed = now.saturating_sub(at).as_nanos() as i64;
            let modified_max = file.stamp.modified;
            HiddenCopy { born_min: modified_max.saturating_sub(elapsed + OVERLAP_NANOS), modified_max, head }
        });
        let origin = saved.first_name.clone();
        let directory = names::directory(&saved.first_name).to_owned();
        Some(Rotation { key: file.key, origin, directory, form: None, since: saved.modified?, watched })
    }

    /// What the names of all its generations extend.
    pub fn original(&self) -> String {
        self.form.as_ref().map_or_else(|| names::plain(&self.origin).to_owned(), Form::common)
    }

    pub fn includes(&self, listed: &Listed, rotation_directory: Option<&Path>) -> bool {
        if listed.stamp.modified < self.since
            || listed.born() < self.since.saturating_sub(OVERLAP_NANOS)
            || listed.linked
        {
            return false;
        }
        let directory = names::directory(&listed.name);
        let added = || addition(&self.origin, &listed.name);
        match &self.form {
            Some(form) => {
                (directory == self.directory || self.continues_in(directory))
                    && form.fits(&listed.name)
                    && (listed.selection != Selection::Match || added().is_some())
            }
            None => {
                let nearby = [Some(directory), directory.parent()].contains(&Some(&self.directory));
                // `app.1.log` can be the log of another process that has just started.
                let is_dated = listed.name.len() >= self.origin.len() + names::DATE_LEN;
                let is_evident = is_dated || directory != self.directory || listed.name.ends_with(".gz");
                listed.selection == Selection::Other
                    && (nearby || Some(directory) == rotation_directory)
                    && matches!(added(), Some(Addition::Appended | Addition::Inserted))
                    && (is_evident || self.watched.as_ref().is_none_or(|copy| copy.fits(listed)))
            }
        }
    }

    /// Whether the rotation uses a directory for each period, such as `2026-01`, and `directory` is another of them.
    fn continues_in(&self, directory: &Path) -> bool {
        self.directory != names::directory(&self.origin)
            && names::is_renumbered(&self.directory.to_string_lossy(), &directory.to_string_lossy())
    }
}
