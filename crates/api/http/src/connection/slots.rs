//! The limit on open connections.
//!
//! At the limit, a new connection evicts the oldest unauthenticated one. A client that only opens
//! connections therefore cannot lock out authenticated clients or health probes.

use super::state::ConnectionState;
use crate::metrics;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Counts the connections of all listeners.
#[derive(Debug)]
pub(crate) struct ConnectionSlots {
    used: Arc<Mutex<UsedSlots>>,
}

#[derive(Debug, Default)]
struct UsedSlots {
    max: usize,
    /// Includes evicted connections that have not closed yet.
    count: usize,
    last_id: u64,
    /// Oldest first. A connection that has authenticated stays here until an eviction skips it.
    eviction_candidates: BTreeMap<u64, ConnectionState>,
}

/// One connection's slot, released on drop.
#[derive(Debug)]
pub(super) struct Slot {
    id: u64,
    used: Arc<Mutex<UsedSlots>>,
}

impl ConnectionSlots {
    pub(crate) fn new(max: usize) -> Self {
        ConnectionSlots { used: Arc::new(Mutex::new(UsedSlots { max, ..UsedSlots::default() })) }
    }

    pub(crate) fn set_max(&self, max: usize) {
        self.used.lock().max = max;
    }

    /// Returns `None` if authenticated connections hold all slots.
    pub(super) fn acquire(&self, connection: &ConnectionState) -> Option<Slot> {
        let mut used = self.used.lock();
        if used.count >= used.max {
            metrics::connections_rejected().increment(1);
            if !used.evict_oldest_unauthenticated() {
                return None;
            }
        }
        used.count += 1;
        used.last_id += 1;
        let id = used.last_id;
        used.eviction_candidates.insert(id, connection.clone());
        Some(Slot { id, used: Arc::clone(&self.used) })
    }
}

impl UsedSlots {
    /// Returns whether it evicted a connection.
    fn evict_oldest_unauthenticated(&mut self) -> bool {
        while let Some((_, connection)) = self.eviction_candidates.pop_first() {
            if !connection.authenticated.is_set() {
                connection.close.cancel();
                return true;
            }
        }
        false
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut used = self.used.lock();
        used.count -= 1;
        used.eviction_candidates.remove(&self.id);
    }
}
