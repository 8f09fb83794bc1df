//! A group's applied state, shared between its state machine and its readers.

use crate::coordination::CoordinationState;
use anabranch_shard::GroupState;
use anabranch_store::{Store, StoreError};
use anabranch_types::Counter;
use arc_swap::ArcSwap;
use parking_lot::{Mutex, RwLock};
use std::sync::{Arc, OnceLock};
use tokio::sync::{OnceCell, watch};

/// The current state. Installing a snapshot replaces it as a whole.
pub(crate) struct CurrentState(ArcSwap<SharedState>);

impl CurrentState {
    pub fn new(state: SharedState) -> Self {
        CurrentState(ArcSwap::from_pointee(state))
    }

    /// The current state. Read related values from one result: a later call may return a state with different buckets.
    pub fn load(&self) -> Arc<SharedState> {
        self.0.load_full()
    }

    /// Replaces the state for all later readers.
    pub fn replace(&self, state: SharedState) {
        self.0.store(Arc::new(state));
    }
}

/// Only the group's state machine writes it, except for the failure fields.
///
/// `published <= state.latest()`: the state is ahead of the store during a write, so readers read `published` before
/// they read the store.
pub(crate) struct SharedState {
    pub state: RwLock<GroupState>,
    pub coordination: CoordinationState,
    pub store: Arc<dyn Store>,
    /// The bits of a counter. Sent after every write even if unchanged, because the write may have sealed a shard or
    /// started a new term.
    published: watch::Sender<u64>,
    /// Corruption found by a read. Set after leadership was offered to other replicas.
    pub corruption: OnceCell<String>,
    /// Whether the store had recorded corruption before it was opened. Such a replica should not lead.
    pub was_corrupt: bool,
    /// The error of a failed checkpoint, until maintenance has handed over leadership.
    pub checkpoint_error: Mutex<Option<StoreError>>,
    /// The first checkpoint failure. The replica should no longer lead, because the next checkpoint would likely fail
    /// too.
    pub checkpoint_failure: OnceLock<String>,
}

impl SharedState {
    pub fn new(state: GroupState, coordination: CoordinationState, store: Arc<dyn Store>) -> Self {
        let (published, _) = watch::channel(state.latest().bits());
        let (corruption, was_corrupt) = (OnceCell::new(), store.stats().corrupt);
        let (checkpoint_error, checkpoint_failure) = (Mutex::default(), OnceLock::new());
        SharedState {
            state: RwLock::new(state),
            coordination,
            store,
            published,
            corruption,
            was_corrupt,
            checkpoint_error,
            checkpoint_failure,
        }
    }

    /// Every applied record below this counter is in the store.
    pub fn published(&self) -> Counter {
        Counter::from_bits(*self.published.borrow()).expect("a counter was stored")
    }

    /// Notifies after each applied batch reaches the store.
    pub fn applied(&self) -> watch::Receiver<u64> {
        self.published.subscribe()
    }

    /// Call after the store holds everything below `latest`.
    pub fn publish(&self, latest: Counter) {
        self.published.send_replace(latest.bits());
    }
}
