//! The single writer: writes all pending requests, syncs once, and then completes them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use crate::disk::{Disk, DiskError, Prepared};
use crate::error::LogError;
use crate::shared::{Class, Shared};
use crate::state::{Batch, Completion};

/// How often an idle writer checks a full disk again.
const FULL_RETRY: Duration = Duration::from_secs(1);

/// Runs the writer step by step. Simulations use it to control when the disk is accessed. The writer thread uses the
/// same steps.
pub struct Driver {
    pub(crate) shared: Arc<Shared>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// The pending requests are durable and completed.
    Wrote,
    /// Nothing was pending.
    Idle,
    /// The log is poisoned.
    Stopped,
}

impl Driver {
    /// Writes and syncs each pending batch, then recycles unneeded segments. There is usually one batch, unless the
    /// requests cross a segment boundary or exceed [`crate::Options::batch_bytes_max`].
    pub fn step(&mut self) -> Step {
        let mut disk = self.shared.disk.lock();
        let batches = {
            let mut state = self.shared.state.lock();
            if state.poisoned.is_some() {
                return Step::Stopped;
            }
            state.take_pending()
        };
        if batches.is_empty() {
            return Step::Idle;
        }

        let mut in_progress = InProgress { shared: &self.shared, batches, completions: VecDeque::new() };
        while !in_progress.batches.is_empty() {
            if let Err(error) = self.write(&mut disk, &mut in_progress) {
                self.shared.poison(&error, in_progress.incomplete());
                return Step::Stopped;
            }
        }
        drop(in_progress);

        match self.housekeeping(&mut disk) {
            Ok(()) => Step::Wrote,
            Err(error) => {
                self.shared.poison(&error, Vec::new());
                Step::Stopped
            }
        }
    }

    /// Does the idle work: confirms the last batch with a witness and prepares segments.
    pub fn idle(&mut self) -> Step {
        if self.shared.state.lock().wants_witness() {
            match self.shared.admit(Class::Control, &[0], |_| Ok(())) {
                // A request may have arrived in the meantime. Its batch then confirms the last one instead.
                Ok(mut state) if state.wants_witness() => state.witness(),
                // There is no space for a witness, so release the entries without confirmation.
                Err(LogError::Full(_)) => self.shared.state.lock().release(),
                Ok(_) | Err(_) => {}
            }
        }
        match self.step() {
            Step::Idle => {}
            step @ (Step::Wrote | Step::Stopped) => return step,
        }
        let mut disk = self.shared.disk.lock();
        match self.housekeeping(&mut disk) {
            Ok(()) => Step::Idle,
            Err(error) => {
                self.shared.poison(&error, Vec::new());
                Step::Stopped
            }
        }
    }

    /// Makes the first batch durable and then completes its requests in order.
    fn write(&self, disk: &mut Disk, in_progress: &mut InProgress<'_>) -> Result<(), DiskError> {
        let Some(batch) = in_progress.batches.front_mut() else { return Ok(()) };
        // A direct write waits for the disk too, and so does the start of a segment.
        let timer = self.shared.options.on_sync.as_ref().map(|on_sync| (on_sync, on_sync.clock.monotonic()));
        let file = disk.write(batch)?;
        #[cfg(feature = "planted-bugs")]
        if self.shared.options.planted == Some(crate::planted::Bug::AckBeforeSync) {
            for done in batch.completions.iter_mut().filter_map(|completion| completion.done.take()) {
                done(Ok(()));
            }
        }
        disk.sync(batch, &*file)?;
        let took = timer.map_or(Duration::ZERO, |(on_sync, began)| {
            let took = on_sync.clock.monotonic().saturating_sub(began);
            (on_sync.hook)(took);
            took
        });

        if let Some(batch) = in_progress.batches.pop_front() {
            in_progress.completions = self.shared.finish(batch, file, took).into();
        }
        while let Some(completion) = in_progress.completions.pop_front() {
            if let Some(done) = completion.done {
                done(Ok(()));
            }
        }
        Ok(())
    }

    /// Recycles unneeded segments, deletes surplus spares and prepares the next spare.
    fn housekeeping(&self, disk: &mut Disk) -> Result<(), DiskError> {
        self.shared.state.lock().release_abandoned();
        while let Some((number, bytes, disposal)) = { self.shared.state.lock().take_unneeded_segment() } {
            let spares = disk.spares();
            disk.retire(number, bytes, disposal)?;
            let mut state = self.shared.state.lock();
            state.counters.segments_recycled += 1;
            if disk.spares() > spares {
                state.gained_spare();
            }
            // A purge can free many segments, and each takes a sync. Write the pending batch first: its step resumes
            // this loop.
            if !state.pending.is_empty() && state.spares_ready >= self.shared.options.spares_wanted() {
                break;
            }
        }

        while self.shared.state.lock().take_surplus_spare() {
            disk.remove_spare()?;
        }

        let spares_due = self.shared.state.lock().spares_due();
        if disk.spares() < spares_due {
            match self.shared.prepare_spare(disk, Class::Entries)? {
                Prepared::Ready | Prepared::Full(_) => {}
            }
        }
        Ok(())
    }

    /// Runs until the log is closed or poisoned.
    pub(crate) fn run(mut self) {
        let _guard = PoisonOnPanic(Arc::clone(&self.shared));
        loop {
            let timed_out = {
                let mut state = self.shared.state.lock();
                if state.poisoned.is_some() {
                    return;
                }
                if !state.pending.is_empty() || state.closing && state.last_witness() {
                    false
                } else if state.closing {
                    state.closed = true;
                    return;
                } else if state.witness_due && (state.full.is_none() || state.witness_fits()) {
                    self.shared.work.wait_for(&mut state, self.shared.options.witness_after).timed_out()
                } else if state.full.is_some() {
                    self.shared.work.wait_for(&mut state, FULL_RETRY).timed_out()
                } else if state.spares_ready < state.spares_due() || state.has_surplus_spare() {
                    true
                } else {
                    // An idle log holds no buffers.
                    state.buffers.clear();
                    self.shared.work.wait(&mut state);
                    false
                }
            };

            let step = if timed_out { self.idle() } else { self.step() };
            if step == Step::Stopped {
                return;
            }
        }
    }
}

/// Batches taken for writing whose requests have not completed yet.
struct InProgress<'a> {
    shared: &'a Shared,
    batches: VecDeque<Batch>,
    /// The remaining completions of a durable batch.
    completions: VecDeque<Completion>,
}

impl InProgress<'_> {
    fn incomplete(&mut self) -> Vec<Completion> {
        let batches = self.batches.drain(..).flat_map(|batch| batch.completions);
        self.completions.drain(..).chain(batches).collect()
    }
}

/// A panic in a callback or the writer must not leave other requests waiting forever.
impl Drop for InProgress<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let incomplete = self.incomplete();
            self.shared.poison_after_panic(incomplete);
        }
    }
}

/// Poisons the log on a panic while no batch is in progress.
struct PoisonOnPanic(Arc<Shared>);

impl Drop for PoisonOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.poison_after_panic(Vec::new());
        }
    }
}
