//! The log's file system, on turmoil's simulated disk.
//!
//! The node can crash at any operation. A power cut loses unsynced data and tears the write in progress. A process
//! death loses nothing that was written. The disk can also be full, fail a sync, or corrupt the log before it is
//! opened.

use anabranch_runtime::fs::{File, Fs};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::fmt;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use turmoil::fs::shim::std::fs as disk;

/// The log starts each batch on a page boundary.
const PAGE_BYTES: usize = 4096;
const SECTOR_BYTES: usize = 512;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CrashKind {
    /// The page cache survives.
    ProcessDeath,
    /// Unsynced data may be partly or completely lost.
    PowerCut,
}

/// The state of an injected sync failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sync {
    Works,
    WillFail,
    /// A sync has failed. Its data may be lost, and the node must exit.
    Failed,
}

/// The state of injected log corruption.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Corruption {
    None,
    /// The log will be corrupted when it is next opened.
    Due,
    Done,
}

/// A batch in a log segment. See docs/internals/formats/storage.md#the-shared-log.
struct Batch {
    ordinal: u64,
    segment: PathBuf,
    from: usize,
    bytes: usize,
}

/// One node's disk, which survives restarts. Clones share it.
#[derive(Clone)]
pub struct SimulatedDisk(Arc<Mutex<State>>);

struct State {
    rng: StdRng,
    /// The scheduled crash, and the number of modifying operations before it.
    ends: Option<(CrashKind, u32)>,
    /// The crash has happened, so every operation fails.
    crashed: bool,
    /// Files cannot grow.
    full: bool,
    /// Writes do not complete.
    hangs: bool,
    sync: Sync,
    corruption: Corruption,
    /// Directories that hold files.
    dirs: Vec<PathBuf>,
}

impl SimulatedDisk {
    pub fn new(seed: u64) -> Self {
        let rng = StdRng::seed_from_u64(seed);
        SimulatedDisk(Arc::new(Mutex::new(State {
            rng,
            ends: None,
            crashed: false,
            full: false,
            hangs: false,
            sync: Sync::Works,
            corruption: Corruption::None,
            dirs: Vec::new(),
        })))
    }

    /// Schedules a crash after `calls` more modifying operations.
    pub fn crash_after(&self, end: CrashKind, calls: u32) {
        self.0.lock().ends = Some((end, calls));
    }

    /// Whether the scheduled crash has happened.
    pub fn has_crashed(&self) -> bool {
        self.0.lock().crashed
    }

    /// Whether the node must exit, because it crashed or a sync failed.
    pub fn is_failed(&self) -> bool {
        let state = self.0.lock();
        state.crashed || state.sync == Sync::Failed
    }

    pub fn fail_next_sync(&self) {
        self.0.lock().sync = Sync::WillFail;
    }

    /// Sets whether files are prevented from growing.
    pub fn set_full(&self, full: bool) {
        self.0.lock().full = full;
    }

    /// Blocks writes until the node restarts.
    pub fn hang(&self) {
        self.0.lock().hangs = true;
    }

    /// Whether writers have to wait.
    pub fn hangs(&self) -> bool {
        self.0.lock().hangs
    }

    /// Corrupts the log when it is next opened.
    pub fn corrupt_log(&self) {
        self.0.lock().corruption = Corruption::Due;
    }

    /// Replaces the disk, which cancels any corruption.
    pub fn replace(&self) {
        self.0.lock().corruption = Corruption::None;
    }

    /// Applies any pending corruption to the log in `dir`, and returns whether that log is corrupt.
    ///
    /// The last batch is spared, because corruption there looks like a torn write.
    ///
    /// # Errors
    /// An I/O error.
    pub fn is_corrupt(&self, dir: &Path) -> io::Result<bool> {
        let mut state = self.0.lock();
        if state.corruption == Corruption::Due && state.dirs.iter().any(|known| known == dir) {
            let batches = batches(dir)?;
            let last = batches.iter().map(|batch| batch.ordinal).max().unwrap_or_default();
            let proven: Vec<Batch> = batches.into_iter().filter(|batch| batch.ordinal < last).collect();
            state.corruption = Corruption::None;
            if !proven.is_empty() {
                let nth = state.rng.random_range(0..proven.len());
                state.corrupt_batch(&proven[nth])?;
                state.corruption = Corruption::Done;
            }
        }
        Ok(state.corruption == Corruption::Done)
    }

    /// Resets the disk's state for a restart. The files remain.
    pub fn restart(&self) {
        let mut state = self.0.lock();
        (state.ends, state.crashed, state.hangs, state.sync) = (None, false, false, Sync::Works);
    }
}

fn crashed() -> io::Error {
    io::Error::other("simulated crash")
}

fn is_full() -> io::Error {
    io::Error::from(io::ErrorKind::StorageFull)
}

impl State {
    /// Counts an operation and returns the crash if it is due now.
    ///
    /// # Errors
    /// The node has already crashed.
    fn crash_if_due(&mut self) -> io::Result<Option<CrashKind>> {
        if self.crashed {
            return Err(crashed());
        }
        match &mut self.ends {
            Some((end, 0)) => {
                self.crashed = true;
                Ok(Some(*end))
            }
            Some((_, left)) => {
                *left -= 1;
                Ok(None)
            }
            None => Ok(None),
        }
    }

    /// Flips a few bits of the batch, and sometimes zeroes a page.
    fn corrupt_batch(&mut self, batch: &Batch) -> io::Result<()> {
        let file = disk::OpenOptions::new().read(true).write(true).open(&batch.segment)?;
        if self.rng.random_bool(0.3) {
            let page = self.rng.random_range(0..batch.bytes.div_ceil(PAGE_BYTES));
            file.write_all_at(&[0; PAGE_BYTES], (batch.from + page * PAGE_BYTES) as u64)?;
        }
        for _ in 0..self.rng.random_range(1..=8) {
            let at = (batch.from + self.rng.random_range(0..batch.bytes)) as u64;
            let mut byte = [0];
            file.read_exact_at(&mut byte, at)?;
            file.write_all_at(&[byte[0] ^ (1 << self.rng.random_range(0..8))], at)?;
        }
        tracing::info!(segment = %batch.segment.display(), ordinal = batch.ordinal, "corrupted a batch");
        file.sync_all()
    }

    /// Runs an atomic operation. If the crash is due, it takes effect with probability 0.5.
    fn all_or_nothing(&mut self, call: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let Some(end) = self.crash_if_due()? else { return call() };
        if self.rng.random_bool(0.5) {
            call()?;
        }
        self.after_last_call(end)
    }

    /// Completes a crash. After a process death the kernel still flushes the page cache.
    fn after_last_call(&self, end: CrashKind) -> io::Result<()> {
        if end == CrashKind::ProcessDeath {
            for dir in &self.dirs {
                for entry in disk::read_dir(dir)?.collect::<io::Result<Vec<_>>>()? {
                    disk::File::open(entry.path())?.sync_all()?;
                }
                disk::sync_dir(dir)?;
            }
        }
        Err(crashed())
    }
}

/// Finds the batches by their magic bytes, including those in recycled segments.
fn batches(dir: &Path) -> io::Result<Vec<Batch>> {
    let mut batches = Vec::new();
    for segment in disk::read_dir(dir)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()? {
        let content = disk::read(&segment)?;
        for (page, begin) in
            content.as_chunks::<PAGE_BYTES>().0.iter().enumerate().filter(|(_, page)| page.starts_with(b"WBAT"))
        {
            let number = |at: usize, bytes: usize| {
                begin[at..at + bytes].iter().rev().fold(0, |sum, byte| sum << 8 | u64::from(*byte))
            };
            let (from, bytes) = (page * PAGE_BYTES, (number(8, 4) as usize).min(content.len() - page * PAGE_BYTES));
            batches.push(Batch { ordinal: number(16, 8), segment: segment.clone(), from, bytes: bytes.max(1) });
        }
    }
    batches.sort_by(|one, other| (one.ordinal, &one.segment).cmp(&(other.ordinal, &other.segment)));
    Ok(batches)
}

impl Fs for SimulatedDisk {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let open = || disk::OpenOptions::new().read(true).write(true).create_new(true).open(path).map(drop);
        self.0.lock().all_or_nothing(open)?;
        self.open(path)
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        if self.has_crashed() {
            return Err(crashed());
        }
        let inner = disk::OpenOptions::new().read(true).write(true).open(path)?;
        Ok(Arc::new(SimulatedFile { inner, path: path.to_owned(), disk: self.clone() }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.lock().all_or_nothing(|| disk::rename(from, to))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        // Otherwise turmoil would apply a removed file's unsynced writes to the next file with that name.
        let flush_and_remove = || disk::File::open(path)?.sync_data().and_then(|()| disk::remove_file(path));
        self.0.lock().all_or_nothing(flush_and_remove)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.0.lock();
        state.all_or_nothing(|| disk::create_dir_all(dir))?;
        if !state.dirs.iter().any(|known| known == dir) {
            state.dirs.push(dir.to_owned());
        }
        Ok(())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let entries = disk::read_dir(dir)?.collect::<io::Result<Vec<_>>>()?;
        let mut names: Vec<String> =
            entries.iter().map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
        names.sort();
        Ok(names)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.0.lock().all_or_nothing(|| disk::sync_dir(dir))
    }

    fn available_bytes(&self, _dir: &Path) -> io::Result<u64> {
        Ok(if self.0.lock().full { 0 } else { 1 << 40 })
    }
}

struct SimulatedFile {
    inner: disk::File,
    path: PathBuf,
    disk: SimulatedDisk,
}

impl fmt::Debug for SimulatedFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.path.display())
    }
}

impl File for SimulatedFile {
    fn read_at(&self, position: u64, buffer: &mut [u8]) -> io::Result<()> {
        if self.disk.has_crashed() {
            return Err(crashed());
        }
        self.inner.read_exact_at(buffer, position)
    }

    fn write_at(&self, position: u64, bytes: &[u8]) -> io::Result<()> {
        let mut state = self.disk.0.lock();
        if state.full && position + bytes.len() as u64 > self.inner.metadata()?.len() {
            return Err(is_full());
        }
        let end = state.crash_if_due()?;
        // A dying process completes whole pages. After a power cut, turmoil tears the write.
        let pages = bytes.len() / PAGE_BYTES;
        let pages = if end == Some(CrashKind::ProcessDeath) { state.rng.random_range(0..=pages) } else { pages };
        let (mut rest, mut at) = (&bytes[..(pages * PAGE_BYTES).min(bytes.len())], position);
        if end.is_none() {
            rest = bytes;
        }
        // turmoil keeps or drops each write independently, so any subset of these pieces may survive.
        while !rest.is_empty() {
            let sectors = state.rng.random_range(1..6);
            let piece = if end.is_none() { rest.len() } else { SECTOR_BYTES * sectors };
            let (now, later) = rest.split_at(piece.min(rest.len()));
            self.inner.write_all_at(now, at)?;
            at += now.len() as u64;
            rest = later;
        }
        end.map_or(Ok(()), |end| state.after_last_call(end))
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut state = self.disk.0.lock();
        if state.sync == Sync::WillFail {
            state.sync = Sync::Failed;
            return Err(io::Error::other("simulated sync failure"));
        }
        state.all_or_nothing(|| self.inner.sync_data())
    }

    fn allocate(&self, bytes: u64) -> io::Result<()> {
        let from = self.byte_len()?;
        let mut state = self.disk.0.lock();
        if state.full && bytes > from {
            return Err(is_full());
        }
        // Not synced, so a power cut may undo the growth.
        state.all_or_nothing(|| self.inner.write_all_at(&vec![0u8; bytes.saturating_sub(from) as usize], from))
    }

    fn set_len(&self, bytes: u64) -> io::Result<()> {
        self.disk.0.lock().all_or_nothing(|| self.inner.set_len(bytes))
    }

    fn byte_len(&self) -> io::Result<u64> {
        Ok(self.inner.metadata()?.len())
    }
}
