//! Tracks which entry bodies stay in memory: the newest, up to a size limit.

use std::collections::BTreeMap;

use anabranch_types::GroupId;

/// The cached bodies in insertion order. The bytes themselves are in the groups' slots.
#[derive(Debug, Default)]
pub(crate) struct Cache {
    kept: BTreeMap<u64, CachedBody>,
    bytes: u64,
    next_tick: u64,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct CachedBody {
    pub group: GroupId,
    pub index: u64,
    bytes: u64,
}

impl Cache {
    /// Records a body and returns its tick, which identifies it.
    pub(crate) fn insert(&mut self, group: GroupId, index: u64, bytes: u64) -> u64 {
        self.next_tick += 1;
        self.kept.insert(self.next_tick, CachedBody { group, index, bytes });
        self.bytes += bytes;
        self.next_tick
    }

    /// Removes a body if it is still tracked.
    pub(crate) fn remove(&mut self, tick: u64) {
        if let Some(kept) = self.kept.remove(&tick) {
            self.bytes -= kept.bytes;
            debug_assert!(!self.kept.is_empty() || self.bytes == 0, "the byte count follows the bodies");
        }
    }

    /// The oldest body, if the cache exceeds `bytes_max`.
    pub(crate) fn surplus(&self, bytes_max: u64) -> Option<(u64, CachedBody)> {
        if self.bytes <= bytes_max {
            return None;
        }
        self.kept.first_key_value().map(|(tick, kept)| (*tick, *kept))
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }
}
