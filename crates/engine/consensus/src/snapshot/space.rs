//! Disk space accounting for pulls.
//!
//! Each pull reserves the bytes that it still needs, so a later pull cannot make it run out of space midway. All pulls
//! leave the space that the node itself needs.

use anabranch_runtime::DiskSpace;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The default for [`ReservedSpace`].
const RESERVED_BYTES: u64 = 64 << 20;

/// The disk space that pulls must leave free. It is evaluated before each piece, because a node's needs grow with its
/// groups.
#[derive(Clone)]
pub struct ReservedSpace(Arc<dyn Fn() -> u64 + Send + Sync>);

impl ReservedSpace {
    /// `bytes` returns the amount. It is called on async worker threads and must be fast.
    pub fn new(bytes: impl Fn() -> u64 + Send + Sync + 'static) -> Self {
        ReservedSpace(Arc::new(bytes))
    }

    fn bytes(&self) -> u64 {
        (self.0)()
    }
}

impl Default for ReservedSpace {
    /// 64 MiB.
    fn default() -> Self {
        ReservedSpace::new(|| RESERVED_BYTES)
    }
}

impl fmt::Debug for ReservedSpace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ReservedSpace")
    }
}

/// The disk space shared by all pulls of a node.
pub(crate) struct PullSpace {
    disk: DiskSpace,
    reserved_space: ReservedSpace,
    /// Bytes that the running pulls still need.
    reserved: Arc<AtomicU64>,
    /// Held while a pull deletes its files. The freed space may be enough for the other pulls to keep theirs.
    pub releasing: tokio::sync::Mutex<()>,
}

/// The bytes that one pull still needs. Released on drop.
pub(crate) struct SpaceReservation {
    all: Arc<AtomicU64>,
    bytes: u64,
}

impl PullSpace {
    pub fn new(reserved_space: ReservedSpace, disk: DiskSpace) -> Self {
        PullSpace { disk, reserved_space, reserved: Arc::default(), releasing: tokio::sync::Mutex::default() }
    }

    /// Reserves `bytes` if they fit in addition to the other reservations and the node's reserved space.
    pub fn reserve(&self, bytes: u64) -> Option<SpaceReservation> {
        let others =
            self.reserved.try_update(Ordering::Relaxed, Ordering::Relaxed, |all| all.checked_add(bytes)).ok()?;
        let kept = SpaceReservation { all: Arc::clone(&self.reserved), bytes };
        self.disk.fits((others + bytes).saturating_add(self.reserved_space.bytes())).then_some(kept)
    }

    /// Whether the node's reserved space is free now, ignoring the pulls' reservations.
    pub fn has_reserved_space(&self) -> bool {
        self.disk.fits(self.reserved_space.bytes())
    }
}

impl SpaceReservation {
    /// Records that `bytes` were written.
    pub fn fill(&mut self, bytes: u64) {
        let filled = bytes.min(self.bytes);
        self.bytes -= filled;
        self.all.fetch_sub(filled, Ordering::Relaxed);
    }

    /// The bytes not yet written.
    pub fn missing_bytes(&self) -> u64 {
        self.bytes
    }
}

impl Drop for SpaceReservation {
    fn drop(&mut self) {
        self.fill(self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_runtime::fs::{Fs, StdFs};
    use std::path::Path;

    /// Returns the disk of `dir` and its free bytes. Other programs write to it too, so tests need wide margins.
    fn disk_of(dir: &Path) -> (DiskSpace, u64) {
        let (disk, fs): (_, Arc<dyn Fs>) = (DiskSpace::new(), Arc::new(StdFs));
        disk.watch(&fs, dir);
        (disk, fs.available_bytes(dir).expect("statvfs works"))
    }

    #[test]
    fn a_pull_does_not_fit_while_another_has_reserved_most_of_the_disk() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let (disk, available) = disk_of(dir.path());
        let (space, most) = (PullSpace::new(ReservedSpace::default(), disk), available / 4 * 3);
        let mut first = space.reserve(most).expect("alone it fits");
        assert!(space.reserve(most).is_none());
        assert!(space.reserve(u64::MAX).is_none() && space.reserve(u64::MAX - most).is_none());
        first.fill(most);
        drop(space.reserve(most).expect("the first reservation is used up"));
        drop(first);
        assert_eq!(space.reserved.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn a_pull_that_would_use_the_reserved_space_does_not_fit() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let (disk, available) = disk_of(dir.path());
        let space = PullSpace::new(ReservedSpace::new(move || available / 2), disk);
        drop(space.reserve(available / 4).expect("it leaves enough"));
        assert!(space.reserve(available / 4 * 3).is_none());
    }
}
