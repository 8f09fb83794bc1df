//! The handle of a whole log: opening, closing and statistics.

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;

use anabranch_runtime::fs::Fs;
use anabranch_types::GroupId;
use parking_lot::{Condvar, Mutex};

use crate::cache::Cache;
use crate::config::Options;
use crate::disk::{Disk, Prepared};
use crate::entry::Quarantine;
use crate::error::OpenError;
use crate::group_log::GroupLog;
use crate::read_only::ReadOnlyFs;
use crate::recovery::{Recovered, recover, recover_read_only};
use crate::shared::{Class, Shared};
use crate::state::State;
use crate::stats::{Counters, Space, Stats};
use crate::writer::{Driver, Step};

/// One log on one disk, shared by all replicas there. Clones are handles to the same log.
#[derive(Clone)]
pub struct Walog {
    pub(crate) shared: Arc<Shared>,
    thread: Arc<Mutex<Option<JoinHandle<()>>>>,
}

impl Walog {
    /// Opens or creates the log in `dir` and starts its writer thread. Reads the whole log.
    ///
    /// # Errors
    /// If the disk fails, the format is newer, or no segment has a readable header. Other corruption is not an error;
    /// see [`Walog::quarantined`].
    pub fn open(fs: Arc<dyn Fs>, dir: &Path, options: Options) -> Result<Walog, OpenError> {
        let (walog, driver) = Self::assemble(fs, dir, options, true)?;
        let thread = std::thread::Builder::new().name("walog-writer".to_owned()).spawn(move || driver.run());
        let thread =
            thread.map_err(|source| OpenError::Io { action: "start a thread for", path: dir.to_owned(), source })?;
        *walog.thread.lock() = Some(thread);
        Ok(walog)
    }

    /// Like [`Walog::open`], but the caller drives the writer. For simulations.
    ///
    /// # Errors
    /// Those of [`Walog::open`].
    pub fn open_driven(fs: Arc<dyn Fs>, dir: &Path, options: Options) -> Result<(Walog, Driver), OpenError> {
        Self::assemble(fs, dir, options, false)
    }

    /// Opens the log of a stopped node for reading, and changes no file. Returns the corruption that it has found. A
    /// corrupt group is not quarantined. It has [`GroupLog::holes`], or ends where its entries become uncertain.
    ///
    /// # Errors
    /// Those of [`Walog::open`].
    pub fn open_read_only(dir: &Path) -> Result<(Walog, Vec<Quarantine>), OpenError> {
        let options = Options::default();
        let mut recovered = recover_read_only(dir, &options)?;
        let groups = recovered.groups.values_mut().filter_map(|group| group.quarantine.take());
        let corrupt = groups.chain(recovered.unknown.take()).collect();
        let walog = Self::of(recovered, Arc::new(ReadOnlyFs), dir, options, false);
        walog.shared.state.lock().closing = true;
        walog.shared.state.lock().is_read_only = true;
        Ok((walog, corrupt))
    }

    fn assemble(fs: Arc<dyn Fs>, dir: &Path, options: Options, threaded: bool) -> Result<(Walog, Driver), OpenError> {
        options.check()?;
        let recovered = recover(&*fs, dir, &options)?;
        let fresh = recovered.segments.is_empty();
        let needs_witness = !recovered.skips_witness;
        let walog = Self::of(recovered, fs, dir, options, threaded);
        walog.shared.state.lock().witness_due = needs_witness;
        let mut driver = Driver { shared: Arc::clone(&walog.shared) };
        first_batch(&walog.shared, &mut driver, fresh)?;
        Ok((walog, driver))
    }

    fn of(recovered: Recovered, fs: Arc<dyn Fs>, dir: &Path, options: Options, threaded: bool) -> Walog {
        let options = Arc::new(options);
        let mut disk = Disk::new(fs, dir, Arc::clone(&options), recovered.salt, recovered.spares.clone());
        disk.resume(recovered.durable.segment, recovered.head_file.clone(), recovered.next_batch - 1);
        let state = Mutex::new(State::recovered(recovered, Arc::clone(&options)));
        let syncs = disk.syncs();
        let disk = Mutex::new(disk);
        let dir = dir.to_owned();
        let work = Condvar::new();
        let queue_space = Condvar::new();
        let shared = Arc::new(Shared { state, disk, syncs, work, queue_space, threaded, options, dir });
        Walog { shared, thread: Arc::new(Mutex::new(None)) }
    }

    /// The handle of one group. A group that was never written to is empty.
    #[must_use]
    pub fn group(&self, group: GroupId) -> GroupLog {
        GroupLog { shared: Arc::clone(&self.shared), group }
    }

    /// The groups that the log knows, quarantined ones included.
    #[must_use]
    pub fn groups(&self) -> Vec<GroupId> {
        self.shared.state.lock().groups.keys().copied().collect()
    }

    /// The corruption found when the log was opened.
    ///
    /// A replicated group is re-added under a new replica id and then removed here with [`GroupLog::remove`]. An
    /// unreplicated group fails to open and prints the quarantine, which names the file.
    #[must_use]
    pub fn quarantined(&self) -> Vec<Quarantine> {
        let state = self.shared.state.lock();
        state.groups.values().filter_map(|group| group.fault().cloned()).chain(state.unknown.clone()).collect()
    }

    /// The segments that are corrupt, even if nothing is lost, or that hold frames of a quarantined group.
    #[must_use]
    pub fn suspect_files(&self) -> Vec<String> {
        let state = self.shared.state.lock();
        state.segments.iter().filter(|(_, segment)| segment.keep).map(|(number, _)| State::file_name(*number)).collect()
    }

    #[must_use]
    pub fn stats(&self) -> Stats {
        let state = self.shared.state.lock();
        let oldest = state.segments.keys().next().copied();
        let pins = |group: &crate::group::Group| group.slots().next().map(|slot| slot.place.segment) == oldest;
        Stats {
            counters: state.counters,
            segments: state.segments.len(),
            spares: state.spares_ready,
            disk_bytes: state.disk_bytes(),
            queued_bytes: state.queued_bytes,
            cached_bytes: state.cache.bytes(),
            space: state.full.clone().map_or(Space::Writable, |reason| Space::Full { reason }),
            pinning: state.groups.iter().filter(|(_, group)| pins(group)).map(|(id, _)| *id).collect(),
            poisoned: state.poisoned.clone(),
        }
    }

    /// The disk space that the log leaves free, given its current number of groups.
    #[must_use]
    pub fn keep_free_bytes(&self) -> u64 {
        self.shared.state.lock().keep_free_bytes()
    }

    /// Sets whether the disk is low on space. If it is, the writer soon deletes all spares beyond the reserve.
    pub fn set_low_on_space(&self, short: bool) {
        let mut state = self.shared.state.lock();
        state.low_on_space = short;
        // Wake the writer only if it has work, because a wakeup restarts its retry timer.
        if state.has_surplus_spare() {
            self.shared.work.notify_all();
        }
    }

    /// Makes all accepted requests durable, confirms the last batch and stops the writer. Later requests fail.
    pub fn close(self) {
        self.shared.state.lock().closing = true;
        self.shared.work.notify_all();
        self.shared.queue_space.notify_all();
        if let Some(thread) = self.thread.lock().take() {
            // A writer that panicked has already poisoned the log and completed all requests.
            let _panicked = thread.join();
        }
    }
}

/// Writes a witness, which confirms the recovered batches, persists any quarantine and checks that the disk accepts
/// writes. An existing log opens even if the disk is full.
fn first_batch(shared: &Shared, driver: &mut Driver, fresh: bool) -> Result<(), OpenError> {
    let failed = |reason: String| OpenError::Io {
        action: "write to",
        path: shared.dir.clone(),
        source: std::io::Error::other(reason),
    };
    let mut disk = shared.disk.lock();
    while fresh && disk.spares() < 1 {
        match shared.prepare_spare(&mut disk, Class::Entries) {
            Ok(Prepared::Ready) => {}
            Ok(Prepared::Full(reason)) => return Err(failed(reason)),
            Err(error) => return Err(failed(error.to_string())),
        }
    }
    drop(disk);
    match driver.idle() {
        Step::Wrote | Step::Idle => Ok(()),
        Step::Stopped => Err(failed(shared.state.lock().poisoned.clone().unwrap_or_default())),
    }
}

impl State {
    fn recovered(recovered: Recovered, options: Arc<Options>) -> Self {
        Self {
            groups: recovered.groups,
            unknown: recovered.unknown,
            segments: recovered.segments,
            head: recovered.head,
            cursor: recovered.cursor,
            pending: VecDeque::new(),
            queued_bytes: 0,
            next_batch: recovered.next_batch,
            synced: recovered.next_batch - 1,
            durable: recovered.durable,
            confirmed_segment: recovered.confirmed_segment,
            released_unconfirmed: BTreeMap::new(),
            spares_ready: recovered.spares.len(),
            low_on_space: false,
            erase_below: 0,
            reuse_from: 0,
            full: None,
            poisoned: None,
            is_read_only: false,
            closing: false,
            closed: false,
            witness_due: false,
            cache: Cache::default(),
            counters: Counters::default(),
            busy: None,
            salt: recovered.salt,
            buffers: Vec::new(),
            options,
        }
    }
}

impl std::fmt::Debug for Walog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let groups: BTreeMap<_, _> =
            self.shared.state.lock().groups.iter().map(|(id, group)| (*id, group.state())).collect();
        f.debug_struct("Walog").field("dir", &self.shared.dir).field("groups", &groups).finish()
    }
}
