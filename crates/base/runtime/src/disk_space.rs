//! Reports the free space on the data disk.
//!
//! Components that can postpone a write check this first, because a write to a full disk fails permanently.

use crate::fs::Fs;
use parking_lot::Mutex;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

/// The space that a flush needs in addition to its data: SST indexes, the manifest and RocksDB's info log.
const FLUSH_SLACK_BYTES: u64 = 4 << 20;

/// The free space of one disk. Clones share the state. Everything fits until [`DiskSpace::watch`] is called.
#[derive(Clone, Default)]
pub struct DiskSpace {
    watched: Arc<OnceLock<(Arc<dyn Fs>, PathBuf)>>,
    for_puts: Arc<Mutex<Option<u64>>>,
}

impl DiskSpace {
    /// Creates an instance that watches no disk yet.
    pub fn new() -> Self {
        DiskSpace::default()
    }

    /// Watches the disk that holds `dir`. Only the first call has an effect.
    pub fn watch(&self, fs: &Arc<dyn Fs>, dir: &Path) {
        self.watched.get_or_init(|| (Arc::clone(fs), dir.to_owned()));
    }

    /// Records how many more bytes can be stored before the node rejects puts.
    pub fn set_free_for_puts(&self, bytes: u64) {
        *self.for_puts.lock() = Some(bytes);
    }

    /// The last value of [`DiskSpace::set_free_for_puts`].
    pub fn free_for_puts(&self) -> Option<u64> {
        *self.for_puts.lock()
    }

    /// Whether `bytes` fit now. A disk that cannot be queried counts as full.
    pub fn fits(&self, bytes: u64) -> bool {
        let Some((fs, dir)) = self.watched.get() else { return true };
        fs.available_bytes(dir).is_ok_and(|available| bytes <= available)
    }

    /// Whether a flush of `unflushed_bytes` fits now. A flush to a full disk stops its group, whereas postponed data is
    /// safe in the log.
    pub fn fits_flush(&self, unflushed_bytes: u64) -> bool {
        self.fits(unflushed_bytes + unflushed_bytes / 2 + FLUSH_SLACK_BYTES)
    }
}

impl fmt::Debug for DiskSpace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("DiskRoom").field(&self.watched.get().map(|(_, dir)| dir)).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fs::StdFs;

    #[test]
    fn everything_fits_until_a_disk_is_watched() {
        let space = DiskSpace::new();
        assert!(space.fits(u64::MAX));
        let dir = tempfile::tempdir().expect("temporary directory");
        let fs: Arc<dyn Fs> = Arc::new(StdFs);
        space.clone().watch(&fs, dir.path());
        assert!(space.fits(1) && !space.fits(u64::MAX));
    }
}
