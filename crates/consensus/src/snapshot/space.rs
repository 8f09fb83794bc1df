//! The disk that pulls are about to fill. Each keeps what it lacks, so that one that fits is not stopped mostway by
//! another one that began beside it; and all of them leave what the node needs for itself.

use anabranch_runtime::DiskSpace;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// What pulls leave where nobody says how much.
const RESERVED_BYTES: u64 = 64 << 20;

/// How many bytes pulls leave available on the disk. Asked before each piece: what a node needs grows with its groups.
#[derive(Clone)]
pub struct ReservedSpace(Arc<dyn Fn() -> u64 + Send + Sync>);

impl ReservedSpace {
    /// As many as `bytes` says. It is called where others are served, and must not take long.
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
        f.write_str("LeftFree")
    }
}

/// The disk of a node, for all of its pulls.
pub(crate) struct PullSpace {
    disk: DiskSpace,
    reserved_space: ReservedSpace,
    /// Bytes that the running pulls still lack.
    reserved: Arc<AtomicU64>,
    /// Held by a pull that gives back what it has: what that makes free may be enough for the next one.
    pub releasing: tokio::sync::Mutex<()>,
}

/// What one pull still lacks, kept until it is dropped.
pub(crate) struct SpaceReservation {
    all: Arc<AtomicU64>,
    bytes: u64,
}

impl PullSpace {
    pub fn new(reserved_space: ReservedSpace, disk: DiskSpace) -> Self {
        PullSpace { disk, reserved_space, reserved: Arc::default(), releasing: tokio::sync::Mutex::default() }
    }

    /// Keeps `bytes` if they fit on the disk beside what the others lack and what is left free.
    pub fn reserve(&self, bytes: u64) -> Option<SpaceReservation> {
        let others = self.reserved.fetch_add(bytes, Ordering::Relaxed);
        let kept = SpaceReservation { all: Arc::clone(&self.reserved), bytes };
        self.disk.fits(others + bytes + self.reserved_space.bytes()).then_some(kept)
    }

    /// Whether what is left free is there now, whatever the pulls still lack.
    pub fn has_reserved_space(&self) -> bool {
        self.disk.fits(self.reserved_space.bytes())
    }
}

impl SpaceReservation {
    /// So many bytes are on the disk now.
    pub fn fill(&mut self, bytes: u64) {
        let filled = bytes.min(self.bytes);
        self.bytes -= filled;
        self.all.fetch_sub(filled, Ordering::Relaxed);
    }

    /// So many are not there yet.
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

    /// The disk of `dir`, and what is available there. Other programs write there meanwhile: tests keep far from
    /// the edge.
    fn disk_of(dir: &Path) -> (DiskSpace, u64) {
        let (disk, fs): (_, Arc<dyn Fs>) = (DiskSpace::new(), Arc::new(StdFs));
        disk.watch(&fs, dir);
        (disk, fs.available_bytes(dir).expect("statvfs works"))
    }

    #[test]
    fn a_pull_does_not_fit_beside_one_that_lacks_most_of_the_disk() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let (disk, available) = disk_of(dir.path());
        let (space, most) = (PullSpace::new(ReservedSpace::default(), disk), available / 4 * 3);
        let mut first = space.reserve(most).expect("alone it fits");
        assert!(space.reserve(most).is_none());
        first.fill(most);
        drop(space.reserve(most).expect("the first reservation is used up"));
        drop(first);
        assert_eq!(space.reserved.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn a_pull_that_would_take_what_the_node_needs_does_not_fit() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let (disk, available) = disk_of(dir.path());
        let space = PullSpace::new(ReservedSpace::new(move || available / 2), disk);
        drop(space.reserve(available / 4).expect("it leaves enough"));
        assert!(space.reserve(available / 4 * 3).is_none());
    }
}
