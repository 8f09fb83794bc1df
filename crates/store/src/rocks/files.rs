//! The files of a store, which may go with it, and what is known of their damage.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use crate::directory;

/// Is in the directory of a store that stopped at damage: what the engine said, for people, and a line for each table
/// that its buckets had. Once none of them is left, neither is the damage.
const CORRUPTION_MARKER: &str = "damage";

/// A store's directory. To be dropped after the engine is closed.
#[derive(Debug)]
pub(super) struct Files {
    dir: PathBuf,
    corrupt: bool,
    unwanted: AtomicBool,
}

impl Files {
    pub(super) fn in_dir(dir: &Path) -> Self {
        let note = dir.join(CORRUPTION_MARKER);
        let noted = std::fs::read_to_string(&note).unwrap_or_default();
        let corrupt = noted.lines().any(|table| dir.join(table).is_file());
        if !corrupt {
            // Mostly there is none. One that stays says the same the next time.
            let _ = std::fs::remove_file(note);
        }
        Files { dir: dir.to_owned(), corrupt, unwanted: AtomicBool::new(false) }
    }

    /// Whether the store had stopped at damage before it was opened.
    pub(super) fn is_corrupt(&self) -> bool {
        self.corrupt
    }

    /// Whether tables may be merged: none is damaged, and the disk has `space_bytes`.
    pub(super) fn can_compact(&self, space_bytes: u64) -> bool {
        !self.corrupt && directory::available_bytes(&self.dir) >= space_bytes
    }

    /// Tells whoever opens the store next, while any of `tables` is there.
    pub(super) fn record_corruption(&self, reason: &str, tables: &[String]) {
        if let Err(error) =
            std::fs::write(self.dir.join(CORRUPTION_MARKER), format!("{reason}\n{}\n", tables.join("\n")))
        {
            tracing::warn!(dir = %self.dir.display(), %error, "cannot write the corruption marker; the next start will not know that this store is corrupt");
        }
    }

    pub(super) fn dir(&self) -> &Path {
        &self.dir
    }

    pub(super) fn remove_on_drop(&self) {
        self.unwanted.store(true, Ordering::Release);
    }
}

impl Drop for Files {
    fn drop(&mut self) {
        if !self.unwanted.load(Ordering::Acquire) {
            return;
        }
        if let Err(error) = std::fs::remove_dir_all(&self.dir) {
            tracing::warn!(dir = %self.dir.display(), %error, "cannot remove a replaced state directory; it remains until the next start");
        }
    }
}
