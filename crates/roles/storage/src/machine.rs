//! Applies committed entries to a data group's state and writes their effects to the store atomically.
//!
//! [`GroupState::apply`] computes the effects. The entries are already durable in the log, so the write is not synced.

use crate::codec::{write_last_rows, write_mutations};
use crate::coordination::CoordinationState;
use crate::digests::Digests;
use crate::error::OpenError;
use crate::queues;
use crate::read::waiters::Changes;
use crate::shared_state::{CurrentState, SharedState};
use crate::snapshot::ShardPages;
use anabranch_consensus::{AppliedState, CheckpointJob, Committed, FlushJob, Machine, MachineError, Pages, Payload};
use anabranch_shard::{BucketId, ChunkKey, Command, Effects, GroupState, ROWS_FROM, ROWS_TO, ShardNo};
use anabranch_store::{Batch, Direction, Family, Store, StoreError, StoreProvider};
use anabranch_types::Counter;
use bytes::Bytes;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A queue entry of this size changes about 3,000 records.
const QUICK_QUEUE_ENTRY_BYTES: usize = 48 << 10;
/// The weight of a chunk, an extent or a receipt. An async task then applies up to about 250 of them.
const ROW_WEIGHT_BYTES: usize = 512;
/// The weight of a record's identity. An async task then records up to about 4,000.
const ID_WEIGHT_BYTES: usize = 32;
/// The store gets a write once bundles have expanded to this size. Only a write waits for the memory budget.
const EXPANDED_BYTES_MAX: usize = 4 << 20;

/// The state of one data group.
pub struct ShardMachine {
    current: Arc<CurrentState>,
    applied: AppliedState,
    /// Both are `None` if the replica never receives snapshots.
    home: Option<Arc<dyn StoreProvider>>,
    pages: Option<Arc<ShardPages>>,
}

impl ShardMachine {
    /// Loads the state from `store`. `home` is where snapshots are installed.
    ///
    /// # Errors
    /// [`OpenError`] if the stored state cannot be read.
    pub fn open(store: Arc<dyn Store>, home: Option<Arc<dyn StoreProvider>>) -> Result<Self, OpenError> {
        let (state, applied) = load(store)?;
        let current = Arc::new(CurrentState::new(state));
        let pages = home.clone().map(|home| Arc::new(ShardPages::new(Arc::clone(&current), home)));
        Ok(ShardMachine { current, applied, home, pages })
    }

    pub(crate) fn current(&self) -> Arc<CurrentState> {
        Arc::clone(&self.current)
    }

    /// Applies `entries` with one write to the store.
    fn apply_batch(&mut self, entries: Vec<Committed>) -> Result<Vec<Bytes>, MachineError> {
        let mut outcomes = Vec::with_capacity(entries.len());
        let shared = self.current.load();
        let mut effects = Effects::new();
        let mut batch = Batch::new();
        let mut applied = self.applied.clone();
        let mut wakes_all = entries.iter().any(|entry| !matches!(entry.payload, Payload::Command(_)));
        let mut pins_command = false;
        let mut unshared_bytes = 0;
        let last = entries.last().map(|entry| entry.id);

        // Async threads read the shards' state, so its lock is not held during table work or an expansion.
        let mut state = None;
        for entry in entries {
            outcomes.push(match entry.payload {
                Payload::Blank => Bytes::new(),
                Payload::Membership(membership) => {
                    applied.membership = Some((entry.id, membership));
                    Bytes::new()
                }
                Payload::Command(command) if anabranch_coordination::is_entry(&command) => {
                    state = None;
                    unshared_bytes += command.len();
                    shared.coordination.apply(entry.id.index, &command, &mut batch)?
                }
                Payload::Command(command) if anabranch_queue::is_entry(&command) => {
                    state = None;
                    unshared_bytes += command.len();
                    queues::apply(&shared, entry.id.index, &command, &mut batch)?
                }
                Payload::Command(command) => {
                    let index = entry.id.index;
                    #[cfg(feature = "planted-bugs")]
                    let index = planted::index_of(planted::Bug::AppliesByLocalCount, index);
                    let expanded_bytes = Command::expanded_bytes(&command);
                    if expanded_bytes.is_some() {
                        state = None;
                    }
                    let decoded = Command::decode(index, &command).map_err(|error| MachineError(error.to_string()))?;
                    let outcome =
                        state.get_or_insert_with(|| shared.state.write()).apply_decoded(index, decoded, &mut effects);

                    if !effects.departed.is_empty() {
                        wakes_all = true;
                        queues::remove_shards(&shared, &std::mem::take(&mut effects.departed), &mut batch);
                    }
                    let buffer_bytes = expanded_bytes.unwrap_or(command.len());
                    let shares = write_mutations(std::mem::take(&mut effects.mutations), buffer_bytes, &mut batch);
                    if shares && expanded_bytes.is_none() {
                        pins_command = true;
                    } else {
                        unshared_bytes += command.len();
                    }
                    outcome
                }
            });

            applied.last = Some(entry.id);
            if Digests::is_due(entry.id.index) || applied.last == last {
                state = None;
                shared.record_digest(entry.id.index);
            }
        }

        let latest = self.observe(&shared.state.read(), &effects);
        #[cfg(feature = "planted-bugs")]
        let latest = planted::position(&shared.state.read(), &applied).unwrap_or(latest);
        if pins_command {
            // A follower's commands are slices of one message, so a pinned command also pins its neighbours.
            batch.count_pinned(unshared_bytes);
        }
        let changes = Changes::of(&effects, wakes_all);
        write_to_store(&*shared.store, batch, &mut effects, &applied)?;

        // Advance only after the write: a flush reports this position, and the log is purged up to it.
        self.applied = applied;
        shared.publish(latest, changes);
        shared.count_departed(effects.departed_bytes);
        Ok(outcomes)
    }

    /// Reports a batch's ticks and puts to the stopwatch. Returns the counter to publish once the batch is stored.
    fn observe(&self, state: &GroupState, effects: &Effects) -> Counter {
        self.current.stopwatch.observe(state.ticks(), effects.appended.iter().map(|put| put.arrival).min());
        state.latest()
    }

    fn install_snapshot(&mut self, dir: &Path) -> Result<(), OpenError> {
        let home = self.home.as_ref().ok_or(OpenError::NoProvider)?;
        // Load before committing, so that an unreadable snapshot leaves the state unchanged (D15).
        let store = home.import(dir)?;
        #[cfg(feature = "planted-bugs")]
        planted::spoil(&*store)?;
        let (state, applied) = load(store)?;
        home.commit()?;
        self.current.replace(state);
        self.applied = applied;
        if let Some(pages) = &self.pages {
            pages.installed();
        }
        Ok(())
    }
}

/// Writes `batch` atomically with its log position, so that a replay after a crash starts at the right entry.
fn write_to_store(
    store: &dyn Store,
    mut batch: Batch,
    effects: &mut Effects,
    applied: &AppliedState,
) -> Result<(), MachineError> {
    write_last_rows(effects, &mut batch);
    batch.put(Family::Meta, AppliedState::ROW_KEY, &applied.to_row());
    store.write(batch).map_err(|error| MachineError(error.to_string()))
}

/// How much of the log `store` covers, including unflushed writes.
pub(crate) fn applied_in(store: &dyn Store) -> Result<AppliedState, OpenError> {
    let row = store.get(Family::Meta, AppliedState::ROW_KEY)?;
    Ok(row.map(AppliedState::from_row).transpose()?.unwrap_or_default())
}

/// Reads the state in `store`, and what it covers.
pub(crate) fn load(store: Arc<dyn Store>) -> Result<(SharedState, AppliedState), OpenError> {
    let applied = applied_in(&*store)?;
    let mut rows = Vec::new();
    store.scan(Family::Meta, ROWS_FROM, ROWS_TO, Direction::Ascending, &mut |key, value| {
        rows.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
        ControlFlow::Continue(())
    })?;
    let state = GroupState::load(rows, |bucket, shard| newest_chunk(&*store, bucket, shard))
        .map_err(|error| OpenError::Rows(error.to_string()))?;
    let shared = SharedState::new(state, CoordinationState::load(&*store)?, queues::load(&*store)?, store);
    if let Some(last) = applied.last {
        shared.record_digest(last.index);
    }
    Ok((shared, applied))
}

/// The last chunk key in `bucket` that belongs to `shard` or a lower-numbered shard.
pub(crate) fn newest_chunk(store: &dyn Store, bucket: BucketId, shard: ShardNo) -> Result<Option<Vec<u8>>, StoreError> {
    let from = ChunkKey::seek(ShardNo(0), Counter::ZERO);
    let to = ChunkKey::end_of(shard);
    let mut newest = None;
    store.scan(Family::Bucket(bucket.0), &from, &to, Direction::Descending, &mut |key, _| {
        newest = Some(key.to_vec());
        ControlFlow::Break(())
    })?;
    Ok(newest)
}

impl Machine for ShardMachine {
    fn applied(&self) -> AppliedState {
        self.applied.clone()
    }

    fn apply(&mut self, entries: Vec<Committed>) -> Result<Vec<Bytes>, MachineError> {
        let mut outcomes = Vec::with_capacity(entries.len());
        let mut batch = Vec::with_capacity(entries.len());
        let mut expanded_bytes = 0;
        for entry in entries {
            if expanded_bytes >= EXPANDED_BYTES_MAX {
                outcomes.extend(self.apply_batch(std::mem::take(&mut batch))?);
                expanded_bytes = 0;
            }
            if let Payload::Command(command) = &entry.payload {
                expanded_bytes += Command::expanded_bytes(command).unwrap_or(0);
            }
            batch.push(entry);
        }
        outcomes.extend(self.apply_batch(batch)?);
        Ok(outcomes)
    }

    /// A small table command can examine large items, and any coordination entry may wait for a table query.
    fn may_be_slow(&self, command: &[u8]) -> bool {
        anabranch_coordination::is_entry(command)
            || (anabranch_queue::is_entry(command) && command.len() > QUICK_QUEUE_ENTRY_BYTES)
    }

    fn plain_bytes(&self, command: &[u8]) -> usize {
        Command::expanded_bytes(command).unwrap_or(command.len())
    }

    /// A put costs its rows and its records' identities. Its chunks are not copied.
    fn weight_bytes(&self, command: &Bytes) -> usize {
        // Counting the rows would expand the bundles a second time. This assumes two rows per 2 KiB.
        if let Some(bytes) = Command::expanded_bytes(command) {
            return bytes / 2;
        }
        let Some(Ok(Command::Put(put))) = Command::is_put(command).then(|| Command::decode(0, command)) else {
            return command.len();
        };
        let items = put.requests.iter().flat_map(|request| &request.items);
        let weights = items.map(|item| (1 + item.chunks.len()) * ROW_WEIGHT_BYTES + item.ids.len() * ID_WEIGHT_BYTES);
        put.requests.len() * ROW_WEIGHT_BYTES + weights.sum::<usize>()
    }

    fn may_stall(&self) -> bool {
        self.current.load().store.may_stall()
    }

    fn begin_flush(&mut self) -> FlushJob {
        let shared = self.current.load();
        let applied = self.applied.clone();
        #[cfg(feature = "planted-bugs")]
        if planted::is_planted(planted::Bug::PurgesBeforeFlush) {
            return Box::new(move || Ok(applied));
        }
        Box::new(move || {
            shared.store.flush_in_background().map_err(|error| MachineError(error.to_string()))?;
            Ok(applied)
        })
    }

    fn unflushed_bytes(&self) -> u64 {
        self.current.load().store.unflushed_bytes()
    }

    fn begin_checkpoint(&mut self, dir: PathBuf) -> CheckpointJob {
        let shared = self.current.load();
        Box::new(move |is_wanted| {
            if let Some(corruption) = shared.faults().corruption.get() {
                return Err(MachineError(corruption.clone()));
            }
            let row = shared.store.checkpoint(&dir, AppliedState::ROW_KEY, is_wanted);
            let row = row.map_err(|error| {
                let reason = error.to_string();
                // A cancelled checkpoint is not a store failure.
                if is_wanted() {
                    *shared.checkpoint_error.lock() = Some(error);
                }
                MachineError(reason)
            })?;
            let applied = row.map(AppliedState::from_row).transpose();
            Ok(applied.map_err(|error| MachineError(error.to_string()))?.unwrap_or_default())
        })
    }

    fn pages(&self) -> Option<Arc<dyn Pages>> {
        self.pages.clone().map(|pages| pages as Arc<dyn Pages>)
    }

    fn install(&mut self, dir: &Path) -> Result<(), MachineError> {
        self.install_snapshot(dir).map_err(|error| MachineError(error.to_string()))
    }
}

#[cfg(feature = "planted-bugs")]
mod planted {
    pub use anabranch_runtime::planted::{Bug, index_of, is_planted};
    use anabranch_store::{Batch, Direction, Family, Store, StoreError};
    use std::ops::ControlFlow;

    /// A position that counts the entries that a frozen group has rejected.
    pub fn position(state: &super::GroupState, applied: &super::AppliedState) -> Option<super::Counter> {
        let last = applied.last.filter(|_| is_planted(Bug::FrozenGroupAdvances) && state.frozen_for().is_some())?;
        Some(super::Counter::new(state.generation(), last.index + 1, 0))
    }

    /// Removes data from a snapshot, as the planted bugs require.
    pub fn spoil(store: &dyn Store) -> Result<(), StoreError> {
        let mut batch = Batch::new();
        if is_planted(Bug::SnapshotForgetsRequests) {
            batch.delete_range(Family::Meta, b"Sq", b"Sr");
        }
        for bucket in store.buckets().into_iter().filter(|_| is_planted(Bug::SnapshotLosesAChunk)) {
            let family = Family::Bucket(bucket);
            store.scan(family, &[], &[0xff; 16], Direction::Ascending, &mut |key, _| {
                batch.delete(family, key);
                ControlFlow::Break(())
            })?;
        }
        store.write(batch)
    }
}

#[cfg(test)]
mod tests;
