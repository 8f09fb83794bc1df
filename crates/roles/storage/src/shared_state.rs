//! A group's applied state, shared between its state machine and its readers.

use crate::coordination::CoordinationState;
use crate::digests::Digests;
use crate::expiry::stopwatch::Stopwatch;
use crate::read::waiters::{Changes, Waiters};
use anabranch_cluster::StateHash;
use anabranch_queue::Queues;
use anabranch_shard::{Effects, GroupState};
use anabranch_store::{Store, StoreError};
use anabranch_types::Counter;
use arc_swap::ArcSwap;
use parking_lot::{Mutex, RwLock};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use tokio::sync::OnceCell;

/// The current state. Installing a snapshot replaces it as a whole.
pub(crate) struct CurrentState {
    state: ArcSwap<SharedState>,
    pub stopwatch: Stopwatch,
}

impl CurrentState {
    pub fn new(state: SharedState) -> Self {
        CurrentState { state: ArcSwap::from_pointee(state), stopwatch: Stopwatch::default() }
    }

    /// The current state. Read related values from one result: a later call may return a state with different buckets.
    pub fn load(&self) -> Arc<SharedState> {
        self.state.load_full()
    }

    /// Replaces the state for all later readers, and wakes those that wait on the old one.
    pub fn replace(&self, state: SharedState) {
        self.stopwatch.restart(state.state.read().ticks());
        let old = self.state.swap(Arc::new(state));
        old.publish(old.published(), Changes::of(&Effects::new(), true));
    }
}

/// Only the group's state machine writes it, except for the waiters and the failure fields.
///
/// `published <= state.latest()`: the state is ahead of the store during a write, so readers read `published` before
/// they read the store.
pub(crate) struct SharedState {
    pub state: RwLock<GroupState>,
    pub coordination: CoordinationState,
    pub queues: RwLock<Queues>,
    pub store: Arc<dyn Store>,
    /// The bits of a counter.
    published: AtomicU64,
    pub waiters: Waiters,
    pub digests: Mutex<Digests>,
    /// The disk space that pending rewrites will free.
    pub garbage_bytes: AtomicU64,
    /// The store was found to have no record of the trims up to this number.
    pub erased_trim: AtomicU64,
    faults: ArcSwap<Faults>,
    /// The error of a failed checkpoint, until maintenance has handed over leadership.
    pub checkpoint_error: Mutex<Option<StoreError>>,
}

/// The faults of a store since it was opened or repaired.
#[derive(Default)]
pub(crate) struct Faults {
    /// Corruption found by a read. Set after leadership was offered to other replicas.
    pub corruption: OnceCell<String>,
    /// Whether the store had recorded corruption before it was opened. Such a replica should not lead.
    pub was_corrupt: bool,
    /// The first checkpoint failure. The replica should no longer lead, because the next checkpoint would likely fail
    /// too.
    pub checkpoint_failure: OnceLock<String>,
}

impl SharedState {
    pub fn new(state: GroupState, coordination: CoordinationState, queues: Queues, store: Arc<dyn Store>) -> Self {
        let published = AtomicU64::new(state.latest().bits());
        let faults = ArcSwap::from_pointee(Faults { was_corrupt: store.stats().corrupt, ..Faults::default() });
        SharedState {
            state: RwLock::new(state),
            coordination,
            queues: RwLock::new(queues),
            store,
            published,
            waiters: Waiters::default(),
            digests: Mutex::default(),
            garbage_bytes: AtomicU64::new(0),
            erased_trim: AtomicU64::new(0),
            faults,
            checkpoint_error: Mutex::default(),
        }
    }

    /// The size of the store without its garbage, which is what a new replica receives.
    pub fn live_disk_bytes(&self) -> u64 {
        self.store.disk_bytes().saturating_sub(self.garbage_bytes.load(Ordering::Relaxed))
    }

    /// Estimates the garbage of a split, until it is measured. Otherwise each half would seem as large as the whole.
    pub fn count_departed(&self, extent_bytes: u64) {
        if extent_bytes == 0 {
            return;
        }
        let kept: u128 = self.state.read().stream_bytes().iter().map(|(_, bytes)| u128::from(*bytes)).sum();
        let departed = u128::from(extent_bytes);
        let garbage = u128::from(self.live_disk_bytes()) * departed / (departed + kept);
        self.garbage_bytes.fetch_add(garbage as u64, Ordering::Relaxed);
    }

    /// Call when the entry at `applied` is the last one in the state, and without its lock.
    pub fn record_digest(&self, applied: u64) {
        let records = self.state.read().history_digest();
        let hash = records ^ self.coordination.read().history_digest();
        self.digests.lock().record(StateHash { applied, hash });
    }

    pub fn faults(&self) -> Arc<Faults> {
        self.faults.load_full()
    }

    /// Call after the whole store was found intact. Blocks.
    pub fn forget_faults(&self) {
        self.store.forget_corruption();
        self.faults.store(Arc::default());
    }

    /// Every applied record below this counter is in the store.
    pub fn published(&self) -> Counter {
        Counter::from_bits(self.published.load(Ordering::Acquire)).expect("a counter was stored")
    }

    /// Call after the store holds everything below `latest`. Wakes the readers that wait for `changes`.
    pub fn publish(&self, latest: Counter, changes: Changes) {
        let before = self.published();
        debug_assert!(latest >= before, "the published counter never falls (I5)");
        self.published.store(latest.bits(), Ordering::Release);
        self.waiters.wake(changes, before);
    }
}
