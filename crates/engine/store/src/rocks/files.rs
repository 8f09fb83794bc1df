//! A store's directory: deletion on close, and the corruption marker.

use anabranch_runtime::fs::{Fs, StdFs};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

/// Written when a store stops on corruption. It holds RocksDB's error, for operators, and one line for each SST file of
/// the buckets. The corruption is gone once none of those files exists. A scrub lists only the corrupt file.
const CORRUPTION_MARKER: &str = "damage";

/// A store's directory. Must be dropped after the database is closed.
#[derive(Debug)]
pub(super) struct Files {
    dir: PathBuf,
    corrupt: AtomicBool,
    /// Whether this run has found corruption.
    found_corruption: AtomicBool,
    unwanted: AtomicBool,
}

impl Files {
    pub(super) fn in_dir(dir: &Path) -> Self {
        let note = dir.join(CORRUPTION_MARKER);
        let noted = std::fs::read_to_string(&note).unwrap_or_default();
        let corrupt = noted.lines().any(|table| dir.join(table).is_file());
        if !corrupt {
            // Usually there is no marker. If removal fails, the next open reaches the same result.
            let _ = std::fs::remove_file(note);
        }
        Files {
            dir: dir.to_owned(),
            corrupt: AtomicBool::new(corrupt),
            found_corruption: AtomicBool::new(false),
            unwanted: AtomicBool::new(false),
        }
    }

    /// Whether an earlier run stopped on corruption that may still be present.
    pub(super) fn is_corrupt(&self) -> bool {
        self.corrupt.load(Ordering::Relaxed)
    }

    pub(super) fn forget_corruption(&self) {
        // A marker that remains only makes the next run report corruption again.
        let _ = std::fs::remove_file(self.dir.join(CORRUPTION_MARKER));
        self.corrupt.store(false, Ordering::Relaxed);
        self.found_corruption.store(false, Ordering::Relaxed);
    }

    pub(super) fn note_corruption(&self) {
        self.found_corruption.store(true, Ordering::Relaxed);
    }

    pub(super) fn has_found_corruption(&self) -> bool {
        self.found_corruption.load(Ordering::Relaxed)
    }

    /// Whether compaction is safe: no file is known to be corrupt, and the disk has `space_bytes` free.
    pub(super) fn can_compact(&self, space_bytes: u64) -> bool {
        !self.is_corrupt()
            && !self.has_found_corruption()
            && StdFs.available_bytes(&self.dir).unwrap_or(0) >= space_bytes
    }

    /// Marks the store as corrupt for later opens, as long as any of `tables` exists.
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
