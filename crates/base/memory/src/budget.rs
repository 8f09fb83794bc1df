//! The node-wide budget for memory held on behalf of clients (D16).
//!
//! Code charges the budget before it allocates for a client. A read waits for a [`Grant`], a large request waits for its
//! admission, and anything else is rejected if its charge fails. The budget is a [`Pool`], so each charge counts against
//! a [`Holder`], which leaves room for the others. Memory that waits on a client can be reclaimed, as the last resort.

mod admission;
mod eviction;
mod grant;
mod outflow;
mod receive_buffer;

pub use admission::UNADMITTED_BYTES_MAX;
pub use eviction::ClientWait;
pub use grant::{Grant, PAGE_BYTES_MIN, response_cost};
pub use outflow::Outflow;
pub use receive_buffer::ReceiveBuffer;

use crate::pool::{Class, Pool, Share};
use anabranch_runtime::{Pressure, PressureKind, SLOW_AFTER};
use anabranch_types::Holder;
use bytes::Bytes;
use eviction::{Transfers, Urgency};
use parking_lot::Mutex;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::task::Poll;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// Response bytes up to this size fit a connection's own buffers, and are not charged.
pub const UNCHARGED_BYTES_MAX: usize = 4 << 10;
/// An account is light while it has at most this much, which is the cost of one second of a shard's read limit. Its
/// charges then never wait behind those of heavier accounts.
const LIGHT_BYTES: usize = 3 << 20;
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
    /// That of the call which reads.
    outflow: Option<Outflow>,
}

#[derive(Debug)]
struct Shared {
    pool: Pool,
    pressure: Pressure,
    /// What is left of the allowance for bytes that clients have declared but not sent.
    allowance: Arc<Semaphore>,
    /// Limits the large reads of all clients to half of the budget. The rest is for puts and small reads.
    large_reads: Pool,
    /// A quarter more, for the addresses that have little of that half. One slow link would otherwise hold up all others.
    other_large_reads: Pool,
    /// Limits the lengths that clients have declared before their signatures could be verified. It holds no memory.
    claims: Pool,
    /// The largest cost that a read has lacked since the last [`MemoryBudget::restore_reserve`].
    lacking: AtomicUsize,
    /// Whether a request has been rejected since then.
    has_rejected: AtomicBool,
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
            large_reads: Pool::new(bytes_max / 2, Pressure::default()),
            other_large_reads: Pool::new(bytes_max / 4, Pressure::default()),
            claims: Pool::new(bytes_max / 2, Pressure::default()),
            lacking: AtomicUsize::new(0),
            has_rejected: AtomicBool::new(false),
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
        MemoryBudget { reader: reader.cloned(), ..self.of_client(holder, self.address) }
    }

    /// The same budget, for `holder` and a client at `address`.
    #[must_use]
    pub fn of_client(&self, holder: Holder, address: Option<IpAddr>) -> Self {
        MemoryBudget { shared: Arc::clone(&self.shared), holder, address, reader: None, outflow: None }
    }

    /// The same budget, for the reads of a call whose responses leave through `outflow`.
    #[must_use]
    pub fn through(self, outflow: Option<Outflow>) -> Self {
        MemoryBudget { outflow, ..self }
    }

    /// Creates an empty charge that can grow.
    pub fn open(&self) -> Charge {
        Charge { share: self.shared.pool.open(self.holder.clone(), self.address), gate: None, budget: self.clone() }
    }

    /// Its account at its client's address.
    pub fn clients(&self) -> Holder {
        Holder::Clients(Arc::new((self.holder.clone(), self.address)))
    }

    fn is_for_reads(&self) -> bool {
        matches!(self.holder, Holder::Stream(_) | Holder::Consumer(..))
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
    /// Its share of the large reads or of the claims, if it needed one. It shrinks with `share`.
    gate: Option<Share>,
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
        self.budget.reclaim(Class::Small, self.bytes(), bytes, self.urgency(bytes));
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
        if self.budget.reclaim(Class::Small, self.bytes(), bytes, self.urgency(bytes))
            && timeout(SLOW_AFTER, self.share.grow_to(bytes)).await.is_ok()
        {
            return Ok(());
        }
        Err(self.reject())
    }

    /// Waits in the pool's queue until the charge has `bytes`, and reclaims memory meanwhile. Cancel-safe.
    async fn wait_for(&mut self, class: Class, bytes: usize) {
        let own = self.bytes();
        let urgency = self.urgency(bytes);
        let Charge { share, budget, .. } = self;
        // Most waits end by themselves within a second.
        let mut next = Urgency::Patient;
        let reclaim = || _ = budget.reclaim(class, own, bytes, std::mem::replace(&mut next, urgency));
        nagging(share.grow_as(class, bytes), reclaim).await;
    }

    /// What its account has in other charges.
    fn others(&self) -> usize {
        self.budget.shared.pool.held_by(&self.budget.holder).saturating_sub(self.bytes())
    }

    fn class_for(&self, bytes: usize) -> Class {
        let is_small = bytes <= response_cost(PAGE_BYTES_MIN) || self.others() + bytes <= LIGHT_BYTES;
        if is_small { Class::Small } else { Class::Bulk }
    }

    /// An account that has more can get memory by finishing its own work, and a large read can wait.
    fn urgency(&self, bytes: usize) -> Urgency {
        let is_large_read = self.budget.is_for_reads() && bytes > LIGHT_BYTES;
        let is_last_resort = self.budget.holder == Holder::Node || (self.others() <= LIGHT_BYTES && !is_large_read);
        if is_last_resort { Urgency::LastResort } else { Urgency::Patient }
    }

    fn reject(&self) -> BudgetExhausted {
        self.budget.shared.pool.note(PressureKind::Rejected);
        self.budget.shared.has_rejected.fetch_or(!self.budget.is_for_reads(), Ordering::Relaxed);
        BudgetExhausted
    }

    /// Releases everything above `bytes`.
    pub fn shrink_to(&mut self, bytes: usize) {
        self.share.shrink_to(bytes);
        self.gate.iter_mut().for_each(|gate| gate.shrink_to(bytes));
    }

    /// Takes over `other`, which must be of the same budget, holder and client.
    pub fn absorb(&mut self, other: Charge) {
        self.share.absorb(other.share);
        match (&mut self.gate, other.gate) {
            (Some(gate), Some(other)) => gate.absorb(other),
            (none @ None, other) => *none = other,
            (Some(_), None) => {}
        }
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
        if bytes.is_empty() { bytes } else { Bytes::from_owner(Held { bytes, _with: self.share }) }
    }

    /// Like [`Charge::hold`], for bytes that wait on a client. `cancel` is cancelled if the memory is needed elsewhere,
    /// unless the charge is empty.
    pub fn hold_for_client(self, bytes: Bytes, cancel: CancellationToken) -> Bytes {
        if bytes.is_empty() || self.bytes() == 0 {
            return bytes;
        }
        let wait = self.budget.wait_for_client(self.bytes(), cancel);
        Bytes::from_owner(Held { bytes, _with: (self.share, wait) })
    }
}

/// Awaits `wait`, and calls `nag` at once and then every second while it lasts. Cancel-safe if `wait` is.
async fn nagging<T>(wait: impl Future<Output = T>, mut nag: impl FnMut()) -> T {
    let mut wait = pin!(wait);
    loop {
        if let Poll::Ready(output) = futures::poll!(&mut wait) {
            return output;
        }
        nag();
        if let Ok(output) = timeout(SLOW_AFTER, &mut wait).await {
            return output;
        }
    }
}

/// Bytes with their charge.
struct Held<T> {
    bytes: Bytes,
    _with: T,
}

impl<T> AsRef<[u8]> for Held<T> {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests;
