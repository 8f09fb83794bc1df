//! State shared by the log's handles and its writer. Lock order: `disk`, then `state`.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anabranch_runtime::fs::File;
use bytes::BytesMut;
use parking_lot::{Condvar, Mutex, MutexGuard};

use crate::config::Options;
use crate::disk::{Bounds, Disk, DiskError, Prepared};
use crate::error::LogError;
use crate::format::frame::frame_bytes;
use crate::format::layout::{Location, SEGMENT_START, whole_blocks};
use crate::group::Group;
use crate::stall::SyncCount;
use crate::state::{Batch, Completion, State};

/// Batch buffers kept for reuse. One is filled while the other is written.
const BUFFERS_KEPT: usize = 2;

pub(crate) struct Shared {
    pub state: Mutex<State>,
    pub disk: Mutex<Disk>,
    /// Readable while a stalled writer holds `disk`.
    pub syncs: SyncCount,
    /// Signalled when a batch is pending or the log is closing.
    pub work: Condvar,
    /// Signalled when a batch was written, which frees queue space.
    pub queue_space: Condvar,
    /// A thread drains the queue, so appends may wait for it.
    pub threaded: bool,
    pub options: Arc<Options>,
    pub dir: PathBuf,
}

/// The class of a request, which decides how much of the reserve it may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Class {
    /// New entries. They may not use the reserve.
    Entries,
    /// Entries that were already admitted. They may use the reserve except for its last segment, which is kept for
    /// requests that free space.
    Reserved,
    /// Votes, truncations, purges, removals, and the witnesses that confirm a purge. They never wait for the queue.
    /// Once the reserve is used up, they may exceed the quota and use the space kept free, because only they can shrink
    /// the log.
    Control,
}

impl Class {
    /// The spares that this class must leave unused.
    fn reserve(self, options: &Options) -> usize {
        match self {
            Self::Entries => options.reserved_segments as usize,
            Self::Reserved => options.reserved_segments.saturating_sub(1) as usize,
            Self::Control => 0,
        }
    }

    /// The limits on creating a segment for this class.
    fn bounds(self, state: &State) -> Bounds {
        let quota_bytes = state.options.quota_bytes;
        let keep_free_bytes = state.keep_free_bytes();
        match self {
            Self::Entries | Self::Reserved => Bounds { quota_bytes, keep_free_bytes },
            Self::Control => Bounds { quota_bytes: u64::MAX, keep_free_bytes: 0 },
        }
    }

    fn waits_for_queue(self) -> bool {
        match self {
            Self::Entries | Self::Reserved => true,
            Self::Control => false,
        }
    }
}

impl Shared {
    /// Locks the state once there is space for frames with these body sizes. `prepare` registers the group.
    ///
    /// # Errors
    /// `Full` if no segment can be prepared, `Poisoned`, `Closed`, or the error of `prepare`.
    pub(crate) fn admit(
        &self,
        class: Class,
        body_bytes: &[u64],
        prepare: impl Fn(&mut State) -> Result<(), LogError>,
    ) -> Result<MutexGuard<'_, State>, LogError> {
        loop {
            let mut state = self.state.lock();
            state.usable()?;
            if class.waits_for_queue() && self.threaded {
                while state.queued_bytes > self.options.queue_bytes_max {
                    self.queue_space.wait(&mut state);
                    state.usable()?;
                }
            }

            prepare(&mut state)?;
            let rolls = state.rolls_for(body_bytes.iter().copied());
            if state.has_space(class, rolls) {
                return Ok(state);
            }

            drop(state);
            let mut disk = self.disk.lock();
            match self.prepare_spare(&mut disk, class) {
                Ok(Prepared::Ready) => {}
                Ok(Prepared::Full(reason)) => return Err(LogError::Full(reason)),
                Err(error) => return Err(self.poison(&error, Vec::new())),
            }
        }
    }

    /// Whether [`Shared::admit`] would block now. Concurrent requests may change the result.
    pub(crate) fn would_wait(&self, class: Class, body_bytes: impl Iterator<Item = u64>) -> bool {
        let state = self.state.lock();
        if state.usable().is_err() {
            return false;
        }
        let queued = self.threaded && class.waits_for_queue() && state.queued_bytes > self.options.queue_bytes_max;
        queued || !state.has_space(class, state.rolls_for(body_bytes))
    }

    /// Prepares a spare for `class` and records the outcome.
    pub(crate) fn prepare_spare(&self, disk: &mut Disk, class: Class) -> Result<Prepared, DiskError> {
        let (used_bytes, bounds) = {
            let state = self.state.lock();
            (state.disk_bytes(), class.bounds(&state))
        };
        let prepared = disk.prepare(used_bytes, bounds)?;
        let mut state = self.state.lock();
        match &prepared {
            Prepared::Ready => state.gained_spare(),
            // A spare may have become ready while this waited for the disk lock. Do not set `full` then, because no
            // later preparation would clear it.
            Prepared::Full(reason) => state.full = (!state.has_spare_for_entries()).then(|| reason.clone()),
        }
        Ok(prepared)
    }

    /// Marks the batch as durable and returns its completions in order.
    pub(crate) fn finish(&self, batch: Batch, file: Arc<dyn File>, took: Duration) -> Vec<Completion> {
        let completions = self.state.lock().finish(batch, file, took);
        self.queue_space.notify_all();
        completions
    }

    /// Poisons the log after a panic in the writer.
    pub(crate) fn poison_after_panic(&self, incomplete: Vec<Completion>) {
        let source = std::io::Error::other("the writer panicked");
        self.poison(&DiskError { action: "write", path: self.dir.clone(), source }, incomplete);
    }

    /// Fails every pending and future request.
    pub(crate) fn poison(&self, error: &DiskError, incomplete: Vec<Completion>) -> LogError {
        let reason = error.to_string();
        let (first, waiting) = {
            let mut state = self.state.lock();
            let first = state.poisoned.is_none();
            let reason = state.poisoned.get_or_insert(reason).clone();
            let waiting = std::mem::take(&mut state.pending);
            state.queued_bytes = 0;
            (first.then_some(reason), waiting)
        };

        self.queue_space.notify_all();
        self.work.notify_all();

        let failed = LogError::Poisoned(error.to_string());
        let completions = incomplete.into_iter().chain(waiting.into_iter().flat_map(|batch| batch.completions));
        for done in completions.filter_map(|completion| completion.done) {
            done(Err(failed.clone()));
        }
        if let (Some(reason), Some(hook)) = (first, &self.options.on_poison) {
            hook.call(&reason);
        }
        failed
    }

    /// Rejects bodies larger than the entry limit.
    pub(crate) fn check_size(&self, body_bytes: &[u64]) -> Result<(), LogError> {
        let bytes_max = self.options.entry_bytes_max;
        match body_bytes.iter().find(|bytes| frame_bytes(**bytes) > frame_bytes(bytes_max)) {
            Some(bytes) => Err(LogError::TooLarge { bytes: *bytes, bytes_max }),
            None => Ok(()),
        }
    }
}

impl State {
    /// Checks that the log still accepts requests.
    pub(crate) fn usable(&self) -> Result<(), LogError> {
        match (&self.poisoned, self.closed || self.closing) {
            (Some(reason), _) => Err(LogError::Poisoned(reason.clone())),
            (None, true) => Err(LogError::Closed),
            (None, false) => Ok(()),
        }
    }

    /// Whether frames that need `rolls` new segments may be placed now.
    fn has_space(&self, class: Class, rolls: usize) -> bool {
        if self.spares_ready >= rolls + class.reserve(&self.options) {
            return true;
        }
        match class {
            Class::Entries => false,
            // Otherwise they would fill the segments created for purges on a full disk.
            Class::Reserved => rolls == 0 && (self.full.is_none() || self.head_is_reserve()),
            Class::Control => rolls == 0,
        }
    }

    /// Whether the head segment began without spares ([`Options::saves_space`]).
    fn head_is_reserve(&self) -> bool {
        self.options.saves_space && self.head == 1
    }

    /// The number of spares that the writer keeps ready. A full log always wants them, because only they end that state.
    pub(crate) fn spares_due(&self) -> usize {
        let is_nearly_empty = self.head_is_reserve() && self.cursor.batch_start < self.cursor.segment_bytes / 4;
        if is_nearly_empty && self.full.is_none() { 0 } else { self.options.spares_wanted() }
    }

    /// Bytes of the segments that are still needed.
    pub(crate) fn kept_bytes(&self) -> u64 {
        self.segments.values().map(|segment| segment.bytes).sum()
    }

    /// See [`crate::GroupLog::is_under_pressure`].
    pub(crate) fn is_under_pressure(&self) -> bool {
        self.full.is_some()
            || self.kept_bytes() > self.options.quota_bytes / 2
            || self.index_bytes() > self.options.index_bytes
            || (self.options.saves_space && self.low_on_space && self.segments.len() > 1)
    }

    /// The durable bytes from `place` to the end of the log.
    pub(crate) fn bytes_since(&self, place: Location) -> u64 {
        if place >= self.durable {
            return 0;
        }
        let whole: u64 = self.segments.range(place.segment..self.durable.segment).map(|(_, whole)| whole.bytes).sum();
        (whole + self.durable.position).saturating_sub(place.position)
    }

    /// The memory used by the entry indexes of all groups, in bytes.
    pub(crate) fn index_bytes(&self) -> u64 {
        self.groups.values().map(Group::index_bytes).sum()
    }

    /// The disk space that new segments must leave free.
    pub(crate) fn keep_free_bytes(&self) -> u64 {
        self.options.keep_free_bytes + self.groups.len() as u64 * self.options.keep_free_bytes_per_group
    }

    pub(crate) fn gained_spare(&mut self) {
        self.spares_ready += 1;
        if self.has_spare_for_entries() {
            self.full = None;
        }
    }

    /// Whether a spare is ready in addition to the reserve.
    fn has_spare_for_entries(&self) -> bool {
        self.spares_ready > self.options.reserved_segments as usize
    }

    fn finish(&mut self, batch: Batch, file: Arc<dyn File>, took: Duration) -> Vec<Completion> {
        let Batch { ordinal, place, buffer, frames, completions } = batch;
        debug_assert_eq!(ordinal, self.synced + 1, "batches become durable in order (I1)");
        self.synced = ordinal;
        self.counters.syncs += 1;
        self.counters.sync_time += took;
        self.counters.frames += u64::from(frames);
        self.counters.bytes_written += buffer.len() as u64;

        self.durable = Location { position: place.position + buffer.len() as u64, ..place };
        if place.position > SEGMENT_START {
            self.confirmed_segment = place.segment;
        }
        let segment = self.segments.get_mut(&place.segment).expect("a segment stays while batches are written to it");
        if segment.file.is_none() {
            segment.file = Some(file);
            self.counters.segments_begun += 1;
        }

        self.release();
        for (number, count) in completions.iter().flat_map(|completion| &completion.released) {
            *self.released_unconfirmed.entry(*number).or_default() += count;
        }
        self.written(buffer);
        completions
    }

    /// Subtracts the entries released by the last durable batch from their segments' live counts.
    pub(crate) fn release(&mut self) {
        for (number, count) in std::mem::take(&mut self.released_unconfirmed) {
            let segment = self.segments.get_mut(&number).expect("a segment with live entries stays");
            assert!(segment.live >= count, "segment {number} has {} live entries, {count} released", segment.live);
            segment.live -= count;
        }
    }

    fn written(&mut self, buffer: BytesMut) {
        let waiting: usize = self.pending.iter().map(|batch| batch.buffer.len()).sum();
        self.queued_bytes = waiting as u64;
        if self.buffers.len() < BUFFERS_KEPT && buffer.len() as u64 <= whole_blocks(self.options.batch_bytes_max) {
            self.buffers.push(buffer);
        }
        self.evict();
    }
}
