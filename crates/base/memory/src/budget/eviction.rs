//! Takes memory back from transfers that wait on their clients. The largest account yields first, and a reader that is
//! moving yields last.

use super::{Charge, MemoryBudget, Outflow};
use crate::pool::{Accounts, Class};
use anabranch_runtime::{Holding, PressureKind, SLOW_AFTER, STALLED_AFTER};
use anabranch_types::Holder;
use parking_lot::{Mutex, MutexGuard};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// The budget divided by this is the reserve, which stalled transfers leave to the others.
const RESERVE_DIVISOR: usize = 8;
/// An account's oldest requests that are still arriving are reclaimed last, up to the budget divided by this. Otherwise
/// each of many slow uploads would be cancelled shortly before its end, by the retries of the others.
const SPARED_DIVISOR: usize = 4;

/// How far a charge goes to get its memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Urgency {
    /// It evicts no reader that is moving.
    Patient,
    /// A put or a small read that can get no memory otherwise.
    LastResort,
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
    /// Set for records that are on the way to their reader.
    outflow: Option<Outflow>,
    is_large_read: bool,
    /// Dropping such records ends no call.
    is_read_ahead: bool,
}

impl Transfer {
    fn is_moving(&self, now: Instant) -> bool {
        self.outflow.as_ref().is_some_and(|outflow| outflow.is_moving(self.since, now))
    }

    /// Whether it is a request that is still arriving. Growth in the first moments shows nothing, because a stalled
    /// request has that too.
    fn is_growing(&self, now: Instant) -> bool {
        self.size.lock().grown_at.is_some_and(|at| self.since + SLOW_AFTER <= at && now < at + STALLED_AFTER)
    }

    fn bytes(&self) -> usize {
        self.size.lock().bytes
    }
}

#[derive(Debug, Clone, Copy)]
struct TransferSize {
    bytes: usize,
    grown_at: Option<Instant>,
}

impl Charge {
    pub(super) fn wait_for_reader(&self, cancel: CancellationToken, outflow: Option<Outflow>) -> ClientWait {
        let transfer = self.budget.transfer(self.bytes(), cancel);
        let is_read_ahead = outflow.is_none();
        self.budget.register(Transfer { outflow, is_read_ahead, is_large_read: self.gate.is_some(), ..transfer })
    }
}

impl MemoryBudget {
    /// Registers `bytes` of a charge as waiting on a client. While the guard lives, `cancel` is cancelled if the memory
    /// is needed elsewhere. The holder must then release it.
    pub fn wait_for_client(&self, bytes: usize, cancel: CancellationToken) -> ClientWait {
        self.register(self.transfer(bytes, cancel))
    }

    fn transfer(&self, bytes: usize, cancel: CancellationToken) -> Transfer {
        Transfer {
            since: Instant::now(),
            size: Arc::new(Mutex::new(TransferSize { bytes, grown_at: None })),
            cancel,
            reader: self.reader.clone(),
            address: self.address,
            outflow: None,
            is_large_read: false,
            is_read_ahead: false,
        }
    }

    fn register(&self, transfer: Transfer) -> ClientWait {
        let position = self.shared.next_position.fetch_add(1, Ordering::Relaxed);
        let size = Arc::clone(&transfer.size);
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
            by_user.entry(user).or_insert((0, transfer.address)).0 += transfer.bytes() as u64;
        }
        let (user, (amount, address)) = by_user.into_iter().max_by_key(|(_, (amount, _))| *amount)?;
        Some(Holding { holder: Holder::User(Arc::clone(user)), amount, address })
    }

    /// Evicts stalled transfers that keep others short of memory. Call it about once a second.
    ///
    /// A short page fails no charge, so a few frozen readers would otherwise keep everyone's pages short.
    pub fn restore_reserve(&self) {
        self.make_room_for_large_reads(self.shared.lacking.swap(0, Ordering::Relaxed));

        // A body whose signature is not verified yet may evict no reader by itself.
        let has_rejected = self.shared.has_rejected.swap(false, Ordering::Relaxed);
        let reserve = self.shared.pool.capacity() / RESERVE_DIVISOR;
        if self.free_bytes() >= reserve {
            return;
        }
        let mut eviction = Eviction::begin(self, STALLED_AFTER);
        let now = eviction.now;
        for spares_moving in [true, !has_rejected] {
            for holder in eviction.largest_first(0) {
                // What unverified bodies hold is no reason to evict verified work.
                let excused = |accounts: &Accounts| if holder.is_claimed() { 0 } else { accounts.claimed() };
                let is_spared = |one: &Transfer| one.is_growing(now) || (spares_moving && one.is_moving(now));
                eviction.choose(&holder, is_spared, |accounts| accounts.free() + excused(accounts) >= reserve);
            }
            eviction.carry_out();
        }
    }

    /// Readers that have stopped keep half of what a read of `cost` leaves of the large reads.
    fn make_room_for_large_reads(&self, cost: usize) {
        if cost == 0 {
            return;
        }
        let mut eviction = Eviction::begin(self, STALLED_AFTER);
        let now = eviction.now;
        let has_stopped = |one: &Transfer| one.is_large_read && one.since + STALLED_AFTER <= now && !one.is_moving(now);
        let stopped: usize = eviction.transfers.values().filter(|one| has_stopped(one)).map(Transfer::bytes).sum();
        let kept = self.shared.large_reads.capacity().saturating_sub(cost) / 2;

        let enough = eviction.accounts.free() + stopped.saturating_sub(kept);
        for holder in eviction.largest_first(0) {
            eviction.choose(&holder, |one| !has_stopped(one), |accounts| accounts.free() >= enough);
        }
        eviction.carry_out();
    }

    /// Evicts until a charge of `own` bytes can grow to `bytes`. Returns whether that was possible.
    ///
    /// A holder evicts no account that is smaller than its other charges, so one at its limit evicts only itself.
    pub(super) fn reclaim(&self, class: Class, own: usize, bytes: usize, urgency: Urgency) -> bool {
        let holder = &self.holder;
        let is_enough = |accounts: &Accounts| accounts.allows(holder, class, own, bytes - own);
        let mut eviction = Eviction::begin(self, SLOW_AFTER);
        let now = eviction.now;
        let held_min = if *holder == Holder::Node { 0 } else { eviction.accounts.held_by(holder).saturating_sub(own) };
        let mut victims = eviction.largest_first(held_min);
        victims.retain(|victim| victim.is_claimed() || !holder.is_claimed());

        for victim in &victims {
            // Under overload, uploads take over a second. The queue behind them must not make them fail halfway.
            eviction.age_min = if class == Class::Bulk && victim == holder { STALLED_AFTER } else { SLOW_AFTER };
            for mut quota in [self.shared.pool.capacity() / SPARED_DIVISOR, 0] {
                let is_spared = |one: &Transfer| {
                    let rest = quota.checked_sub(one.bytes()).filter(|_| one.is_growing(now));
                    quota = rest.unwrap_or(quota);
                    rest.is_some() || one.is_moving(now)
                };
                eviction.choose(victim, is_spared, is_enough);
                eviction.carry_out();
            }
        }

        eviction.age_min = SLOW_AFTER;
        if urgency == Urgency::LastResort {
            for victim in victims.iter().filter(|victim| *victim != holder) {
                eviction.choose(victim, |_| false, is_enough);
            }
        }
        // A moving reader is evicted only if that helps.
        let is_enough = is_enough(&eviction.accounts);
        if is_enough {
            eviction.carry_out();
        }
        is_enough
    }
}

/// One round of evictions.
struct Eviction<'a> {
    budget: &'a MemoryBudget,
    transfers: MutexGuard<'a, Transfers>,
    /// The accounts as they will be once the chosen transfers have released their memory.
    accounts: Accounts,
    chosen: Vec<(Holder, u64)>,
    /// Younger transfers stay.
    age_min: Duration,
    now: Instant,
}

impl<'a> Eviction<'a> {
    fn begin(budget: &'a MemoryBudget, age_min: Duration) -> Self {
        let transfers = budget.shared.transfers.lock();
        let accounts = budget.shared.pool.inspect(Accounts::clone);
        Eviction { budget, transfers, accounts, chosen: Vec::new(), age_min, now: Instant::now() }
    }

    /// The holders that have at least `held_min`.
    fn largest_first(&self, held_min: usize) -> Vec<Holder> {
        let mut holdings = Vec::from_iter(self.accounts.holdings().filter(|one| one.amount >= held_min as u64));
        holdings.sort_by_key(|holding| Reverse(holding.amount));
        holdings.into_iter().map(|holding| holding.holder).collect()
    }

    /// Chooses the oldest transfers of `holder` until it `is_enough`.
    fn choose(
        &mut self,
        holder: &Holder,
        mut is_spared: impl FnMut(&Transfer) -> bool,
        is_enough: impl Fn(&Accounts) -> bool,
    ) {
        for (key, transfer) in self.transfers.range((holder.clone(), 0)..=(holder.clone(), u64::MAX)) {
            if self.now < transfer.since + self.age_min || is_enough(&self.accounts) {
                break;
            }
            if !is_spared(transfer) {
                self.chosen.push(key.clone());
                // The size of a transfer may be an estimate.
                self.accounts.remove(holder, transfer.bytes().min(self.accounts.held_by(holder)));
            }
        }
    }

    fn carry_out(&mut self) {
        for transfer in self.chosen.drain(..).filter_map(|key| self.transfers.remove(&key)) {
            if !transfer.is_read_ahead {
                self.budget.shared.pool.note(PressureKind::Evicted);
            }
            transfer.cancel.cancel();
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
