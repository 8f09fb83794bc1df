//! Failed syncs, slow syncs and full disks.

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, mpsc};

use anabranch_runtime::fs::{DIRECT_ALIGN, File, Fs, StdFs};
use anabranch_types::{GroupId, Monotonic};
use anabranch_walog::{Driver, Entry, LogError, OnPoison, Options, Step, Walog};
use bytes::Bytes;
use parking_lot::Mutex;

use crate::{append, done, entry, id, open, options};

/// A disk that can fail one sync or report that it is full. It records all writes.
#[derive(Debug, Clone, Default)]
pub(crate) struct FailingDisk {
    /// Counts down. The sync that reaches zero fails.
    fails_in: Arc<AtomicU64>,
    full: Arc<AtomicBool>,
    /// Even creating an empty file fails.
    names_full: Arc<AtomicBool>,
    pub writes: Arc<Mutex<Vec<Write>>>,
    slow_syncs: Arc<Mutex<Option<SlowSyncs>>>,
}

/// Each sync takes one second of a simulated clock.
#[derive(Debug)]
struct SlowSyncs {
    walog: Walog,
    /// What the log reported in each second.
    hangs: Vec<bool>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Write {
    pub position: u64,
    pub bytes: usize,
    /// Whether its address and length allow direct I/O.
    pub is_aligned: bool,
}

#[derive(Debug)]
struct FailingFile {
    inner: Arc<dyn File>,
    disk: FailingDisk,
}

impl FailingDisk {
    fn wrap(&self, inner: Arc<dyn File>) -> Arc<dyn File> {
        Arc::new(FailingFile { inner, disk: self.clone() })
    }

    fn begin_sync(&self) {
        if let Some(slow) = self.slow_syncs.lock().as_mut() {
            let now = Monotonic::from_secs(slow.hangs.len() as u64);
            slow.hangs.push(slow.walog.group(GroupId(1)).hangs(now));
        }
    }
}

impl Fs for FailingDisk {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        if self.names_full.load(Ordering::SeqCst) {
            return Err(io::Error::from(io::ErrorKind::StorageFull));
        }
        Ok(self.wrap(StdFs.create(path)?))
    }
    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        Ok(self.wrap(StdFs.open(path)?))
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        StdFs.rename(from, to)
    }
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        StdFs.remove_file(path)
    }
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        StdFs.create_dir_all(dir)
    }
    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        StdFs.list(dir)
    }
    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.begin_sync();
        StdFs.sync_dir(dir)
    }
    fn available_bytes(&self, dir: &Path) -> io::Result<u64> {
        StdFs.available_bytes(dir)
    }
}

impl File for FailingFile {
    fn read_at(&self, position: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.inner.read_at(position, buffer)
    }
    fn write_at(&self, position: u64, bytes: &[u8]) -> io::Result<()> {
        let is_aligned = [bytes.as_ptr().addr(), bytes.len()].iter().all(|it| it.is_multiple_of(DIRECT_ALIGN));
        self.disk.writes.lock().push(Write { position, bytes: bytes.len(), is_aligned });
        self.inner.write_at(position, bytes)
    }
    fn sync_data(&self) -> io::Result<()> {
        self.disk.begin_sync();
        // Fails once and succeeds afterwards.
        let left = self.disk.fails_in.try_update(Ordering::SeqCst, Ordering::SeqCst, |left| left.checked_sub(1));
        if left == Ok(1) { Err(io::Error::other("injected sync failure")) } else { self.inner.sync_data() }
    }
    fn allocate(&self, bytes: u64) -> io::Result<()> {
        if self.disk.full.load(Ordering::SeqCst) {
            return Err(io::Error::from(io::ErrorKind::StorageFull));
        }
        self.inner.allocate(bytes)
    }
    fn set_len(&self, bytes: u64) -> io::Result<()> {
        self.inner.set_len(bytes)
    }
    fn byte_len(&self) -> io::Result<u64> {
        self.inner.byte_len()
    }
}

#[test]
fn a_slow_disk_does_not_hang_at_the_start_of_a_segment() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let fs = FailingDisk::default();
    let (walog, mut driver) = Walog::open_driven(Arc::new(fs.clone()), dir.path(), options()).expect("opens");
    let log = walog.group(GroupId(1));
    *fs.slow_syncs.lock() = Some(SlowSyncs { walog: walog.clone(), hangs: Vec::new() });

    for index in 0..50 {
        log.append(vec![entry(index)], Box::new(|result| result.expect("append")));
        assert_eq!(driver.step(), Step::Wrote);
    }

    assert!(walog.stats().counters.segments_begun > 2);
    let hangs = fs.slow_syncs.lock().take().expect("set above").hangs;
    assert!(hangs.len() > 50 && !hangs.contains(&true), "{hangs:?}");
}

#[test]
fn the_first_failed_sync_poisons_the_log_permanently_and_calls_the_hook() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let fs = FailingDisk::default();
    let fails_in = Arc::clone(&fs.fails_in);
    let (sender, notify) = mpsc::channel();
    let on_poison = OnPoison::new(move |reason| sender.send(reason.to_owned()).expect("the test waits"));
    let options = Options { on_poison: Some(on_poison), ..options() };
    let (walog, mut driver) = Walog::open_driven(Arc::new(fs), dir.path(), options).expect("opens");
    let log = walog.group(GroupId(1));
    fails_in.store(1, Ordering::SeqCst);
    let (first, first_rx) = done();
    log.append(vec![entry(0)], first);
    assert_eq!(driver.step(), Step::Stopped);
    assert!(matches!(first_rx.recv().expect("the replica responds"), Err(LogError::Poisoned(_))));
    assert!(notify.recv().expect("the hook is called").contains("injected sync failure"));
    assert!(
        matches!(append(&log, 1), Err(LogError::Poisoned(_))),
        "the log stays poisoned although the disk works again"
    );
    assert!(matches!(log.read(0..1, 1), Err(LogError::Poisoned(_))));
    assert_eq!(driver.step(), Step::Stopped);
    assert!(notify.try_recv().is_err(), "the hook is called once");
}

#[test]
fn a_torn_batch_that_confirms_corruption_is_kept_until_the_quarantine_is_durable() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let (walog, mut driver) = Walog::open_driven(Arc::new(StdFs), dir.path(), options()).expect("opens");
    for index in 0..2 {
        walog.group(GroupId(1)).append(vec![entry(index)], Box::new(|result| result.expect("append")));
        driver.step();
    }
    drop((walog, driver));
    // Corrupt both bodies. The second header confirms the first batch, and the second batch looks torn.
    let path = dir.path().join("segment-0000000000000001.log");
    let mut bytes = std::fs::read(&path).expect("read");
    for at in [8192 + 500, 12288 + 500] {
        bytes[at] ^= 4;
    }
    std::fs::write(&path, bytes).expect("write");
    // The process dies after recovery's writes, before a new segment records the quarantine.
    let fs = FailingDisk { fails_in: Arc::new(AtomicU64::new(2)), ..FailingDisk::default() };
    Walog::open(Arc::new(fs), dir.path(), options()).expect_err("the second sync fails");

    let quarantined = open(dir.path()).quarantined();
    assert_eq!(quarantined.iter().map(|q| q.group).collect::<Vec<_>>(), vec![Some(GroupId(1))]);
}

#[test]
fn a_failure_to_create_a_file_makes_the_log_full_until_space_returns() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let fs = FailingDisk::default();
    let (walog, mut driver) = Walog::open_driven(Arc::new(fs.clone()), dir.path(), options()).expect("opens");
    while walog.stats().spares < 3 {
        assert_ne!(driver.idle(), Step::Stopped);
    }
    fs.names_full.store(true, Ordering::SeqCst);
    let log = walog.group(GroupId(1));
    let rejected = (0..1000).find_map(|index| {
        let (done, result_rx) = done();
        log.append(vec![entry(index)], done);
        assert_ne!(driver.step(), Step::Stopped);
        result_rx.recv().expect("the replica responds").err().map(|error| (index, error))
    });
    let Some((index, LogError::Full(_))) = rejected else { panic!("{rejected:?}") };
    fs.names_full.store(false, Ordering::SeqCst);
    while walog.stats().spares < 3 {
        assert_ne!(driver.idle(), Step::Stopped);
    }
    log.append(vec![entry(index)], Box::new(|result| result.expect("append")));
    assert_eq!(driver.step(), Step::Wrote);
}

#[test]
fn a_log_with_a_spare_for_entries_is_not_reported_as_full() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let fs = FailingDisk::default();
    let (walog, mut driver) = Walog::open_driven(Arc::new(fs.clone()), dir.path(), options()).expect("opens");
    while walog.stats().spares < 3 {
        assert_ne!(driver.idle(), Step::Stopped);
    }
    fs.full.store(true, Ordering::SeqCst);
    let log = walog.group(GroupId(1));
    let many = (0..12).map(|index| Entry { id: id(index), kind: 3, body: Bytes::from(vec![0; 16 << 10]) });
    let (notify, result_rx) = done();
    log.append_reserved(many.collect(), notify);
    assert!(
        matches!(result_rx.recv().expect("the replica responds"), Err(LogError::Full(_))),
        "more than the spares hold"
    );
    assert_eq!(log.check_space(), Ok(()), "smaller appends still fit");
}

/// Returns a log on a full disk whose last block holds a purge of all entries, and the next index.
fn purged_in_the_last_block(dir: &Path, fs: &FailingDisk) -> (Walog, Driver, u64) {
    let (walog, mut driver) = Walog::open_driven(Arc::new(fs.clone()), dir, options()).expect("opens");
    while walog.stats().spares < 3 {
        assert_ne!(driver.idle(), Step::Stopped);
    }
    fs.full.store(true, Ordering::SeqCst);
    let log = walog.group(GroupId(1));
    let index = (0..1000).find(|index| {
        let (done, result_rx) = done();
        log.append(vec![entry(*index)], done);
        driver.step();
        result_rx.recv().expect("the replica responds").is_err()
    });
    let index = index.expect("the log gets full");
    // Only the two reserved segments have blocks left, 15 each.
    for nth in 0..29u32 {
        log.save_vote(Bytes::from(nth.to_le_bytes().to_vec()), Box::new(|result| result.expect("vote")));
        driver.step();
    }
    log.purge(id(index - 1), Box::new(|result| result.expect("purge")));
    driver.step();
    let (voted, result_rx) = done();
    log.save_vote(Bytes::from_static(b"one too many"), voted);
    assert!(matches!(result_rx.recv().expect("the replica responds"), Err(LogError::Full(_))), "{:?}", walog.stats());
    (walog, driver, index)
}

#[test]
fn a_purge_in_the_last_block_of_a_full_disk_frees_the_log() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let fs = FailingDisk::default();
    let (walog, mut driver, index) = purged_in_the_last_block(dir.path(), &fs);
    for _ in 0..3 {
        assert_ne!(driver.idle(), Step::Stopped);
    }
    walog.group(GroupId(1)).append(vec![entry(index)], Box::new(|result| result.expect("append")));
    assert_eq!(driver.step(), Step::Wrote);
}

#[test]
fn a_purge_in_the_last_block_of_a_full_disk_frees_the_log_after_a_restart() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let fs = FailingDisk::default();
    let (walog, driver, index) = purged_in_the_last_block(dir.path(), &fs);
    drop((walog, driver));
    let (walog, mut driver) = Walog::open_driven(Arc::new(fs), dir.path(), options()).expect("opens");
    assert_ne!(driver.idle(), Step::Stopped);
    walog.group(GroupId(1)).append(vec![entry(index)], Box::new(|result| result.expect("append")));
    assert_eq!(driver.step(), Step::Wrote);
}
