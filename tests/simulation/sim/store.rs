//! A replica's store, which can become corrupt.

use anabranch_store::{
    Batch, Direction, Family, KeyRange, MemoryStore, Rewrite, Store, StoreError, StoreStats, Visitor,
};
use bytes::Bytes;
use parking_lot::Mutex;
use std::path::Path;

/// What a corrupt store can no longer do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Corruption {
    /// The scrub and reads of records fail. The replica still votes.
    Reads,
    /// Writes fail too, as after a compaction has found the corruption. The replica stops.
    Writes,
}

/// A memory store whose corruption survives restarts.
#[derive(Default)]
pub struct SimulatedStore {
    /// The content, without the corruption.
    pub memory: MemoryStore,
    condition: Mutex<Condition>,
}

#[derive(Clone, Copy, Default)]
struct Condition {
    corruption: Option<Corruption>,
    /// An operation has failed because of it.
    is_found: bool,
}

impl SimulatedStore {
    pub fn of(memory: MemoryStore) -> Self {
        SimulatedStore { memory, condition: Mutex::default() }
    }

    /// Returns the store as it is after a power cut.
    pub fn crash(&self) -> Self {
        SimulatedStore { memory: self.memory.crash(), condition: Mutex::new(*self.condition.lock()) }
    }

    /// Returns a store with the content `memory` that shares the files of this one, and so their corruption.
    pub fn linked(&self, memory: MemoryStore) -> Self {
        SimulatedStore { memory, condition: Mutex::new(Condition { is_found: false, ..*self.condition.lock() }) }
    }

    pub fn corrupt(&self, corruption: Corruption) {
        self.condition.lock().corruption = Some(corruption);
    }

    /// Whether the store is corrupt, even if its node does not know yet.
    pub fn is_corrupt(&self) -> bool {
        self.condition.lock().corruption.is_some()
    }

    /// Fails if the corruption is at least `least`.
    fn check(&self, operation: &'static str, least: Corruption) -> Result<(), StoreError> {
        let mut condition = self.condition.lock();
        if condition.corruption < Some(least) {
            return Ok(());
        }
        condition.is_found = true;
        Err(StoreError::Corrupt { operation, reason: "simulated corruption".to_owned() })
    }

    fn check_read(&self, family: Family) -> Result<(), StoreError> {
        if matches!(family, Family::Meta) { Ok(()) } else { self.check("read", Corruption::Reads) }
    }
}

impl Store for SimulatedStore {
    fn write(&self, batch: Batch) -> Result<(), StoreError> {
        self.check("write", Corruption::Writes)?;
        self.memory.write(batch)
    }

    fn flush(&self) -> Result<(), StoreError> {
        self.check("flush", Corruption::Writes)?;
        self.memory.flush()
    }

    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.check_read(family)?;
        self.memory.get(family, key)
    }

    fn scan(
        &self,
        family: Family,
        from: &[u8],
        to: &[u8],
        direction: Direction,
        visit: &mut Visitor<'_>,
    ) -> Result<(), StoreError> {
        self.check_read(family)?;
        self.memory.scan(family, from, to, direction, visit)
    }

    /// A third of the ranges count as held, so that runs have both kinds of scan.
    fn scan_held(&self, family: Family, from: &[u8], to: &[u8], visit: &mut Visitor<'_>) -> bool {
        let is_held = from.iter().copied().map(usize::from).sum::<usize>().is_multiple_of(3);
        is_held && !self.is_corrupt() && self.memory.scan_held(family, from, to, visit)
    }

    /// Visits nothing, because the scrub's visitor blocks and the simulator has only one thread.
    fn scrub(&self, _: Family, _: &[u8], _: &mut Visitor<'_>) -> Result<Option<Vec<u8>>, StoreError> {
        self.check("scrub", Corruption::Reads).map(|()| None)
    }

    fn buckets(&self) -> Vec<u32> {
        self.memory.buckets()
    }

    fn unflushed_bytes(&self) -> u64 {
        self.memory.unflushed_bytes()
    }

    fn checkpoint(&self, dir: &Path, row: &[u8], is_wanted: &dyn Fn() -> bool) -> Result<Option<Bytes>, StoreError> {
        self.check("checkpoint", Corruption::Reads)?;
        self.memory.checkpoint(dir, row, is_wanted)
    }

    fn fork(&self, dir: &Path) -> Result<(), StoreError> {
        self.check("fork", Corruption::Writes)?;
        self.memory.fork(dir)
    }

    fn rewrite(&self, rewrite: Rewrite) -> Result<Option<Rewrite>, StoreError> {
        self.check("rewrite", Corruption::Reads)?;
        self.memory.rewrite(rewrite)
    }

    fn range_bytes(&self, bucket: u32, ranges: &[KeyRange]) -> Result<Vec<u64>, StoreError> {
        self.memory.range_bytes(bucket, ranges)
    }

    fn disk_bytes(&self) -> u64 {
        self.memory.disk_bytes()
    }

    fn stats(&self) -> StoreStats {
        StoreStats { corrupt: self.condition.lock().is_found, ..self.memory.stats() }
    }
}
