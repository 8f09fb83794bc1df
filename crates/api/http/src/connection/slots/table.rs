//! Decides which connection yields when there are too many, or when they take too much memory.
//!
//! A new connection is always admitted, because it may be a health probe. These yield, in this order:
//!
//! 1. the oldest unauthenticated connection, if there are many;
//! 2. the connection that has been idle longest, beginning with the unauthenticated ones;
//! 3. the newest connection of the user who has most.

use crate::metrics;
use anabranch_runtime::{Holding, PoolUnit, Pools, Pressure, PressureKind};
use anabranch_types::Holder;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use tokio_util::sync::CancellationToken;

/// Unauthenticated connections that are in use keep the limit divided by this. Every connection begins as one, so a
/// client that connects quickly would otherwise evict each probe and each other client before its first response.
const NEWCOMER_DIVISOR: usize = 16;

/// The estimated bytes above which connections yield. The default has no limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ConnectionMemory {
    /// While all connections together take more, idle ones yield.
    pub idle_yield_above_bytes: u64,
    /// They stop yielding for that reason once the idle ones take at most this.
    pub idle_kept_bytes: u64,
    /// While all connections together take more, even those in use yield.
    pub all_yield_above_bytes: u64,
}

impl Default for ConnectionMemory {
    fn default() -> Self {
        ConnectionMemory { idle_yield_above_bytes: u64::MAX, idle_kept_bytes: 0, all_yield_above_bytes: u64::MAX }
    }
}

#[derive(Debug)]
pub(super) struct Entry {
    holder: Holder,
    address: Option<IpAddr>,
    bytes: u64,
    /// The table's counter when the connection became idle.
    idle_since: Option<u64>,
    close: CancellationToken,
}

impl Entry {
    pub(super) fn new(address: Option<IpAddr>, bytes: u64, close: CancellationToken) -> Self {
        Entry { holder: Holder::Anonymous, address, bytes, idle_since: None, close }
    }

    fn idle_rank(&self) -> Option<(bool, u64)> {
        Some((self.holder != Holder::Anonymous, self.idle_since?))
    }
}

/// The connections of one holder.
#[derive(Debug, Default)]
struct Held {
    ids: BTreeSet<u64>,
    bytes: u64,
}

/// What the connections have too much of.
#[derive(Clone, Copy)]
enum Shortage {
    Slots,
    Memory,
}

impl Shortage {
    fn amount(self, held: &Held) -> u64 {
        match self {
            Shortage::Slots => held.ids.len() as u64,
            Shortage::Memory => held.bytes,
        }
    }
}

/// The open connections. An evicted one leaves at once, and later changes to it are ignored.
#[derive(Debug)]
pub(super) struct Table {
    count_max: usize,
    memory: ConnectionMemory,
    /// The source of ids and of the order of idle connections.
    counter: u64,
    entries: BTreeMap<u64, Entry>,
    holders: BTreeMap<Holder, Held>,
    /// The ids of the idle connections, in the order in which they yield.
    idle: BTreeMap<(bool, u64), u64>,
    bytes: u64,
    idle_bytes: u64,
    slot_pressure: Pressure,
    memory_pressure: Pressure,
}

impl Table {
    pub(super) fn new(count_max: usize, pools: &Pools) -> Self {
        Table {
            count_max,
            memory: ConnectionMemory::default(),
            counter: 0,
            entries: BTreeMap::new(),
            holders: BTreeMap::new(),
            idle: BTreeMap::new(),
            bytes: 0,
            idle_bytes: 0,
            slot_pressure: pools.pressure("connections", PoolUnit::Slots),
            memory_pressure: pools.pressure("connection_memory", PoolUnit::Bytes),
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// A lower limit closes nothing. Each new connection then replaces one.
    pub(super) fn set_count_max(&mut self, max: usize) {
        self.count_max = max;
    }

    pub(super) fn set_memory(&mut self, memory: ConnectionMemory) {
        self.memory = memory;
        self.fit_memory();
    }

    /// Returns the id of the new connection.
    pub(super) fn admit(&mut self, entry: Entry) -> u64 {
        if self.entries.len() >= self.count_max
            && let Some(id) = self.next_to_yield(Shortage::Slots)
        {
            self.evict(id, Shortage::Slots);
        }
        let id = self.count();
        self.insert(id, entry);
        self.fit_memory();
        id
    }

    pub(super) fn release(&mut self, id: u64) {
        self.remove(id);
    }

    pub(super) fn set_holder(&mut self, id: u64, holder: Holder) {
        self.change(id, |entry| entry.holder = holder);
    }

    pub(super) fn set_bytes(&mut self, id: u64, bytes: u64) {
        self.change(id, |entry| entry.bytes = bytes);
    }

    pub(super) fn set_idle(&mut self, id: u64, is_idle: bool) {
        let idle_since = is_idle.then(|| self.count());
        self.change(id, |entry| entry.idle_since = idle_since);
    }

    fn count(&mut self) -> u64 {
        self.counter += 1;
        self.counter
    }

    fn change(&mut self, id: u64, change: impl FnOnce(&mut Entry)) {
        let Some(mut entry) = self.remove(id) else { return };
        change(&mut entry);
        self.insert(id, entry);
        self.fit_memory();
    }

    fn fit_memory(&mut self) {
        let ConnectionMemory { idle_yield_above_bytes, idle_kept_bytes, all_yield_above_bytes } = self.memory;
        while self.bytes > idle_yield_above_bytes
            && self.idle_bytes > idle_kept_bytes
            && let Some(id) = self.longest_idle()
        {
            self.evict(id, Shortage::Memory);
        }
        while self.bytes > all_yield_above_bytes
            && let Some(id) = self.next_to_yield(Shortage::Memory)
        {
            self.evict(id, Shortage::Memory);
        }
    }

    fn longest_idle(&self) -> Option<u64> {
        self.idle.values().next().copied()
    }

    fn next_to_yield(&self, shortage: Shortage) -> Option<u64> {
        let unauthenticated = self.holders.get(&Holder::Anonymous).map(|held| &held.ids);
        if let Some(ids) = unauthenticated.filter(|ids| ids.len() > self.count_max / NEWCOMER_DIVISOR) {
            return ids.first().copied();
        }
        self.longest_idle().or_else(|| {
            // The newest has the least work to lose, and the user's established connections stay undisturbed.
            let largest = self.holders.values().max_by_key(|held| shortage.amount(held))?;
            largest.ids.last().copied()
        })
    }

    fn evict(&mut self, id: u64, shortage: Shortage) {
        let entry = &self.entries[&id];
        // Only a user's connection that is in use fails a call.
        let fails_call = entry.holder != Holder::Anonymous && entry.idle_since.is_none();
        let kind = if fails_call { PressureKind::Rejected } else { PressureKind::Evicted };
        let pressure = match shortage {
            Shortage::Slots => &self.slot_pressure,
            Shortage::Memory => &self.memory_pressure,
        };
        pressure.note(kind, || {
            self.holders.iter().map(|(holder, held)| Holding {
                holder: holder.clone(),
                amount: shortage.amount(held),
                address: held.ids.last().and_then(|newest| self.entries[newest].address),
            })
        });
        metrics::connections_rejected().increment(1);

        entry.close.cancel();
        self.remove(id);
    }

    fn insert(&mut self, id: u64, entry: Entry) {
        let held = self.holders.entry(entry.holder.clone()).or_default();
        held.ids.insert(id);
        held.bytes += entry.bytes;
        self.bytes += entry.bytes;
        if let Some(rank) = entry.idle_rank() {
            self.idle.insert(rank, id);
            self.idle_bytes += entry.bytes;
        }
        self.entries.insert(id, entry);
    }

    fn remove(&mut self, id: u64) -> Option<Entry> {
        let entry = self.entries.remove(&id)?;
        let held = self.holders.get_mut(&entry.holder).expect("every entry has its holder");
        held.ids.remove(&id);
        held.bytes -= entry.bytes;
        if held.ids.is_empty() {
            self.holders.remove(&entry.holder);
        }
        self.bytes -= entry.bytes;
        if let Some(rank) = entry.idle_rank() {
            self.idle.remove(&rank);
            self.idle_bytes -= entry.bytes;
        }
        Some(entry)
    }
}

#[cfg(test)]
mod tests;
