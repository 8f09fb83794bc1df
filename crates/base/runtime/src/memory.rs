//! The node-wide budget for memory held on behalf of clients (D16).
//!
//! Code charges the budget before it allocates for a client, and rejects the request if that fails. Memory that waits
//! on a client, for a request still arriving or a response still being sent, can be reclaimed. When the budget runs
//! out, the clients that have waited longest are cancelled, so slow clients cannot starve fast ones.

mod receive_buffer;

pub use receive_buffer::ReceiveBuffer;

use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

/// The grace period before a client's memory can be reclaimed. The largest request or response takes about this long on
/// a typical network.
pub const SLOW_AFTER: Duration = Duration::from_secs(1);
/// How long a charge waits for reclaimed memory to be released.
const RECLAIM_TIMEOUT: Duration = Duration::from_secs(1);
/// A request that has grown within this time is still arriving.
const GROWING_WITHIN: Duration = Duration::from_secs(5);
/// The oldest requests that are still arriving are reclaimed last, up to the budget divided by this. Otherwise each of
/// many slow uploads would be cancelled shortly before its end, by the retries of the others.
const SPARED_DIVISOR: usize = 4;

/// The cost of one response byte, as a fraction. The API frontend encodes records as base64 before it drops them.
const RESPONSE_COST: (usize, usize) = (3, 2);

/// However many responses are expected, a new one may use the free bytes divided by this. By default that is about half
/// a MiB, which is what a shard returns in one of its five calls per second.
const EXPECTED_DIVISOR: usize = 128;

/// The budget divided by this is the allowance of [`ReceiveBuffer`]. It is part of the node's untracked memory.
const ALLOWANCE_DIVISOR: usize = 8;

/// The charge for a response of `bytes`.
pub fn response_cost(bytes: usize) -> usize {
    bytes.div_ceil(RESPONSE_COST.1).saturating_mul(RESPONSE_COST.0)
}

/// Rounds up `cost` for data that arrives in pieces, so that not every piece touches the budget. It adds less than
/// `step` and less than `cost`, so a client must actually send data to occupy memory.
pub fn charge_ahead(cost: usize, step: usize) -> usize {
    cost.next_multiple_of(step).min(cost.next_power_of_two())
}

/// A memory budget. Clones share it.
#[derive(Debug, Clone)]
pub struct MemoryBudget {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    bytes_max: usize,
    free: Arc<Semaphore>,
    /// What is left of the allowance for bytes that clients have declared but not sent.
    allowance: Arc<Semaphore>,
    /// The total cost of the expected responses from other nodes, at their maximum size.
    expected_bytes: AtomicUsize,
    /// Charges that are waiting on their clients, oldest first.
    waiting: Mutex<BTreeMap<u64, Waiting>>,
    next_position: AtomicU64,
    rejected: AtomicU64,
    reclaimed: AtomicU64,
}

#[derive(Debug)]
struct Waiting {
    since: Instant,
    size: Arc<Mutex<WaitingSize>>,
    cancel: CancellationToken,
}

#[derive(Debug, Clone, Copy)]
struct WaitingSize {
    bytes: usize,
    grown_at: Option<Instant>,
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

/// The budget has too few free bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the node's memory budget for requests is exhausted")]
pub struct BudgetExhausted;

impl MemoryBudget {
    pub fn new(bytes: usize) -> Self {
        let bytes_max = bytes.min(Semaphore::MAX_PERMITS);
        MemoryBudget {
            shared: Arc::new(Shared {
                bytes_max,
                free: Arc::new(Semaphore::new(bytes_max)),
                allowance: Arc::new(Semaphore::new(bytes_max / ALLOWANCE_DIVISOR)),
                expected_bytes: AtomicUsize::new(0),
                waiting: Mutex::default(),
                next_position: AtomicU64::new(0),
                rejected: AtomicU64::new(0),
                reclaimed: AtomicU64::new(0),
            }),
        }
    }

    /// A practically unlimited budget, for components used on their own.
    pub fn unbounded() -> Self {
        MemoryBudget::new(usize::MAX)
    }

    /// Creates an empty charge that can grow.
    pub fn open(&self) -> Charge {
        let permit = Arc::clone(&self.shared.free).try_acquire_many_owned(0);
        Charge { permit: permit.expect("zero permits are always available"), shared: Arc::clone(&self.shared) }
    }

    /// Charges `bytes`.
    ///
    /// # Errors
    /// [`BudgetExhausted`] if they are not free now.
    pub fn charge(&self, bytes: usize) -> Result<Charge, BudgetExhausted> {
        let mut charge = self.open();
        charge.grow_to(bytes)?;
        Ok(charge)
    }

    /// Waits in FIFO order until `bytes` are free, and charges them. Use it only if holders of this budget never need
    /// more of it, or they can deadlock. Cancel-safe.
    ///
    /// # Errors
    /// [`BudgetExhausted`] if `bytes` exceeds the whole budget.
    pub async fn charge_when_free(&self, bytes: usize) -> Result<Charge, BudgetExhausted> {
        let fitting = u32::try_from(bytes).ok().filter(|_| bytes <= self.shared.bytes_max);
        let permit = Arc::clone(&self.shared.free).acquire_many_owned(fitting.ok_or(BudgetExhausted)?).await;
        Ok(Charge { permit: permit.expect("the semaphore is never closed"), shared: Arc::clone(&self.shared) })
    }

    /// Chooses the size limit for a response from another node. It is `wanted`, reduced if memory is short or many
    /// responses are expected, but not below `minimum`.
    ///
    /// Nothing is charged, because the response may never arrive. Charge its bytes as they do.
    ///
    /// # Errors
    /// [`BudgetExhausted`] if even `minimum` does not fit now.
    pub fn expect_response(&self, wanted: usize, minimum: usize) -> Result<ExpectedResponse, BudgetExhausted> {
        let (free, expected) = (self.free_bytes(), self.shared.expected_bytes.load(Ordering::Relaxed));
        let cost_max = (free.saturating_sub(expected) / 3).max(free / EXPECTED_DIVISOR);
        let bytes = wanted.min(minimum.max(cost_max / RESPONSE_COST.0 * RESPONSE_COST.1));
        // Released immediately. A failed charge starts reclaiming memory from slow clients.
        drop(self.charge(response_cost(bytes.min(minimum)))?);
        self.shared.expected_bytes.fetch_add(response_cost(bytes), Ordering::Relaxed);
        Ok(ExpectedResponse { shared: Arc::clone(&self.shared), bytes })
    }

    /// Registers `bytes` of a charge as waiting on a client. While the guard lives, `cancel` is cancelled if the memory
    /// is needed elsewhere. The holder must then release it.
    pub fn wait_for_client(&self, bytes: usize, cancel: CancellationToken) -> ClientWait {
        let position = self.shared.next_position.fetch_add(1, Ordering::Relaxed);
        let size = Arc::new(Mutex::new(WaitingSize { bytes, grown_at: None }));
        let waiting = Waiting { since: Instant::now(), size: Arc::clone(&size), cancel };
        self.shared.waiting.lock().insert(position, waiting);
        ClientWait { shared: Arc::clone(&self.shared), position, size }
    }

    pub fn usage(&self) -> MemoryUse {
        let shared = &self.shared;
        MemoryUse {
            bytes_max: shared.bytes_max as u64,
            taken_bytes: (shared.bytes_max - shared.free.available_permits().min(shared.bytes_max)) as u64,
            rejected: shared.rejected.load(Ordering::Relaxed),
            reclaimed: shared.reclaimed.load(Ordering::Relaxed),
        }
    }

    /// The bytes not charged.
    pub fn free_bytes(&self) -> usize {
        self.shared.free.available_permits()
    }
}

impl Shared {
    /// Cancels the longest-waiting clients until `wanted` bytes will be free. Returns whether that was possible.
    fn reclaim(&self, wanted: usize) -> bool {
        let mut waiting = self.waiting.lock();
        let (now, missing) = (Instant::now(), wanted.saturating_sub(self.free.available_permits()));
        let mut claimed = 0;
        for mut spared_bytes in [self.bytes_max / SPARED_DIVISOR, 0] {
            let mut next = 0;
            while claimed < missing
                && let Some((&position, client)) = waiting.range(next..).next()
                && client.since + SLOW_AFTER <= now
            {
                next = position + 1;
                let WaitingSize { bytes, grown_at } = *client.size.lock();
                // Growth in the first moments shows nothing, because a stalled request has that too.
                let is_growing =
                    grown_at.is_some_and(|at| client.since + SLOW_AFTER <= at && now < at + GROWING_WITHIN);
                if is_growing && bytes <= spared_bytes {
                    spared_bytes -= bytes;
                    continue;
                }
                claimed += bytes;
                client.cancel.cancel();
                waiting.remove(&position);
                self.reclaimed.fetch_add(1, Ordering::Relaxed);
            }
        }
        claimed >= missing
    }
}

/// A response expected from another node. It counts until this is dropped.
#[derive(Debug)]
pub struct ExpectedResponse {
    shared: Arc<Shared>,
    bytes: usize,
}

impl ExpectedResponse {
    /// Its size limit.
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

impl Drop for ExpectedResponse {
    fn drop(&mut self) {
        self.shared.expected_bytes.fetch_sub(response_cost(self.bytes), Ordering::Relaxed);
    }
}

/// Bytes charged to a budget. Released on drop.
#[derive(Debug)]
pub struct Charge {
    permit: OwnedSemaphorePermit,
    shared: Arc<Shared>,
}

impl Charge {
    pub fn bytes(&self) -> usize {
        self.permit.num_permits()
    }

    /// Grows the charge to `bytes`, all or nothing. A failure starts reclaiming memory from slow clients for later
    /// callers.
    ///
    /// # Errors
    /// [`BudgetExhausted`]. The charge keeps its previous size.
    pub fn grow_to(&mut self, bytes: usize) -> Result<(), BudgetExhausted> {
        if self.try_grow_to(bytes) {
            return Ok(());
        }
        self.shared.reclaim(bytes - self.bytes());
        self.shared.rejected.fetch_add(1, Ordering::Relaxed);
        Err(BudgetExhausted)
    }

    /// Adds the cost of `bytes` for a response that already holds `held` bytes.
    ///
    /// After its first bytes, a response may grow to at most half of the free memory. Under load, responses therefore
    /// get shorter instead of being rejected.
    ///
    /// # Errors
    /// [`BudgetExhausted`] if the bytes do not fit now.
    pub fn grow_response(&mut self, bytes: usize, held: usize) -> Result<(), BudgetExhausted> {
        if held > 0 && response_cost(held + bytes) > self.shared.free.available_permits() / 2 {
            return Err(BudgetExhausted);
        }
        self.grow_to(self.bytes() + response_cost(bytes))
    }

    /// Like [`Charge::grow_to`], but waits briefly for reclaimed memory. Cancel-safe.
    ///
    /// # Errors
    /// [`BudgetExhausted`] if too little can be reclaimed or it is not released in time.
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

    /// Releases everything above `bytes`.
    pub fn shrink_to(&mut self, bytes: usize) {
        let surplus = self.bytes().saturating_sub(bytes);
        drop(self.permit.split(surplus));
    }

    /// Attaches the charge to `bytes` without copying. It is released when the last slice is dropped.
    pub fn hold(self, bytes: Bytes) -> Bytes {
        if bytes.is_empty() { bytes } else { Bytes::from_owner(Held { bytes, _charge: self, _wait: None }) }
    }

    /// Like [`Charge::hold`], for bytes that wait on a client. `cancel` is cancelled if the memory is needed elsewhere,
    /// unless the charge is empty.
    pub fn hold_for_client(self, bytes: Bytes, cancel: CancellationToken) -> Bytes {
        if bytes.is_empty() || self.bytes() == 0 {
            return bytes;
        }
        let budget = MemoryBudget { shared: Arc::clone(&self.shared) };
        let wait = budget.wait_for_client(self.bytes(), cancel);
        Bytes::from_owner(Held { bytes, _charge: self, _wait: Some(wait) })
    }
}

/// Bytes with their charge.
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

/// Marks memory as waiting on a client until this is dropped.
#[derive(Debug)]
pub struct ClientWait {
    shared: Arc<Shared>,
    position: u64,
    size: Arc<Mutex<WaitingSize>>,
}

impl ClientWait {
    /// Updates the number of waiting bytes.
    pub fn set_bytes(&self, bytes: usize) {
        let mut size = self.size.lock();
        if bytes > size.bytes {
            size.grown_at = Some(Instant::now());
        }
        size.bytes = bytes;
    }
}

impl Drop for ClientWait {
    fn drop(&mut self) {
        self.shared.waiting.lock().remove(&self.position);
    }
}

#[cfg(test)]
mod tests;
