//! The coordination state of a replica, and its rows in the store.

use crate::error::OpenError;
use anabranch_consensus::MachineError;
use anabranch_coordination::{ROWS_FROM, ROWS_TO, State};
use anabranch_store::{Batch, Direction, Family, Store};
use bytes::Bytes;
use parking_lot::{RwLock, RwLockReadGuard};
use std::ops::ControlFlow;
use tokio::sync::{Notify, watch};

/// Written only by the group's state machine. It is empty in a data group.
pub(crate) struct CoordinationState {
    state: RwLock<State>,
    write_finished: Notify,
    lease_revision: watch::Sender<u64>,
}

impl CoordinationState {
    pub fn load(store: &dyn Store) -> Result<Self, OpenError> {
        let mut state = State::default();
        let mut loaded = Ok(());
        store.scan(Family::Meta, ROWS_FROM, ROWS_TO, Direction::Ascending, &mut |key, value| {
            loaded = state.load_row(key, value);
            if loaded.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        loaded.map_err(|error| OpenError::Rows(error.to_string()))?;
        Ok(CoordinationState {
            lease_revision: watch::Sender::new(state.leases().revision()),
            state: RwLock::new(state),
            write_finished: Notify::new(),
        })
    }

    /// Applies a committed entry, adds its rows to `batch`, and returns its outcome.
    pub fn apply(&self, log_index: u64, entry: &[u8], batch: &mut Batch) -> Result<Bytes, MachineError> {
        let mut changes = Vec::new();
        let outcome = self.state.write().apply(log_index, entry, &mut changes);
        self.write_finished.notify_waiters();
        for (key, value) in changes {
            match value {
                Some(value) => batch.put(Family::Meta, &key, &value),
                None => batch.delete(Family::Meta, &key),
            }
        }
        let revision = self.read().leases().revision();
        self.lease_revision.send_if_modified(|published| std::mem::replace(published, revision) != revision);
        outcome.map_err(|error| MachineError(format!("log entry {log_index}: {error}")))
    }

    /// Runs a short read. It waits for an apply without blocking the thread.
    pub async fn with<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        loop {
            let write_finished = self.write_finished.notified();
            if let Some(state) = self.state.try_read() {
                return read(&state);
            }
            write_finished.await;
        }
    }

    /// Blocks during an apply, so it is only for the blocking pool.
    pub fn read(&self) -> RwLockReadGuard<'_, State> {
        self.state.read()
    }

    /// Wakes when an assignment may have changed. Checkpoints and table writes do not wake it.
    pub fn lease_revisions(&self) -> watch::Receiver<u64> {
        self.lease_revision.subscribe()
    }
}
