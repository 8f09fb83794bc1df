//! The node-wide budget for memory held on behalf of clients (D16).
//!
//! Code charges the budget before it allocates for a client, and rejects the request if that fails. The budget is a
//! [`Pool`], so each charge counts against a [`Holder`], which leaves room for the others. Memory that waits on a
//! client, for a request still arriving or a response still being sent, can be reclaimed.

mod eviction;
mod pages;
mod receive_buffer;
mod send_window;

pub use eviction::{ClientWait, Outflow, SLOW_AFTER};
pub use pages::{BATCH_BYTES_MIN, ExpectedResponse, response_cost};
pub use receive_buffer::ReceiveBuffer;
pub use send_window::{Reservation, SendWindow, Sender, Turn};

use crate::pool::{Pool, Pressure, PressureKind, Share};
use anabranch_types::Holder;
use bytes::Bytes;
use eviction::Transfers;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// How long a charge waits for reclaimed memory to be released.
const RECLAIM_TIMEOUT: Duration = Duration::from_secs(1);
/// The budget divided by this is the reserve, which large readers and stalled transfers leave to the others.
const RESERVE_DIVISOR: usize = 8;
/// The budget divided by this is the allowance of [`ReceiveBuffer`]. It is part of the node's untracked memory.
const ALLOWANCE_DIVISOR: usize = 8;

/// Rounds up `cost` for data that arrives in pieces, so that not every piece touches the budget. It adds less than
/// `step` and less than `cost`, so a client must actually send data to occupy memory.
pub fn charge_ahead(cost: usize, step: usize) -> usize {
    cost.next_multiple_of(step).min(cost.next_power_of_two())
}

/// A memory budget, and the holder that its charges count against. Clones share the budget.
#[derive(Debug, Clone)]
pub struct MemoryBudget {
    shared: Arc<Shared>,
    holder: Holder,
    address: Option<IpAddr>,
    /// The user whose request now counts against a stream or a consumer.
    reader: Option<Arc<str>>,
    /// That of the client's connection.
    outflow: Option<Outflow>,
}

#[derive(Debug)]
struct Shared {
    pool: Pool,
    pressure: Pressure,
    /// What is left of the allowance for bytes that clients have declared but not sent.
    allowance: Arc<Semaphore>,
    /// The cost of the responses that each holder expects from other nodes, at their maximum size.
    expected: Mutex<BTreeMap<Holder, usize>>,
    transfers: Mutex<Transfers>,
    next_position: AtomicU64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemoryUse {
    /// The size of the budget.
    pub bytes_max: u64,
    pub taken_bytes: u64,
    /// The number of failed charges.
    pub rejected: u64,
    /// The number of clients whose memory was reclaimed.
    pub reclaimed: u64,
}

/// The budget has too few free bytes for this holder.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the node's memory budget for requests is exhausted")]
pub struct BudgetExhausted;

impl MemoryBudget {
    /// A budget that is in no report. Its holder is the node.
    pub fn new(bytes: usize) -> Self {
        MemoryBudget::reporting(bytes, Pressure::default())
    }

    /// A budget that notes its shortages in `pressure`. Its holder is the node.
    pub fn reporting(bytes: usize, pressure: Pressure) -> Self {
        let bytes_max = bytes.min(Semaphore::MAX_PERMITS);
        let shared = Shared {
            pool: Pool::new(bytes_max, pressure.clone()),
            pressure,
            allowance: Arc::new(Semaphore::new(bytes_max / ALLOWANCE_DIVISOR)),
            expected: Mutex::default(),
            transfers: Mutex::default(),
            next_position: AtomicU64::new(0),
        };
        MemoryBudget { shared: Arc::new(shared), holder: Holder::Node, address: None, reader: None, outflow: None }
    }

    /// A practically unlimited budget, for components used on their own.
    pub fn unbounded() -> Self {
        MemoryBudget::new(usize::MAX)
    }

    /// The same budget and client, for `holder`.
    #[must_use]
    pub fn of(&self, holder: Holder) -> Self {
        let reader = if let Holder::User(user) = &self.holder { Some(user) } else { self.reader.as_ref() };
        MemoryBudget { reader: reader.cloned(), outflow: self.outflow.clone(), ..self.of_client(holder, self.address) }
    }

    /// The same budget, for `holder` and a client at `address`.
    #[must_use]
    pub fn of_client(&self, holder: Holder, address: Option<IpAddr>) -> Self {
        MemoryBudget { shared: Arc::clone(&self.shared), holder, address, reader: None, outflow: None }
    }

    /// The same budget and client, whose responses leave through `outflow`.
    #[must_use]
    pub fn through(self, outflow: Outflow) -> Self {
        MemoryBudget { outflow: Some(outflow), ..self }
    }

    /// Creates an empty charge that can grow.
    pub fn open(&self) -> Charge {
        Charge { share: self.shared.pool.open(self.holder.clone(), self.address), budget: self.clone() }
    }

    /// Charges `bytes`.
    ///
    /// # Errors
    /// [`BudgetExhausted`] if the holder cannot have them now.
    pub fn charge(&self, bytes: usize) -> Result<Charge, BudgetExhausted> {
        let mut charge = self.open();
        charge.grow_to(bytes)?;
        Ok(charge)
    }

    /// Waits until the holder can have `bytes`, and charges them. The charges of one holder go in FIFO order. Use it
    /// only if holders of this budget never need more of it, or they can deadlock. Cancel-safe.
    ///
    /// # Errors
    /// [`BudgetExhausted`] if `bytes` exceeds the whole budget.
    pub async fn charge_when_free(&self, bytes: usize) -> Result<Charge, BudgetExhausted> {
        if bytes > self.shared.pool.capacity() {
            return Err(BudgetExhausted);
        }
        let mut charge = self.open();
        charge.share.grow_to(bytes).await;
        Ok(charge)
    }

    /// The use of the whole budget, by all holders.
    pub fn usage(&self) -> MemoryUse {
        let Shared { pool, pressure, .. } = &*self.shared;
        MemoryUse {
            bytes_max: pool.capacity() as u64,
            taken_bytes: (pool.capacity() - pool.free()) as u64,
            rejected: pressure.count(PressureKind::Rejected),
            reclaimed: pressure.count(PressureKind::Evicted),
        }
    }

    /// The bytes not charged.
    pub fn free_bytes(&self) -> usize {
        self.shared.pool.free()
    }
}

/// Bytes charged to a budget. Released on drop.
#[derive(Debug)]
pub struct Charge {
    share: Share,
    budget: MemoryBudget,
}

impl Charge {
    pub fn bytes(&self) -> usize {
        self.share.amount()
    }

    /// The budget and the holder that it counts against.
    pub fn budget(&self) -> &MemoryBudget {
        &self.budget
    }

    /// Grows the charge to `bytes`, all or nothing. A failure starts reclaiming memory from slow clients for later
    /// callers.
    ///
    /// # Errors
    /// [`BudgetExhausted`]. The charge keeps its previous size.
    pub fn grow_to(&mut self, bytes: usize) -> Result<(), BudgetExhausted> {
        if self.share.try_grow_to(bytes) {
            return Ok(());
        }
        self.budget.reclaim(self.bytes(), bytes - self.bytes());
        Err(self.reject())
    }

    /// Like [`Charge::grow_to`], but waits briefly for reclaimed memory. Cancel-safe.
    ///
    /// # Errors
    /// [`BudgetExhausted`] if too little can be reclaimed or it is not released in time.
    pub async fn grow_to_reclaiming(&mut self, bytes: usize) -> Result<(), BudgetExhausted> {
        if self.share.try_grow_to(bytes) {
            return Ok(());
        }
        if self.budget.reclaim(self.bytes(), bytes - self.bytes())
            && timeout(RECLAIM_TIMEOUT, self.share.grow_to(bytes)).await.is_ok()
        {
            return Ok(());
        }
        Err(self.reject())
    }

    fn reject(&self) -> BudgetExhausted {
        self.budget.shared.pool.note(PressureKind::Rejected);
        BudgetExhausted
    }

    /// Releases everything above `bytes`.
    pub fn shrink_to(&mut self, bytes: usize) {
        self.share.shrink_to(bytes);
    }

    /// Moves the charge to `holder`, whatever that has already.
    pub fn transfer(&mut self, holder: Holder) {
        if holder != self.budget.holder {
            self.share.transfer(holder.clone());
            self.budget = self.budget.of(holder);
        }
    }

    /// Attaches the charge to `bytes` without copying. It is released when the last slice is dropped.
    pub fn hold(self, bytes: Bytes) -> Bytes {
        if bytes.is_empty() { bytes } else { Bytes::from_owner(Held { bytes, _share: self.share, _wait: None }) }
    }

    /// Like [`Charge::hold`], for bytes that wait on a client. `cancel` is cancelled if the memory is needed elsewhere,
    /// unless the charge is empty.
    pub fn hold_for_client(self, bytes: Bytes, cancel: CancellationToken) -> Bytes {
        if bytes.is_empty() || self.bytes() == 0 {
            return bytes;
        }
        let wait = self.budget.wait_for_client(self.bytes(), cancel);
        Bytes::from_owner(Held { bytes, _share: self.share, _wait: Some(wait) })
    }
}

/// Bytes with their charge.
struct Held {
    bytes: Bytes,
    _share: Share,
    _wait: Option<ClientWait>,
}

impl AsRef<[u8]> for Held {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests;
