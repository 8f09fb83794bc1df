//! Memory that clients occupy, bounded for the whole node (D16).
//!
//! Whoever takes bytes on a client's behalf charges them first, and refuses when they are not there.
//! Bytes that wait for a client, because its request still comes or its answer is still going out,
//! can be claimed back: when memory is short, the clients that have kept it waiting longest lose
//! theirs, so that a thousand slow ones take nothing from those that are quick.

use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

/// A client that keeps memory waiting is left alone for so long: what a request or an answer of the
/// largest size takes on a usual network.
pub const SLOW_AFTER: Duration = Duration::from_secs(1);
/// How long one that needs memory waits for what was claimed back from others.
const RECLAIM_TIMEOUT: Duration = Duration::from_secs(1);

/// What a byte of an answer costs, as a fraction: the door prints what was read, in base64, before it
/// lets go of it.
const RESPONSE_COST: (usize, usize) = (3, 2);

/// Whatever answers are expected, another one may be of one part in so many of what is free. By default that is half a
/// MiB, as much as a shard gives in one of its five calls a second.
const EXPECTED_DIVISOR: usize = 128;

/// What an answer of so many bytes costs.
pub fn response_cost(bytes: usize) -> usize {
    bytes.div_ceil(RESPONSE_COST.1).saturating_mul(RESPONSE_COST.0)
}

/// What to charge for bytes that come piece by piece and cost `cost` so far: a little ahead, so that not every piece
/// asks the budget, but less than `step`, and never twice what is there. A client must send what it wants to occupy.
pub fn charge_ahead(cost: usize, step: usize) -> usize {
    cost.next_multiple_of(step).min(cost.next_power_of_two())
}

/// The budget. Clones share it.
#[derive(Debug, Clone)]
pub struct MemoryBudget {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    bytes_max: usize,
    free: Arc<Semaphore>,
    /// What the answers cost that others make, if they come as large as they may be.
    expected_bytes: AtomicUsize,
    /// Those that wait for their clients, oldest first.
    waiting: Mutex<BTreeMap<u64, Waiting>>,
    next_position: AtomicU64,
    rejected: AtomicU64,
    reclaimed: AtomicU64,
}

#[derive(Debug)]
struct Waiting {
    since: Instant,
    bytes: Arc<AtomicUsize>,
    cancel: CancellationToken,
}

/// What became of a budget so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemoryUse {
    /// Bytes of the budget.
    pub bytes_max: u64,
    /// Bytes that are taken now.
    pub taken_bytes: u64,
    /// Times that bytes were asked for in vain.
    pub rejected: u64,
    /// Clients whose bytes were claimed back.
    pub reclaimed: u64,
}

/// The budget is used up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the node's memory budget for requests is exhausted")]
pub struct BudgetExhausted;

impl MemoryBudget {
    /// A budget of so many bytes.
    pub fn new(bytes: usize) -> Self {
        let bytes_max = bytes.min(Semaphore::MAX_PERMITS);
        MemoryBudget {
            shared: Arc::new(Shared {
                bytes_max,
                free: Arc::new(Semaphore::new(bytes_max)),
                expected_bytes: AtomicUsize::new(0),
                waiting: Mutex::default(),
                next_position: AtomicU64::new(0),
                rejected: AtomicU64::new(0),
                reclaimed: AtomicU64::new(0),
            }),
        }
    }

    /// One that is never spent, for parts that are used alone.
    pub fn unbounded() -> Self {
        MemoryBudget::new(usize::MAX)
    }

    /// An empty charge, to grow.
    pub fn open(&self) -> Charge {
        let permit = Arc::clone(&self.shared.free).try_acquire_many_owned(0);
        Charge { permit: permit.expect("zero permits are always available"), shared: Arc::clone(&self.shared) }
    }

    /// A charge of so many bytes.
    ///
    /// # Errors
    /// [`BudgetExhausted`] when they are not there now.
    pub fn charge(&self, bytes: usize) -> Result<Charge, BudgetExhausted> {
        let mut charge = self.open();
        charge.grow_to(bytes)?;
        Ok(charge)
    }

    /// A charge of so many bytes as soon as they are free; who has asked first gets them first. Only where
    /// those that hold bytes need no more of this budget: else they wait for one another. Cancel-safe.
    ///
    /// # Errors
    /// [`BudgetExhausted`] when the whole budget has less.
    pub async fn charge_when_free(&self, bytes: usize) -> Result<Charge, BudgetExhausted> {
        let fitting = u32::try_from(bytes).ok().filter(|_| bytes <= self.shared.bytes_max);
        let permit = Arc::clone(&self.shared.free).acquire_many_owned(fitting.ok_or(BudgetExhausted)?).await;
        Ok(Charge { permit: permit.expect("the semaphore is never closed"), shared: Arc::clone(&self.shared) })
    }

    /// A copy of `bytes`, for an answer that has `held` bytes already; charged for as long as any part
    /// of it is there. An answer takes no more than half of what it leaves to others, but for its first
    /// bytes: so many answers at once are shorter instead of some being refused.
    ///
    /// # Errors
    /// [`BudgetExhausted`] when there is no room for it now.
    pub fn copy_for_response(&self, bytes: &[u8], held: usize) -> Result<Bytes, BudgetExhausted> {
        if held > 0 && response_cost(held + bytes.len()) > self.free_bytes() / 2 {
            return Err(BudgetExhausted);
        }
        Ok(self.charge(response_cost(bytes.len()))?.hold(Bytes::copy_from_slice(bytes)))
    }

    /// How large an answer may be that others make: `wanted`, or less where little is left beside those that are
    /// expected already, but `minimum`. It takes nothing, since it may never come: its bytes are to be charged as they do.
    ///
    /// # Errors
    /// [`BudgetExhausted`] when there is no room for the least now.
    pub fn expect_response(&self, wanted: usize, minimum: usize) -> Result<ExpectedResponse, BudgetExhausted> {
        let (free, expected) = (self.free_bytes(), self.shared.expected_bytes.load(Ordering::Relaxed));
        let cost_max = (free.saturating_sub(expected) / 3).max(free / EXPECTED_DIVISOR);
        let bytes = wanted.min(minimum.max(cost_max / RESPONSE_COST.0 * RESPONSE_COST.1));
        // Given back at once: what is not there is claimed back from slow clients.
        drop(self.charge(response_cost(bytes.min(minimum)))?);
        self.shared.expected_bytes.fetch_add(response_cost(bytes), Ordering::Relaxed);
        Ok(ExpectedResponse { shared: Arc::clone(&self.shared), bytes })
    }

    /// Says that `bytes` of a charge wait for a client from now on. While the guard lives, `cancel`
    /// is cancelled when others need them; whoever holds them then lets go.
    pub fn wait_for_client(&self, bytes: usize, cancel: CancellationToken) -> ClientWait {
        let (position, bytes) =
            (self.shared.next_position.fetch_add(1, Ordering::Relaxed), Arc::new(AtomicUsize::new(bytes)));
        let waiting = Waiting { since: Instant::now(), bytes: Arc::clone(&bytes), cancel };
        self.shared.waiting.lock().insert(position, waiting);
        ClientWait { shared: Arc::clone(&self.shared), position, bytes }
    }

    /// What is taken, and what was refused so far.
    pub fn usage(&self) -> MemoryUse {
        let shared = &self.shared;
        MemoryUse {
            bytes_max: shared.bytes_max as u64,
            taken_bytes: (shared.bytes_max - shared.free.available_permits().min(shared.bytes_max)) as u64,
            rejected: shared.rejected.load(Ordering::Relaxed),
            reclaimed: shared.reclaimed.load(Ordering::Relaxed),
        }
    }

    /// Bytes that nobody has taken.
    pub fn free_bytes(&self) -> usize {
        self.shared.free.available_permits()
    }
}

impl Shared {
    /// Claims what is not free of `wanted` bytes back from the clients that have kept them waiting
    /// longest. Whether all will be there once those have let go.
    fn reclaim(&self, wanted: usize) -> bool {
        let mut waiting = self.waiting.lock();
        let (now, missing) = (Instant::now(), wanted.saturating_sub(self.free.available_permits()));
        let mut claimed = 0;
        while claimed < missing
            && let Some(oldest) = waiting.first_entry().filter(|oldest| oldest.get().since + SLOW_AFTER <= now)
        {
            let client = oldest.remove();
            claimed += client.bytes.load(Ordering::Relaxed);
            client.cancel.cancel();
            self.reclaimed.fetch_add(1, Ordering::Relaxed);
        }
        claimed >= missing
    }
}

/// An answer that others make; until it is dropped.
#[derive(Debug)]
pub struct ExpectedResponse {
    shared: Arc<Shared>,
    bytes: usize,
}

impl ExpectedResponse {
    /// Bytes that it may have.
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

impl Drop for ExpectedResponse {
    fn drop(&mut self) {
        self.shared.expected_bytes.fetch_sub(response_cost(self.bytes), Ordering::Relaxed);
    }
}

/// Bytes taken from a budget, given back on drop.
#[derive(Debug)]
pub struct Charge {
    permit: OwnedSemaphorePermit,
    shared: Arc<Shared>,
}

impl Charge {
    /// Bytes that it has taken.
    pub fn bytes(&self) -> usize {
        self.permit.num_permits()
    }

    /// Takes what is missing to `bytes`, all or nothing. When it is not there, it is claimed back from
    /// slow clients, for the next one that asks.
    ///
    /// # Errors
    /// [`BudgetExhausted`]; what was taken before stays taken.
    pub fn grow_to(&mut self, bytes: usize) -> Result<(), BudgetExhausted> {
        if self.try_grow_to(bytes) {
            return Ok(());
        }
        self.shared.reclaim(bytes - self.bytes());
        self.shared.rejected.fetch_add(1, Ordering::Relaxed);
        Err(BudgetExhausted)
    }

    /// As [`Charge::grow_to`], and waits a moment for bytes that were claimed back. Cancel-safe.
    ///
    /// # Errors
    /// [`BudgetExhausted`] when nobody has kept bytes waiting, or they did not come.
    pub async fn grow_to_reclaiming(&mut self, bytes: usize) -> Result<(), BudgetExhausted> {
        if self.try_grow_to(bytes) {
            return Ok(());
        }
        let missing = bytes - self.bytes();
        if self.shared.reclaim(missing)
            && let Ok(missing) = u32::try_from(missing)
            && let Ok(more) = timeout(RECLAIM_TIMEOUT, Arc::clone(&self.shared.free).acquire_many_owned(missing)).await
        {
            self.permit.merge(more.expect("the semaphore is never closed"));
            return Ok(());
        }
        self.shared.rejected.fetch_add(1, Ordering::Relaxed);
        Err(BudgetExhausted)
    }

    fn try_grow_to(&mut self, bytes: usize) -> bool {
        let Ok(missing) = u32::try_from(bytes.saturating_sub(self.bytes())) else { return false };
        if missing == 0 {
            return true;
        }
        let more = Arc::clone(&self.shared.free).try_acquire_many_owned(missing);
        more.map(|more| self.permit.merge(more)).is_ok()
    }

    /// Gives back what is above `bytes`.
    pub fn shrink_to(&mut self, bytes: usize) {
        let surplus = self.bytes().saturating_sub(bytes);
        drop(self.permit.split(surplus));
    }

    /// `bytes`, with this charge attached: it is given back when the last part of them is dropped.
    /// Nothing is copied.
    pub fn hold(self, bytes: Bytes) -> Bytes {
        if bytes.is_empty() { bytes } else { Bytes::from_owner(Held { bytes, _charge: self, _wait: None }) }
    }

    /// The same, for bytes that wait for a client: `cancel` is cancelled when others need them. Where nothing is
    /// charged, others would gain nothing, and it is not.
    pub fn hold_for_client(self, bytes: Bytes, cancel: CancellationToken) -> Bytes {
        if bytes.is_empty() || self.bytes() == 0 {
            return bytes;
        }
        let budget = MemoryBudget { shared: Arc::clone(&self.shared) };
        let wait = budget.wait_for_client(self.bytes(), cancel);
        Bytes::from_owner(Held { bytes, _charge: self, _wait: Some(wait) })
    }
}

/// Bytes and what they cost.
struct Held {
    bytes: Bytes,
    _charge: Charge,
    _wait: Option<ClientWait>,
}

impl AsRef<[u8]> for Held {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Somebody waits for a client; until it is dropped.
#[derive(Debug)]
pub struct ClientWait {
    shared: Arc<Shared>,
    position: u64,
    bytes: Arc<AtomicUsize>,
}

impl ClientWait {
    /// So many bytes wait now.
    pub fn set_bytes(&self, bytes: usize) {
        self.bytes.store(bytes, Ordering::Relaxed);
    }
}

impl Drop for ClientWait {
    fn drop(&mut self) {
        self.shared.waiting.lock().remove(&self.position);
    }
}

#[cfg(test)]
mod tests;
