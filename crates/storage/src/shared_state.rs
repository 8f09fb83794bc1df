//! A group's applied state as its machine writes it and its readers see it.

use crate::coordination::CoordinationState;
use anabranch_shard::GroupState;
use anabranch_store::{Store, StoreError};
use anabranch_types::Counter;
use arc_swap::ArcSwap;
use parking_lot::{Mutex, RwLock};
use std::sync::{Arc, OnceLock};
use tokio::sync::{OnceCell, watch};

/// The state there is now. A snapshot of another replica replaces it as a whole.
pub(crate) struct CurrentState(ArcSwap<SharedState>);

impl CurrentState {
    pub fn new(state: SharedState) -> Self {
        CurrentState(ArcSwap::from_pointee(state))
    }

    /// The state of this moment. What belongs together is read of one: a later call may answer
    /// another state, in which an earlier one's buckets are gone.
    pub fn now(&self) -> Arc<SharedState> {
        self.0.load_full()
    }

    /// Readers that come from now on see `state` and nothing of the one before.
    pub fn replace(&self, state: SharedState) {
        self.0.store(Arc::new(state));
    }
}

/// Written by the group's machine alone, but for `corruption`, `checkpoint_error` and `checkpoint_failure`.
///
/// `published <= state.latest()`: the state runs ahead of the store for the span of one write,
/// so readers take `published` before they look into the store.
pub(crate) struct SharedState {
    pub state: RwLock<GroupState>,
    pub coordination: CoordinationState,
    pub store: Arc<dyn Store>,
    /// Bits of a counter. Sent on each write, also on one that leaves it as it is: it may have
    /// sealed a shard, or begun a new leader's term.
    published: watch::Sender<u64>,
    /// What a reader found damaged in the store, once leadership was offered to others for it.
    pub corruption: OnceCell<String>,
    /// Whether the store had stopped at damage before it was opened. Others are to lead, as after a reader's find.
    pub was_corrupt: bool,
    /// Why the store could not be copied for another replica, until others are asked to lead for it.
    pub checkpoint_error: Mutex<Option<StoreError>>,
    /// The first such reason. Others are to lead from then on: the next copy would likely fail as well.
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

    /// Every record below this counter that was ever applied is in the store.
    pub fn published(&self) -> Counter {
        Counter::from_bits(*self.published.borrow()).expect("a counter was stored")
    }

    /// Wakes whenever something was applied and is in the store.
    pub fn applied(&self) -> watch::Receiver<u64> {
        self.published.subscribe()
    }

    /// To be called after the store holds everything below `latest`.
    pub fn publish(&self, latest: Counter) {
        self.published.send_replace(latest.bits());
    }
}
