//! The limits on open connections: their number and their memory.
//!
//! Each connection reports its user, its memory and whether it is idle. `table.rs` decides which one yields.

mod footprint;
mod table;

pub(super) use footprint::Buffers;
pub use table::ConnectionMemory;

use anabranch_runtime::Pools;
use anabranch_service::Origin;
use anabranch_types::Holder;
use footprint::Footprint;
use parking_lot::Mutex;
use std::sync::Arc;
use table::{Entry, Table};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

/// The connections of all listeners.
#[derive(Debug)]
pub(crate) struct ConnectionSlots {
    table: Arc<Mutex<Table>>,
}

/// One connection's entry. Clones share it. The default one counts against no limit.
#[derive(Debug, Clone, Default)]
pub(crate) struct Slot(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    /// The table, and the connection's id in it.
    entry: Option<(Arc<Mutex<Table>>, u64)>,
    /// A copy of what the table knows, so that a busy connection does not lock it.
    usage: Mutex<Usage>,
    resumed: Notify,
}

#[derive(Debug, Default)]
struct Usage {
    user: Option<Holder>,
    is_idle: bool,
    footprint: Footprint,
}

/// Releases a slot on drop, although the tasks of its requests may still have clones.
#[derive(Debug)]
pub(super) struct SlotGuard(pub(super) Slot);

impl ConnectionSlots {
    pub(crate) fn new(max: usize, pools: &Pools) -> Self {
        ConnectionSlots { table: Arc::new(Mutex::new(Table::new(max, pools))) }
    }

    pub(crate) fn set_max(&self, max: usize) {
        self.table.lock().set_count_max(max);
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.table.lock().bytes()
    }

    pub(crate) fn set_memory(&self, memory: ConnectionMemory) {
        self.table.lock().set_memory(memory);
    }

    /// Admits a new connection. At the limit, another one yields. `close` is cancelled when this one must.
    pub(super) fn acquire(&self, origin: Origin, close: CancellationToken) -> SlotGuard {
        let footprint = Footprint::new(origin.is_tls);
        let id = self.table.lock().admit(Entry::new(origin.address, footprint.bytes(), close));
        let usage = Mutex::new(Usage { footprint, ..Usage::default() });
        SlotGuard(Slot(Arc::new(Shared { entry: Some((Arc::clone(&self.table), id)), usage, resumed: Notify::new() })))
    }
}

impl Slot {
    /// The user of the first authenticated request. A proxy's connection counts against that user alone.
    pub(crate) fn holder(&self) -> Holder {
        self.0.usage.lock().user.clone().unwrap_or(Holder::Anonymous)
    }

    pub(crate) fn is_authenticated(&self) -> bool {
        self.0.usage.lock().user.is_some()
    }

    /// Records an authenticated request.
    pub(crate) fn authenticate(&self, user: impl FnOnce() -> Holder) {
        let mut usage = self.0.usage.lock();
        if usage.user.is_none() {
            let user = usage.user.insert(user()).clone();
            self.in_table(|table, id| table.set_holder(id, user));
        }
    }

    /// Counts the connection as idle, and completes when its next request has begun.
    pub(super) async fn idle_until_used(&self) {
        self.set_idle(true);
        self.0.resumed.notified().await;
    }

    pub(super) fn begin_request(&self) {
        if self.set_idle(false) {
            self.0.resumed.notify_one();
        }
    }

    /// Records that the connection has replaced its buffers with new ones.
    pub(super) fn set_buffers(&self, buffers: Buffers) {
        self.change_footprint(|footprint| footprint.set_buffers(buffers));
    }

    pub(super) fn received(&self, bytes: usize) {
        self.change_footprint(|footprint| footprint.received(bytes));
    }

    /// Returns whether that is a change.
    fn set_idle(&self, is_idle: bool) -> bool {
        let mut usage = self.0.usage.lock();
        let is_changed = std::mem::replace(&mut usage.is_idle, is_idle) != is_idle;
        if is_changed {
            self.in_table(|table, id| table.set_idle(id, is_idle));
        }
        is_changed
    }

    fn change_footprint(&self, change: impl FnOnce(&mut Footprint)) {
        let mut usage = self.0.usage.lock();
        let before = usage.footprint.bytes();
        change(&mut usage.footprint);
        let bytes = usage.footprint.bytes();
        if bytes != before {
            self.in_table(|table, id| table.set_bytes(id, bytes));
        }
    }

    fn in_table(&self, change: impl FnOnce(&mut Table, u64)) {
        if let Some((table, id)) = &self.0.entry {
            change(&mut table.lock(), *id);
        }
    }
}

impl Drop for SlotGuard {
    fn drop(&mut self) {
        self.0.in_table(Table::release);
    }
}
