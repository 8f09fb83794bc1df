//! Recognises the generations of a log that were created and rotated without the agent seeing them.
//!
//! Neither their identity nor their content is known. But a tracked file that was found under a new name shows how its
//! log is rotated. Newer files with names of that form are the generations that followed it.

use super::file::{Presence, TrackedFile};
use super::{SCAN_INTERVAL, Settings};
use crate::content::FINGERPRINT_BYTES;
use crate::listing::Listed;
use crate::names::{self, Addition, Form, addition};
use crate::pattern::Selection;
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
    /// Whether the agent was watching the file. It then needs more evidence for a rotation that it did not notice.
    watched: bool,
}

impl TrackedFile {
    /// Whether the live file was written since the last scan, and a truncation in between would not show.
    pub(super) fn may_hide_rotation(&self) -> bool {
        let is_live = self.presence == Presence::Listed && !self.saved.rotated;
        is_live && self.saved.almost_empty && self.saved.modified != Some(self.stamp.modified)
    }

    /// Records that a scan has found all generations before the file's current content.
    pub(super) fn finish_scan(&mut self, settings: &Settings) {
        if self.presence == Presence::Listed && !self.saved.rotated {
            let has_only_header = (1..=settings.splitter.header_lines).contains(&self.read.cursor.lines.max(1));
            self.saved.almost_empty = self.saved.head.len < FINGERPRINT_BYTES || has_only_header;
            self.saved.modified = Some(self.stamp.modified);
        }
    }
}

impl Rotation {
    /// The rotation that a renamed or copied file shows.
    pub fn shown_by(file: &TrackedFile) -> Option<Self> {
        let saved = &file.saved;
        let origin = match saved.name == saved.first_name {
            _ if !saved.rotated => return None,
            false => saved.first_name.clone(),
            // A link has moved on from one dated file to another.
            true if file.presence == Presence::Listed && !file.selected => names::undated(&saved.name)?,
            true => return None,
        };
        let (form, directory) = (Form::of(&origin, &saved.name)?, names::directory(&saved.name).to_owned());
        Some(Rotation { key: file.key, origin, directory, form: Some(form), since: saved.modified?, watched: false })
    }

    /// The rotation that a live file may have had without the agent noticing.
    pub fn assumed_for(file: &TrackedFile) -> Option<Self> {
        let watched = file.may_hide_rotation();
        let saved =
            Some(&file.saved).filter(|saved| watched || (file.presence == Presence::Stored && !saved.rotated))?;
        let (origin, directory) = (saved.first_name.clone(), names::directory(&saved.first_name).to_owned());
        Some(Rotation { key: file.key, origin, directory, form: None, since: saved.modified?, watched })
    }

    pub fn includes(&self, listed: &Listed, rotation_directory: Option<&Path>) -> bool {
        if listed.stamp.modified < self.since
            || listed.born() < self.since.saturating_sub(OVERLAP_NANOS)
            || listed.linked
        {
            return false;
        }
        let (directory, added) = (names::directory(&listed.name), || addition(&self.origin, &listed.name));
        match &self.form {
            Some(form) => {
                directory == self.directory
                    && form.fits(&listed.name)
                    && (listed.selection != Selection::Match || added().is_some())
            }
            None => {
                let nearby = [Some(directory), directory.parent()].contains(&Some(&self.directory));
                // `app.1.log` can be the log of another process that has just started.
                let is_dated = listed.name.len() >= self.origin.len() + names::DATE_LEN;
                listed.selection == Selection::Other
                    && (!self.watched || is_dated || directory != self.directory)
                    && (nearby || Some(directory) == rotation_directory)
                    && matches!(added(), Some(Addition::Appended | Addition::Inserted))
            }
        }
    }
}
