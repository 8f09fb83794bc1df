//! Removes every byte that the log has written so far, including the stale bytes of recycled files.

use crate::cursor::Cursor;
use crate::disk::{DiskError, Prepared};
use crate::error::LogError;
use crate::shared::Class;
use crate::state::State;
use crate::walog::Walog;
use anabranch_types::GroupId;

impl Walog {
    /// Replaces the spares, and continues in a new segment. Groups with entries in older segments are under pressure
    /// until they have purged them, and those segments are then deleted. A restart forgets the request. Blocks.
    ///
    /// # Errors
    /// [`LogError`] if the disk has no space for one segment, or fails.
    pub fn begin_erasure(&self) -> Result<(), LogError> {
        let first_clean = {
            let disk = self.shared.disk.lock();
            self.shared.state.lock().reuse_from = u64::MAX;
            disk.next_spare()
        };
        let rolled = self.replace_spares_below(first_clean).and_then(|()| self.roll());
        let mut state = self.shared.state.lock();
        state.reuse_from = state.erase_below;
        rolled
    }

    /// Whether every segment from before [`Walog::begin_erasure`] is deleted or quarantined. Blocks.
    #[must_use]
    pub fn is_erased(&self) -> bool {
        // A segment leaves the state before its file is removed.
        let _disk = self.shared.disk.lock();
        let state = self.shared.state.lock();
        state.poisoned.is_none() && state.segments.range(..state.erase_below).next().is_none()
    }

    /// Takes one at a time, so that the writer continues and the reserve never shrinks.
    fn replace_spares_below(&self, first_clean: u64) -> Result<(), LogError> {
        loop {
            let mut disk = self.shared.disk.lock();
            self.shared.state.lock().usable()?;
            if disk.oldest_spare().is_none_or(|oldest| oldest >= first_clean) {
                return Ok(());
            }
            let is_needed = self.shared.state.lock().spares_ready <= self.shared.options.spares_wanted();
            if is_needed {
                self.check_prepared(self.shared.prepare_spare(&mut disk, Class::Control))?;
            }
            let mut state = self.shared.state.lock();
            let Some(left) = state.spares_ready.checked_sub(1) else { continue };
            state.spares_ready = left;
            drop(state);
            disk.remove_oldest_spare().map_err(|error| self.shared.poison(&error, Vec::new()))?;
            parking_lot::MutexGuard::unlock_fair(disk);
        }
    }

    fn roll(&self) -> Result<(), LogError> {
        let mut disk = self.shared.disk.lock();
        loop {
            self.check_prepared(self.shared.prepare_spare(&mut disk, Class::Control))?;
            let mut state = self.shared.state.lock();
            state.usable()?;
            if state.spares_ready > 0 {
                state.cursor = Cursor::NO_SEGMENT;
                state.witness();
                // Older segments go only after a second batch has confirmed the new roster.
                state.witness_due = true;
                state.erase_below = state.head;
                self.shared.work.notify_all();
                return Ok(());
            }
        }
    }

    fn check_prepared(&self, prepared: Result<Prepared, DiskError>) -> Result<(), LogError> {
        match prepared {
            Ok(Prepared::Ready) => Ok(()),
            Ok(Prepared::Full(reason)) => Err(LogError::Full(reason)),
            Err(error) => Err(self.shared.poison(&error, Vec::new())),
        }
    }
}

impl State {
    pub(crate) fn delays_erasure(&self, group: GroupId) -> bool {
        let oldest = self.groups.get(&group).and_then(|group| group.slots().next());
        oldest.is_some_and(|slot| slot.place.segment < self.erase_below)
    }
}
