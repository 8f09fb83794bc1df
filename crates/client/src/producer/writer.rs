//! The identities that a caller gives its records.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// A source of numbered records, for [`Producer::put_as`](crate::Producer::put_as). Clones share their state.
///
/// The cluster remembers the numbers that it has stored for each caller, stream and writer. A program that saves its
/// writer's id can therefore send records again after a crash, and each is stored once.
///
/// - **A number belongs to one record.** Other data under a remembered number is acknowledged and not stored. If in
///   doubt, use a new id.
/// - A resend needs the same partition key and explicit hash key.
/// - Numbers may have gaps, and may be sent in any order.
/// - A resend after the deduplication window is stored again.
#[derive(Debug, Clone)]
pub struct Writer(Arc<State>);

#[derive(Debug)]
struct State {
    id: u128,
    settled_below: AtomicU64,
}

impl Writer {
    /// `id` should be random.
    pub fn new(id: u128) -> Self {
        Writer(Arc::new(State { id, settled_below: AtomicU64::new(0) }))
    }

    /// The id that the writer was created with.
    pub fn id(&self) -> u128 {
        self.0.id
    }

    /// Promises that no number below `number` will be sent again, so that the cluster can forget them. Call it once
    /// the progress up to `number` is saved. A record that breaks the promise is stored again.
    pub fn settle_below(&self, number: u64) {
        self.0.settled_below.fetch_max(number, Ordering::Relaxed);
    }

    pub(super) fn settled_below(&self) -> u64 {
        self.0.settled_below.load(Ordering::Relaxed)
    }
}
