//! The writes that reach the disk.

use std::path::Path;
use std::sync::Arc;

use anabranch_types::GroupId;
use anabranch_walog::{Driver, Entry, Options, Step, Walog};

use crate::disk_failures::{FailingDisk, Write};
use crate::{done, id};

const SEGMENT_BYTES: u64 = 1 << 20;

/// One group's log on a disk that records its writes.
struct Recorded {
    disk: FailingDisk,
    walog: Walog,
    driver: Driver,
    entries: Vec<Entry>,
}

impl Recorded {
    fn open(dir: &Path, batch_bytes_max: u64) -> Self {
        let options =
            Options { segment_bytes: SEGMENT_BYTES, entry_bytes_max: 256 << 10, batch_bytes_max, ..Options::default() };
        let disk = FailingDisk::default();
        let (walog, driver) = Walog::open_driven(Arc::new(disk.clone()), dir, options).expect("opens");
        Recorded { disk, walog, driver, entries: Vec::new() }
    }

    /// Appends entries with bodies of these sizes in one request. Returns the writes of its batches.
    fn append(&mut self, sizes: &[usize]) -> Vec<Write> {
        let first = self.entries.len();
        let entry = |(bytes, index)| Entry { id: id(index), kind: 3, body: vec![index as u8 | 1; bytes].into() };
        self.entries.extend(sizes.iter().copied().zip(first as u64..).map(entry));
        self.disk.writes.lock().clear();
        let (done, result) = done();
        self.walog.group(GroupId(1)).append(self.entries[first..].to_vec(), done);
        assert_eq!(self.driver.step(), Step::Wrote);
        result.recv().expect("the request completes").expect("append");
        // A segment's header is at position 0.
        self.disk.writes.lock().iter().copied().filter(|write| write.position > 0).collect()
    }

    fn assert_recovers(self, dir: &Path) {
        drop((self.walog, self.driver));
        let reopened = Recorded::open(dir, 4096).walog;
        assert_eq!(reopened.quarantined(), []);
        assert_eq!(reopened.group(GroupId(1)).read(0..u64::MAX, u64::MAX).expect("read"), self.entries);
    }
}

#[test]
fn batches_of_every_size_are_written_from_aligned_memory() {
    let dir = tempfile::tempdir().expect("temporary directory");
    // The limit is not a whole number of blocks, and some entries exceed it.
    let mut log = Recorded::open(dir.path(), 10_000);
    for bytes in (0..12_400).step_by(199).chain([200_000, 1, 256 << 10, 0]) {
        let writes = log.append(&[bytes, 3, bytes / 2]);
        assert!(!writes.is_empty() && writes.iter().all(|write| write.is_aligned), "{bytes}: {writes:?}");
        assert!(writes.iter().map(|write| write.bytes).sum::<usize>() > bytes);
    }
    log.assert_recovers(dir.path());
}

#[test]
fn most_small_batches_overwrite_blocks_that_an_earlier_write_has_zeroed() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let mut log = Recorded::open(dir.path(), 4 << 20);
    // These fill the first segment and begin the second.
    let writes: Vec<Write> = (0..300).flat_map(|_| log.append(&[100])).collect();
    let end = |write: &Write| write.position + write.bytes as u64;
    assert!(writes.iter().all(|write| write.is_aligned && end(write) <= SEGMENT_BYTES), "{writes:?}");
    let (mut written, mut first_writes) = (0, 0);
    for write in &writes[..250] {
        first_writes += usize::from(end(write) > written);
        written = written.max(end(write));
    }
    assert!(first_writes <= 20, "{first_writes} writes reached new blocks");
    log.assert_recovers(dir.path());
}

#[test]
fn a_bulk_load_with_some_small_batches_is_written_once() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let mut log = Recorded::open(dir.path(), 4 << 20);
    for bytes in [100, 100, 100, 50_000].repeat(10) {
        let written: usize = log.append(&[bytes]).iter().map(|write| write.bytes).sum();
        assert_eq!(written, bytes.next_multiple_of(4096));
    }
}
