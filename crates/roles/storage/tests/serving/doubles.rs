//! A store and a metrics recorder that tests can inspect.

use anabranch_runtime::ManualClock;
use anabranch_store::{
    Batch, Direction, Family, KeyRange, MemoryStore, Rewrite, Store, StoreError, StoreStats, Visitor,
};
use bytes::Bytes;
use metrics::{Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};
use parking_lot::Mutex;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc;
use std::time::Duration;

/// Wraps a store. Counts its scans and injects disk failures.
pub struct TestStore {
    store: Arc<dyn Store>,
    /// If set, each visited key advances this clock by a second.
    slow_by: Option<Arc<ManualClock>>,
    scan_count: AtomicUsize,
    visited: AtomicUsize,
    pub rewrite_steps: AtomicUsize,
    /// Whether scans and checkpoints fail with a transient error.
    pub is_failing: AtomicBool,
    /// Whether writes fail, as after a compaction has found corruption.
    pub is_corrupt: AtomicBool,
    /// If set, the next scan blocks until the sender is dropped and then reports corruption.
    pub bad_sector: Mutex<Option<mpsc::Receiver<()>>>,
    /// If set, the next write reports its start and blocks until the sender is dropped, as if it waited for a flush.
    pub stall: Mutex<Option<(tokio::sync::oneshot::Sender<()>, mpsc::Receiver<()>)>>,
}

impl TestStore {
    pub fn new(store: Arc<dyn Store>) -> Self {
        TestStore {
            store,
            slow_by: None,
            scan_count: AtomicUsize::new(0),
            visited: AtomicUsize::new(0),
            rewrite_steps: AtomicUsize::new(0),
            is_failing: AtomicBool::new(false),
            is_corrupt: AtomicBool::new(false),
            bad_sector: Mutex::default(),
            stall: Mutex::default(),
        }
    }

    pub fn in_memory(store: MemoryStore) -> Arc<Self> {
        Arc::new(TestStore::new(Arc::new(store)))
    }

    /// An empty store that takes a second of `clock` to read a key.
    pub fn slow(clock: Arc<ManualClock>) -> Self {
        TestStore { slow_by: Some(clock), ..TestStore::new(Arc::new(MemoryStore::new())) }
    }

    /// Scans since the last call.
    pub fn scan_count(&self) -> usize {
        self.scan_count.swap(0, Ordering::Relaxed)
    }

    /// Keys visited since the last call.
    pub fn visited(&self) -> usize {
        self.visited.swap(0, Ordering::Relaxed)
    }

    fn check(&self, operation: &'static str) -> Result<(), StoreError> {
        let failure = || StoreError::Engine { operation, reason: "the disk took too long".to_owned() };
        if self.is_failing.load(Ordering::Relaxed) { Err(failure()) } else { Ok(()) }
    }
}

impl Store for TestStore {
    fn write(&self, batch: Batch) -> Result<(), StoreError> {
        if self.is_corrupt.load(Ordering::Relaxed) {
            return Err(StoreError::Corrupt { operation: "write", reason: "a compaction failed".to_owned() });
        }
        let stall = self.stall.lock().take();
        if let Some((started, resumed)) = stall {
            let _ = (started.send(()), resumed.recv_timeout(Duration::from_secs(30)));
        }
        self.store.write(batch)
    }

    fn may_stall(&self) -> bool {
        self.stall.lock().is_some()
    }

    fn flush(&self) -> Result<(), StoreError> {
        self.store.flush()
    }

    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.store.get(family, key)
    }

    fn scan(
        &self,
        family: Family,
        from: &[u8],
        to: &[u8],
        direction: Direction,
        visit: &mut Visitor<'_>,
    ) -> Result<(), StoreError> {
        self.check("scan")?;
        let bad_sector = self.bad_sector.lock().take();
        if let Some(receiver) = bad_sector {
            let _ = receiver.recv();
            return Err(StoreError::Corrupt { operation: "scan", reason: "a bad sector".to_owned() });
        }
        self.scan_count.fetch_add(1, Ordering::Relaxed);
        self.store.scan(family, from, to, direction, &mut |key, value| {
            self.visited.fetch_add(1, Ordering::Relaxed);
            if let Some(clock) = &self.slow_by {
                clock.advance(Duration::from_secs(1));
            }
            visit(key, value)
        })
    }

    fn scrub(&self, family: Family, from: &[u8], visit: &mut Visitor<'_>) -> Result<Option<Vec<u8>>, StoreError> {
        self.store.scrub(family, from, visit)
    }

    fn buckets(&self) -> Vec<u32> {
        self.store.buckets()
    }

    fn unflushed_bytes(&self) -> u64 {
        self.store.unflushed_bytes()
    }

    fn checkpoint(&self, dir: &Path, row: &[u8], is_wanted: &dyn Fn() -> bool) -> Result<Option<Bytes>, StoreError> {
        self.check("checkpoint")?;
        self.store.checkpoint(dir, row, is_wanted)
    }

    fn fork(&self, dir: &Path) -> Result<(), StoreError> {
        self.check("checkpoint")?;
        self.store.fork(dir)
    }

    fn rewrite(&self, rewrite: Rewrite) -> Result<Option<Rewrite>, StoreError> {
        self.rewrite_steps.fetch_add(1, Ordering::Relaxed);
        self.store.rewrite(rewrite)
    }

    fn range_bytes(&self, bucket: u32, ranges: &[KeyRange]) -> Result<Vec<u64>, StoreError> {
        self.store.range_bytes(bucket, ranges)
    }

    fn disk_bytes(&self) -> u64 {
        self.store.disk_bytes()
    }

    fn stats(&self) -> StoreStats {
        let stats = self.store.stats();
        StoreStats { corrupt: stats.corrupt || self.is_corrupt.load(Ordering::Relaxed), ..stats }
    }
}

/// Records two metrics.
#[derive(Default)]
pub struct TestRecorder {
    /// Records that were not written.
    pub rejected: Arc<AtomicU64>,
    /// Unflushed bytes, as the bits of a float.
    pub unflushed: Arc<AtomicU64>,
}

impl Recorder for TestRecorder {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> metrics::Counter {
        if key.name() == "anabranch_storage_records_refused_total" {
            metrics::Counter::from_arc(self.rejected.clone())
        } else {
            metrics::Counter::noop()
        }
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        if key.name() == "anabranch_storage_unflushed_bytes" {
            Gauge::from_arc(self.unflushed.clone())
        } else {
            Gauge::noop()
        }
    }

    fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::noop()
    }
}
