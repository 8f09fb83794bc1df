//! How much room the data disk has.
//!
//! Parts that could put off a write ask first: a write that meets a full disk fails for good.

use crate::fs::Fs;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

/// Room a flush takes beside its data: table indexes, the manifest, the engine's own log.
const FLUSH_SLACK_BYTES: u64 = 4 << 20;

/// The disk of one directory. Clones look at the same; before [`DiskSpace::watch`] there is room
/// for everything.
#[derive(Clone, Default)]
pub struct DiskSpace(Arc<OnceLock<(Arc<dyn Fs>, PathBuf)>>);

impl DiskSpace {
    /// Nothing is known yet.
    pub fn new() -> Self {
        DiskSpace::default()
    }

    /// Looks at the disk that holds `dir` from now on; only the first call counts.
    pub fn watch(&self, fs: &Arc<dyn Fs>, dir: &Path) {
        self.0.get_or_init(|| (Arc::clone(fs), dir.to_owned()));
    }

    /// Whether `bytes` fit now. A disk that cannot be looked at has none.
    pub fn fits(&self, bytes: u64) -> bool {
        let Some((fs, dir)) = self.0.get() else { return true };
        fs.available_bytes(dir).is_ok_and(|available| bytes <= available)
    }

    /// Whether a flush of so many bytes of applied state fits now. One that meets a full disk stops its
    /// group; what waits is safe in the log.
    pub fn fits_flush(&self, unflushed_bytes: u64) -> bool {
        self.fits(unflushed_bytes + unflushed_bytes / 2 + FLUSH_SLACK_BYTES)
    }
}

impl fmt::Debug for DiskSpace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("DiskRoom").field(&self.0.get().map(|(_, dir)| dir)).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fs::StdFs;

    #[test]
    fn everything_fits_until_there_is_a_disk_to_look_at() {
        let space = DiskSpace::new();
        assert!(space.fits(u64::MAX));
        let dir = tempfile::tempdir().expect("temporary directory");
        let fs: Arc<dyn Fs> = Arc::new(StdFs);
        space.clone().watch(&fs, dir.path());
        assert!(space.fits(1) && !space.fits(u64::MAX));
    }
}
