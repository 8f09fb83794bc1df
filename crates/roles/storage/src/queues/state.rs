//! Connects the state of a replica's queues to its store.

use crate::error::OpenError;
use crate::shared_state::SharedState;
use anabranch_consensus::MachineError;
use anabranch_queue::{Queues, ROWS_FROM, ROWS_TO, RowChange};
use anabranch_shard::{FROZEN_OUTCOME, ShardSet};
use anabranch_store::{Batch, Direction, Family, Store};
use bytes::Bytes;
use std::ops::ControlFlow;

pub(crate) fn load(store: &dyn Store) -> Result<Queues, OpenError> {
    let mut queues = Queues::default();
    let mut loaded = Ok(());
    store.scan(Family::Meta, ROWS_FROM, ROWS_TO, Direction::Ascending, &mut |key, value| {
        loaded = queues.load_row(key, value);
        if loaded.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    loaded.map(|()| queues).map_err(|error| OpenError::Rows(error.to_string()))
}

/// Applies a committed entry, adds its rows to `batch`, and returns its outcome.
pub(crate) fn apply(shared: &SharedState, index: u64, entry: &[u8], batch: &mut Batch) -> Result<Bytes, MachineError> {
    let state = shared.state.read();
    if state.frozen_for().is_some() {
        return Ok(Bytes::from_static(FROZEN_OUTCOME));
    }
    let mut changes = Vec::new();
    let outcome =
        shared.queues.write().apply(index, entry, |stream, shard| state.has_moved(stream, shard), &mut changes);
    write(changes, batch);
    outcome.map(Bytes::from).map_err(|error| MachineError(format!("log entry {index}: {error}")))
}

/// Call it while the shards' state is locked, so that no reader sees a shard without its progress.
pub(crate) fn remove_shards(shared: &SharedState, shards: &ShardSet, batch: &mut Batch) {
    let mut changes = Vec::new();
    shared.queues.write().remove_shards(shards, &mut changes);
    write(changes, batch);
}

fn write(changes: Vec<RowChange>, batch: &mut Batch) {
    for (key, value) in changes {
        match value {
            Some(value) => batch.put(Family::Meta, &key, &value),
            None => batch.delete(Family::Meta, &key),
        }
    }
}
