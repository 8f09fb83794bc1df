//! Takes memory back from transfers that wait on their clients. The largest account yields first.

use super::{MemoryBudget, RESERVE_DIVISOR};
use crate::pool::{Accounts, Holding, PressureKind};
use crate::progress::{BUFFER_DRAIN_MAX, TRANSFER_BYTES_PER_SECOND_MIN};
use anabranch_types::Holder;
use parking_lot::Mutex;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// The grace period before a client's memory can be reclaimed. The largest request or response takes about this long on
/// a typical network.
pub const SLOW_AFTER: Duration = Duration::from_secs(1);
/// After this long, a transfer also yields to the reserve, which no request is waiting for.
pub(super) const STALLED_AFTER: Duration = Duration::from_secs(5);
/// A request that has grown within this time is still arriving.
pub(super) const GROWING_WITHIN: Duration = Duration::from_secs(5);
/// An account's oldest requests that are still arriving are reclaimed last, up to the budget divided by this. Otherwise
/// each of many slow uploads would be cancelled shortly before its end, by the retries of the others.
const SPARED_DIVISOR: usize = 4;
/// The oldest responses that are moving yield only to another account, up to the budget divided by this. Otherwise the
/// readers of many shards on one slow link would cancel each other's responses, and none would arrive. The rest of
/// their account stays evictable for its other readers.
const MOVING_DIVISOR: usize = 2;

/// Shows whether a connection's client is reading at the minimum rate. Clones share it.
#[derive(Debug, Clone)]
pub struct Outflow {
    moving_until: Arc<Mutex<Instant>>,
}

impl Default for Outflow {
    fn default() -> Self {
        Outflow { moving_until: Arc::new(Mutex::new(Instant::now())) }
    }
}

impl Outflow {
    /// Credits the time that `bytes` take at that rate, because a socket accepts its bytes in bursts.
    pub fn wrote(&self, bytes: usize) {
        let now = Instant::now();
        let earned = Duration::from_secs(bytes as u64) / TRANSFER_BYTES_PER_SECOND_MIN;
        let mut moving_until = self.moving_until.lock();
        *moving_until = (now.max(*moving_until) + earned).min(now + BUFFER_DRAIN_MAX);
    }

    fn is_moving(&self, now: Instant) -> bool {
        now < *self.moving_until.lock()
    }
}

/// The bytes of the oldest transfers that an eviction still skips.
struct Spared {
    /// Of requests that are still arriving.
    growing: usize,
    /// Of responses whose connections are moving.
    moving: usize,
}

/// The transfers that wait on their clients. Those of one holder are in order of age.
pub(super) type Transfers = BTreeMap<(Holder, u64), Transfer>;

#[derive(Debug)]
pub(super) struct Transfer {
    since: Instant,
    size: Arc<Mutex<TransferSize>>,
    cancel: CancellationToken,
    reader: Option<Arc<str>>,
    address: Option<IpAddr>,
    outflow: Option<Outflow>,
}

#[derive(Debug, Clone, Copy)]
struct TransferSize {
    bytes: usize,
    grown_at: Option<Instant>,
}

impl MemoryBudget {
    /// Registers `bytes` of a charge as waiting on a client. While the guard lives, `cancel` is cancelled if the memory
    /// is needed elsewhere. The holder must then release it.
    pub fn wait_for_client(&self, bytes: usize, cancel: CancellationToken) -> ClientWait {
        let position = self.shared.next_position.fetch_add(1, Ordering::Relaxed);
        let size = Arc::new(Mutex::new(TransferSize { bytes, grown_at: None }));
        let reader = self.reader.clone();
        let address = self.address;
        let outflow = self.outflow.clone();
        let transfer = Transfer { since: Instant::now(), size: Arc::clone(&size), cancel, reader, address, outflow };
        self.shared.transfers.lock().insert((self.holder.clone(), position), transfer);
        ClientWait { budget: self.clone(), position, size }
    }

    /// Finds the user for whom most of the largest account waits, for the report of a later shortage. A stream's name
    /// does not show which of its readers is frozen. Call it about once a second.
    pub fn find_slow_reader(&self) {
        let largest = self.shared.pool.holdings().into_iter().max_by_key(|holding| holding.amount);
        let found = largest.and_then(|Holding { holder, .. }| self.slow_reader_of(&holder).map(|user| (holder, user)));
        self.shared.pressure.set_slow_reader(found);
    }

    fn slow_reader_of(&self, account: &Holder) -> Option<Holding> {
        let transfers = self.shared.transfers.lock();
        let own = transfers.range((account.clone(), 0)..=(account.clone(), u64::MAX)).map(|(_, transfer)| transfer);
        let now = Instant::now();
        let mut by_user = BTreeMap::new();
        for transfer in own.take_while(|transfer| transfer.since + SLOW_AFTER <= now) {
            let Some(user) = &transfer.reader else { continue };
            by_user.entry(user).or_insert((0, transfer.address)).0 += transfer.size.lock().bytes as u64;
        }
        let (user, (amount, address)) = by_user.into_iter().max_by_key(|(_, (amount, _))| *amount)?;
        Some(Holding { holder: Holder::User(Arc::clone(user)), amount, address })
    }

    /// Evicts stalled transfers until an eighth of the budget will be free. Call it about once a second.
    ///
    /// A short page fails no charge, so a few frozen readers would otherwise keep everyone's pages short.
    pub fn restore_reserve(&self) {
        let reserve = self.shared.pool.capacity() / RESERVE_DIVISOR;
        if self.free_bytes() >= reserve {
            return;
        }
        let mut eviction = Eviction::begin(self, STALLED_AFTER);
        // One quota for all accounts, so that slow readers of many streams cannot keep the reserve.
        let mut spared = Spared { growing: usize::MAX, moving: self.shared.pool.capacity() / MOVING_DIVISOR };
        for holder in eviction.largest_first(0) {
            // What unverified bodies hold is no reason to evict verified work.
            let excused = |accounts: &Accounts| if holder.is_claimed() { 0 } else { accounts.claimed() };
            eviction.evict(&holder, &mut spared, |accounts| accounts.free() + excused(accounts) >= reserve);
        }
    }

    /// Evicts until a charge of `own` bytes can grow by `more`. Returns whether that was possible.
    ///
    /// A holder evicts no account that is smaller than its other charges, so one at its limit evicts only itself.
    pub(super) fn reclaim(&self, own: usize, more: usize) -> bool {
        let holder = &self.holder;
        let is_enough = |accounts: &Accounts| accounts.allows(holder, own, more);
        let capacity = self.shared.pool.capacity();

        let mut eviction = Eviction::begin(self, SLOW_AFTER);
        let held_min = if *holder == Holder::Node { 0 } else { eviction.accounts.held_by(holder).saturating_sub(own) };
        let victims = eviction.largest_first(held_min);
        for victim in victims.iter().filter(|victim| victim.is_claimed() || !holder.is_claimed()) {
            let moving = if victim == holder { capacity / MOVING_DIVISOR } else { 0 };
            eviction.evict(victim, &mut Spared { growing: capacity / SPARED_DIVISOR, moving }, is_enough);
            eviction.evict(victim, &mut Spared { growing: 0, moving }, is_enough);
        }
        is_enough(&eviction.accounts)
    }
}

/// One round of evictions.
struct Eviction<'a> {
    budget: &'a MemoryBudget,
    /// The accounts as they will be once the evicted transfers have released their memory.
    accounts: Accounts,
    /// Younger transfers stay.
    age_min: Duration,
    now: Instant,
}

impl<'a> Eviction<'a> {
    fn begin(budget: &'a MemoryBudget, age_min: Duration) -> Self {
        Eviction { budget, accounts: budget.shared.pool.inspect(Accounts::clone), age_min, now: Instant::now() }
    }

    /// The holders that have at least `held_min`.
    fn largest_first(&self, held_min: usize) -> Vec<Holder> {
        let mut holdings = Vec::from_iter(self.accounts.holdings().filter(|one| one.amount >= held_min as u64));
        holdings.sort_by_key(|holding| Reverse(holding.amount));
        holdings.into_iter().map(|holding| holding.holder).collect()
    }

    /// Cancels the oldest transfers of `holder` until it `is_enough`.
    fn evict(&mut self, holder: &Holder, spared: &mut Spared, is_enough: impl Fn(&Accounts) -> bool) {
        let shared = &self.budget.shared;
        let mut transfers = shared.transfers.lock();
        // The other accounts also hold requests, about which a connection's writes say nothing.
        let is_read = matches!(holder, Holder::Stream(_) | Holder::Consumer(..));
        let mut evicted = Vec::new();
        for (key, transfer) in transfers.range((holder.clone(), 0)..=(holder.clone(), u64::MAX)) {
            if self.now < transfer.since + self.age_min || is_enough(&self.accounts) {
                break;
            }
            let TransferSize { bytes, grown_at } = *transfer.size.lock();
            // Growth in the first moments shows nothing, because a stalled request has that too.
            let is_growing =
                grown_at.is_some_and(|at| transfer.since + SLOW_AFTER <= at && self.now < at + GROWING_WITHIN);
            if is_growing && bytes <= spared.growing {
                spared.growing -= bytes;
                continue;
            }
            let is_moving = is_read && transfer.outflow.as_ref().is_some_and(|outflow| outflow.is_moving(self.now));
            if is_moving && bytes <= spared.moving {
                spared.moving -= bytes;
                continue;
            }

            shared.pool.note(PressureKind::Evicted);
            transfer.cancel.cancel();
            evicted.push(key.clone());
            // The size of a transfer may be an estimate.
            self.accounts.remove(holder, bytes.min(self.accounts.held_by(holder)));
        }
        for key in evicted {
            transfers.remove(&key);
        }
    }
}

/// Marks memory as waiting on a client until this is dropped.
#[derive(Debug)]
pub struct ClientWait {
    budget: MemoryBudget,
    position: u64,
    size: Arc<Mutex<TransferSize>>,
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
        let key = (std::mem::take(&mut self.budget.holder), self.position);
        self.budget.shared.transfers.lock().remove(&key);
    }
}
