//! An in-memory store for tests, simulation and ephemeral nodes.
//!
//! Like the disk store, it loses unflushed writes in a [`MemoryStore::crash`].

mod checkpoint;
mod state;

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::RwLock;

use self::state::State;
use crate::{Batch, Direction, Family, KeyRange, OpenError, Rewrite, Store, StoreError, StoreStats, Visitor};

/// A [`Store`] without a disk. A flush only sets the point to which a crash reverts.
#[derive(Debug, Default)]
pub struct MemoryStore {
    state: RwLock<State>,
    /// The checkpoint that each flush replaces, for a store that [`MemoryStore::in_dir`] opened.
    dir: Option<PathBuf>,
}

impl MemoryStore {
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns a store with the content of the last flush, as after a power loss. This store is unchanged.
    #[must_use]
    pub fn crash(&self) -> MemoryStore {
        MemoryStore { state: RwLock::new(self.state.read().as_flushed()), dir: None }
    }

    /// Opens the checkpoint of a memory store in `dir`.
    ///
    /// # Errors
    /// [`OpenError`] if the file is missing, corrupt or of a newer format.
    pub fn from_checkpoint(dir: &Path) -> Result<MemoryStore, OpenError> {
        Ok(MemoryStore { state: RwLock::new(checkpoint::read(dir)?), dir: None })
    }

    /// Opens the checkpoint in `dir`, or an empty store if `dir` is empty. Each flush replaces the checkpoint.
    pub(crate) fn in_dir(dir: &Path) -> Result<MemoryStore, OpenError> {
        let is_empty = dir.read_dir().is_ok_and(|mut entries| entries.next().is_none());
        let store = if is_empty { MemoryStore::new() } else { MemoryStore::from_checkpoint(dir)? };
        Ok(MemoryStore { dir: Some(dir.to_owned()), ..store })
    }
}

impl Store for MemoryStore {
    fn write(&self, batch: Batch) -> Result<(), StoreError> {
        let mut state = self.state.write();
        batch.check(|bucket| state.has_bucket(bucket))?;
        state.apply(&batch);
        Ok(())
    }

    fn flush(&self) -> Result<(), StoreError> {
        let mut state = self.state.write();
        state.mark_flushed();
        let Some(dir) = &self.dir else { return Ok(()) };
        let failed = |error: std::io::Error| StoreError::Engine { operation: "flush", reason: error.to_string() };
        std::fs::remove_dir_all(dir).map_err(failed)?;
        checkpoint::write(&state, dir)
    }

    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        Ok(self.state.read().family(family)?.get(key).cloned())
    }

    fn scan_held(&self, family: Family, from: &[u8], to: &[u8], visit: &mut Visitor<'_>) -> bool {
        self.scan(family, from, to, Direction::Ascending, visit).is_ok()
    }

    fn scan(
        &self,
        family: Family,
        from: &[u8],
        to: &[u8],
        direction: Direction,
        visit: &mut Visitor<'_>,
    ) -> Result<(), StoreError> {
        // The lock is released before visiting, so that `visit` may read from the store.
        let entries = Arc::clone(self.state.read().family(family)?);
        if from >= to {
            return Ok(());
        }
        let range = entries.range::<[u8], _>((std::ops::Bound::Included(from), std::ops::Bound::Excluded(to)));
        // The caller need not know whether the visitor stopped early.
        let _ = match direction {
            Direction::Ascending => visit_all(range, visit),
            Direction::Descending => visit_all(range.rev(), visit),
        };
        Ok(())
    }

    fn buckets(&self) -> Vec<u32> {
        self.state.read().buckets()
    }

    fn unflushed_bytes(&self) -> u64 {
        self.state.read().unflushed_bytes()
    }

    fn checkpoint(&self, dir: &Path, row: &[u8], _: &dyn Fn() -> bool) -> Result<Option<Bytes>, StoreError> {
        let mut state = self.state.write();
        state.mark_flushed();
        checkpoint::write(&state, dir)?;
        Ok(state.family(Family::Meta)?.get(row).cloned())
    }

    fn fork(&self, dir: &Path) -> Result<(), StoreError> {
        self.checkpoint(dir, &[], &|| true).map(drop)
    }

    fn rewrite(&self, rewrite: Rewrite) -> Result<Option<Rewrite>, StoreError> {
        if rewrite.tail.is_some() {
            let reason = "a store without files cannot replace a bucket".to_owned();
            return Err(StoreError::Engine { operation: "rewrite", reason });
        }

        let mut state = self.state.write();
        let family = Family::Bucket(rewrite.bucket);
        let mut batch = Batch::new();
        for key in state.family(family)?.keys() {
            if !rewrite.left.iter().any(|range| contains(range, key)) {
                batch.delete(family, key);
            } else if let Some(value) = rewrite.changed.get(&key[..]) {
                batch.put(family, key, value);
            }
        }

        state.apply(&batch);
        state.mark_flushed();
        Ok(None)
    }

    fn range_bytes(&self, bucket: u32, ranges: &[KeyRange]) -> Result<Vec<u64>, StoreError> {
        let state = self.state.read();
        let entries = state.family(Family::Bucket(bucket))?;
        let bytes_in = |range: &KeyRange| entry_bytes(entries.iter().filter(|(key, _)| contains(range, key)));
        Ok(ranges.iter().map(bytes_in).collect())
    }

    fn disk_bytes(&self) -> u64 {
        let state = self.state.read();
        let families = state.buckets().into_iter().map(Family::Bucket).chain([Family::Meta]);
        families.filter_map(|family| state.family(family).ok()).map(|entries| entry_bytes(entries.iter())).sum()
    }

    fn stats(&self) -> StoreStats {
        self.state.read().stats()
    }
}

fn contains(range: &KeyRange, key: &[u8]) -> bool {
    range.start.as_slice() <= key && key < range.end.as_slice()
}

fn entry_bytes<'a>(entries: impl Iterator<Item = (&'a Bytes, &'a Bytes)>) -> u64 {
    entries.map(|(key, value)| (key.len() + value.len()) as u64).sum()
}

fn visit_all<'a>(
    mut entries: impl Iterator<Item = (&'a Bytes, &'a Bytes)>,
    visit: &mut Visitor<'_>,
) -> ControlFlow<()> {
    entries.try_for_each(|(key, value)| visit(key, value))
}
