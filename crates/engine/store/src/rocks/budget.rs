//! The memory that a node's stores use for unflushed writes (D16).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The budget of all stores.
pub(super) struct Budget {
    bytes: AtomicU64,
    bytes_max: u64,
    received_bytes: AtomicU64,
}

impl Budget {
    pub(super) fn new(bytes_max: u64) -> Arc<Self> {
        Arc::new(Budget { bytes: AtomicU64::new(0), bytes_max, received_bytes: AtomicU64::new(0) })
    }

    /// The sum of all charges so far, including released ones.
    pub(super) fn received_bytes(&self) -> u64 {
        self.received_bytes.load(Ordering::Relaxed)
    }

    /// Whether writers will soon wait for a flush.
    pub(super) fn is_short(&self) -> bool {
        self.bytes() >= self.bytes_max / 16 * 13
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }
}

/// What one store has charged to the budget. That includes the writes that are being flushed.
pub(super) struct Charge {
    pub(super) budget: Arc<Budget>,
    bytes: AtomicU64,
    bytes_max: u64,
}

impl Charge {
    pub(super) fn new(budget: &Arc<Budget>, bytes_max: u64) -> Self {
        Charge { budget: Arc::clone(budget), bytes: AtomicU64::new(0), bytes_max }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    pub(super) fn add(&self, bytes: u64) {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.budget.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.budget.received_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(super) fn release(&self, bytes: u64) {
        let of_store = self.bytes.fetch_sub(bytes, Ordering::Relaxed);
        let of_node = self.budget.bytes.fetch_sub(bytes, Ordering::Relaxed);
        debug_assert!(bytes <= of_store.min(of_node), "a store releases only bytes that it has charged");
    }

    /// Whether the store must flush before its next write.
    pub(super) fn is_full(&self) -> bool {
        self.is_full_after(0)
    }

    /// Whether other writes could fill the store soon.
    pub(super) fn is_nearly_full(&self) -> bool {
        self.is_full_after(self.budget.bytes_max / 16)
    }

    /// A store below an even share of the budget continues. Its flush would free little and create small files.
    fn is_full_after(&self, more: u64) -> bool {
        let even_share = self.budget.bytes_max / Arc::strong_count(&self.budget) as u64;
        self.bytes() + more >= self.bytes_max
            || (self.budget.bytes() + more >= self.budget.bytes_max && self.bytes() > even_share)
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.release(self.bytes());
    }
}
