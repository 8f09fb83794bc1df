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
        Some(Rotation { key: file.key, origin, directory, form: Some(form), since: saved.modified? })
    }

    /// The rotation that a live file may have had while the agent could not see it.
    pub fn assumed_for(file: &TrackedFile) -> Option<Self> {
        let saved = Some(&file.saved).filter(|saved| file.presence == Presence::Stored && !saved.rotated)?;
        let (origin, directory) = (saved.first_name.clone(), names::directory(&saved.first_name).to_owned());
        Some(Rotation { key: file.key, origin, directory, form: None, since: saved.modified? })
    }

    /// Whether so little was seen of a file that it looks the same after a truncation.
    pub fn can_be_hidden_by(file: &TrackedFile, settings: &Settings) -> bool {
        file.saved.head.len < FINGERPRINT_BYTES || file.read.cursor.lines <= settings.splitter.header_lines
    }

    /// Whether the file that it was assumed for has been written since.
    pub fn precedes(&self, file: &TrackedFile) -> bool {
        file.stamp.modified != self.since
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
                listed.selection == Selection::Other
                    && (nearby || Some(directory) == rotation_directory)
                    && matches!(added(), Some(Addition::Appended | Addition::Inserted))
            }
        }
    }
}
