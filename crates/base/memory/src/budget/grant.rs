//! The memory of one read, from before its scan until the socket has its last byte.
//!
//! A client's read first waits for the least that it needs. Whoever copies its records then reserves more for a full
//! page, as far as there is room without a wait. A read never waits while it holds a grant, so grants cannot deadlock.

use super::{
    BudgetExhausted, Charge, ClientWait, Held, LIGHT_BYTES, MemoryBudget, Outflow, Shared, UNCHARGED_BYTES_MAX, nagging,
};
use crate::pool::{Class, Pool, Share};
use anabranch_runtime::{MOMENT, PressureKind, SLOW_AFTER};
use anabranch_types::{Chunks, Holder};
use bytes::Bytes;
use parking_lot::Mutex;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// The smallest size limit of a page. A read of this size is small in any account.
pub const PAGE_BYTES_MIN: usize = 16 << 10;
/// A poll is small up to the room for large pages divided by this. By default that is a page of half a MiB, which is what
/// a shard returns in one of its five calls per second.
const POLL_DIVISOR: usize = 72;

tokio::task_local! {
    static CURRENT: Grant;
}

/// The charge for records of `bytes`. It covers their decryption and their encoding as base64.
pub fn response_cost(bytes: usize) -> usize {
    bytes.saturating_add(bytes.div_ceil(2))
}

fn bytes_for(cost: usize) -> usize {
    cost - cost.div_ceil(3)
}

/// The memory of one read. Clones share it, and the last one releases it.
#[derive(Clone)]
pub struct Grant(Arc<Mutex<State>>);

struct State {
    charge: Charge,
    /// Such a read may wait long for its client, so it counts among the large reads.
    is_for_client: bool,
    /// The part of `charge` that was waited for, or that holds records.
    needed: usize,
    /// The cost that it could not cover.
    missed: Option<usize>,
    /// Whether memory has limited the page to less than a poller needs to keep up with a shard.
    is_short: bool,
    wait: Option<ClientWait>,
    /// Dropped after `charge`, so that whoever waits for it finds the room.
    guard: Option<Box<dyn Send>>,
}

impl MemoryBudget {
    /// Waits in the fair queue until a client may read records of `bytes`. Cancel-safe.
    ///
    /// # Errors
    /// [`BudgetExhausted`] if they exceed the whole budget.
    pub async fn grant(self, bytes: usize) -> Result<Grant, BudgetExhausted> {
        let cost = response_cost(bytes);
        let mut charge = self.open();
        if cost > self.shared.pool.capacity() {
            return Err(charge.reject());
        }

        let class = charge.class_for(cost);
        if class == Class::Bulk {
            charge.gate = Some(nagging(self.among_large_reads(cost), || self.note_lack(cost)).await);
        }
        charge.wait_for(class, cost).await;
        Ok(Grant::of(charge, true))
    }

    /// Waits for a share of `cost`, in whichever pool of large reads has room first.
    async fn among_large_reads(&self, cost: usize) -> Share {
        let Shared { large_reads, other_large_reads, .. } = &*self.shared;
        let take = async |pool: &Pool| {
            let mut gate = pool.open(self.clients(), self.address);
            gate.grow_as(Class::Bulk, cost.min(pool.capacity())).await;
            gate
        };
        let at_address = large_reads.holdings().into_iter().filter(|holding| holding.address == self.address);
        let is_light = at_address.map(|holding| holding.amount).sum::<u64>() <= LIGHT_BYTES as u64;
        tokio::select! {
            biased;
            gate = take(large_reads) => gate,
            gate = take(other_large_reads), if is_light && cost <= other_large_reads.capacity() => gate,
        }
    }

    /// Like [`MemoryBudget::grant`], if there is room now. It evicts nothing.
    pub fn try_grant(&self, bytes: usize) -> Option<Grant> {
        let mut charge = self.open();
        let cost = response_cost(bytes);
        (cost == 0 || charge.try_grow_read(charge.class_for(cost), cost, true)).then(|| Grant::of(charge, true))
    }

    /// The grant of the client's read that this task is making. Any other read gets an empty one.
    pub fn grant_of_read(&self) -> Grant {
        Grant::current().unwrap_or_else(|| Grant::of(self.open(), false))
    }

    /// A client that has paused could not use more memory, and would only evict itself.
    fn note_lack(&self, cost: usize) {
        if !self.outflow.as_ref().is_some_and(|outflow| outflow.is_stuck(2 * SLOW_AFTER)) {
            self.shared.lacking.fetch_max(cost, Ordering::Relaxed);
        }
    }

    /// Reports that a poll has returned less than its shard's limit, for lack of memory.
    pub fn note_short_page(&self) {
        self.shared.pool.note(PressureKind::Shortened);
    }
}

impl Charge {
    fn try_grow_read(&mut self, class: Class, cost: usize, is_for_client: bool) -> bool {
        if class == Class::Small || !is_for_client {
            return self.share.try_grow_to(cost);
        }
        let large_reads = &self.budget.shared.large_reads;
        let mut gate = self.gate.take().unwrap_or_else(|| large_reads.open(self.budget.clients(), self.budget.address));
        let before = gate.amount();
        let has_grown = gate.try_grow_as(class, cost) && self.share.try_grow_as(class, cost);
        if !has_grown {
            gate.shrink_to(before);
        }
        self.gate = Some(gate).filter(|gate| gate.amount() > 0);
        has_grown
    }
}

impl State {
    /// A page takes only a part of the room, so the pages of concurrent readers settle at equal sizes.
    fn grow_page(&mut self, wanted: usize, is_poll: bool) {
        let State { charge, is_for_client, .. } = self;
        let budget = &charge.budget;
        let pool = &budget.shared.pool;
        let (others, free) = standing(pool, &budget.holder, charge.bytes());
        let while_light = |held| LIGHT_BYTES.saturating_sub(held).min(Class::Small.room(others, free) / 3);
        // The last quarter is for puts, and for the pages of light accounts.
        let spare = free.saturating_sub(pool.capacity() / 4);
        let room = Class::Small.room(others, spare);
        let least = response_cost(PAGE_BYTES_MIN).max(if is_poll { room / POLL_DIVISOR } else { 0 });
        let small = wanted.min(while_light(others).max(least));

        let mut large = wanted.min(room / 2);
        if wanted > small && *is_for_client {
            let own = charge.gate.as_ref().map_or(0, Share::amount);
            let (at_address, free) = standing(&budget.shared.large_reads, &budget.clients(), own);
            // The readers at another address of a heavy account still get pages that keep up with a shard.
            large = large.max(wanted.min(while_light(at_address)).min(spare / 2));
            large = large.min(Class::Bulk.room(at_address, free) / 2);
        }
        if large <= small || !charge.try_grow_read(Class::Bulk, large, *is_for_client) {
            let _is_reserved = charge.share.try_grow_to(small);
        }
    }
}

/// What `holder` has in `pool`, and what is free, as if it had released `own`.
fn standing(pool: &Pool, holder: &Holder, own: usize) -> (usize, usize) {
    pool.inspect(|accounts| (accounts.held_by(holder).saturating_sub(own), accounts.free() + own))
}

impl Grant {
    fn of(charge: Charge, is_for_client: bool) -> Self {
        let needed = charge.bytes();
        let state = State { charge, is_for_client, needed, missed: None, is_short: false, wait: None, guard: None };
        Grant(Arc::new(Mutex::new(state)))
    }

    /// Runs `read`, whose scans and peer calls then use this grant.
    pub fn scope<F: Future>(&self, read: F) -> impl Future<Output = F::Output> + use<F> {
        CURRENT.scope(self.clone(), read)
    }

    pub fn current() -> Option<Grant> {
        CURRENT.try_with(Grant::clone).ok()
    }

    pub fn is_empty(&self) -> bool {
        self.0.lock().charge.bytes() == 0
    }

    /// Grows towards a page of `wanted` bytes without a wait, and returns the size limit for the page.
    pub fn reserve(&self, wanted: u64, is_poll: bool) -> u64 {
        let mut state = self.0.lock();
        let cost = response_cost(usize::try_from(wanted).unwrap_or(usize::MAX));
        if cost > state.charge.bytes() {
            state.grow_page(cost, is_poll);
        }

        let reserved = state.charge.bytes();
        let is_short = reserved < cost.min(LIGHT_BYTES);
        if is_short {
            state.charge.budget.note_lack(cost.min(LIGHT_BYTES));
        }
        state.is_short = is_short && is_poll;
        wanted.min(bytes_for(reserved).max(PAGE_BYTES_MIN) as u64)
    }

    /// Reports that the page ends before the newest record.
    pub fn note_cut(&self) {
        let mut state = self.0.lock();
        if std::mem::take(&mut state.is_short) {
            state.charge.budget.note_short_page();
        }
    }

    /// Awaits the `reply` of another node. If that is late, the page is charged only when it arrives, so that a silent
    /// leader holds up no other shard.
    pub async fn awaiting<T>(&self, mut reply: impl Future<Output = T> + Unpin) -> T {
        if let Ok(reply) = timeout(MOMENT, &mut reply).await {
            return reply;
        }
        let needed = self.0.lock().needed;
        self.resize(needed);
        reply.await
    }

    /// Makes room for records that cost this much, before they are copied. The headers of a page may exceed its size
    /// limit, so it is enough if the records themselves fit.
    ///
    /// # Errors
    /// [`BudgetExhausted`] if there is no room now. See [`Grant::missed_bytes`].
    pub fn cover(&self, cost: usize) -> Result<(), BudgetExhausted> {
        let mut state = self.0.lock();
        let State { charge, is_for_client, needed, missed, .. } = &mut *state;
        if bytes_for(cost) > charge.bytes() {
            if !*is_for_client {
                charge.grow_to(cost)?;
            } else if !charge.try_grow_read(charge.class_for(cost), cost, true) {
                *missed = Some(cost);
                return Err(BudgetExhausted);
            }
        }
        *needed = cost.min(charge.bytes()).max(*needed);
        Ok(())
    }

    /// The size of the records that did not fit. Drop this grant, and read them again with one of that size.
    pub fn missed_bytes(&self) -> Option<usize> {
        self.0.lock().missed.map(bytes_for)
    }

    /// Ends a scan or a peer call. Unless a client's read owns the grant, it shrinks to `records`, which then keep it.
    pub fn pass_to(&self, records: &mut Chunks) {
        if !self.0.lock().is_for_client {
            self.resize(response_cost(records.plain_bytes()));
            records.hold_with(|| self.clone());
        }
    }

    /// Makes the grant as large as what it now covers. That exists already, so only the whole budget limits a growth.
    pub fn resize(&self, cost: usize) {
        let mut state = self.0.lock();
        let charge = &mut state.charge;
        charge.shrink_to(cost);
        if cost > charge.bytes() {
            let mut more = charge.budget.shared.pool.open(Holder::Node, None);
            if more.try_grow_to(cost - charge.bytes()) {
                more.transfer(charge.budget.holder.clone());
                charge.share.absorb(more);
            }
        }
        state.wait.iter().for_each(|wait| wait.set_bytes(state.charge.bytes()));
    }

    /// Takes over the memory of `other`, which must be for the same reader.
    pub fn absorb(&self, other: &Grant) {
        let mut other = other.0.lock();
        let empty = other.charge.budget.open();
        self.0.lock().charge.absorb(std::mem::replace(&mut other.charge, empty));
    }

    /// Marks the records as waiting for their client. The call is evicted if that stops while others lack memory.
    pub fn await_client(&self, outflow: &Outflow) {
        self.make_evictable(outflow.evict(), Some(outflow));
    }

    /// Completes when others lack the memory. For records that were read ahead, and can be read again.
    pub async fn wanted_back(&self) {
        let wanted = CancellationToken::new();
        self.make_evictable(&wanted, None);
        wanted.cancelled().await;
    }

    fn make_evictable(&self, cancel: &CancellationToken, outflow: Option<&Outflow>) {
        let State { charge, wait, .. } = &mut *self.0.lock();
        let is_charged = charge.bytes() > response_cost(UNCHARGED_BYTES_MAX);
        *wait = is_charged.then(|| charge.wait_for_reader(cancel.clone(), outflow.cloned()));
    }

    /// Drops `guard` once the records are sent.
    pub fn keep(&self, guard: impl Send + 'static) {
        self.0.lock().guard = Some(Box::new(guard));
    }

    /// Makes `grant` last as long as `part` of its records, without a copy.
    pub fn share(grant: Option<&Grant>, part: Bytes) -> Bytes {
        match grant.filter(|_| part.len() > UNCHARGED_BYTES_MAX) {
            Some(grant) => Bytes::from_owner(Held { bytes: part, _with: grant.clone() }),
            None => part,
        }
    }

    /// Passes `grant` to the message that has replaced its records.
    pub fn hold(grant: Option<Grant>, message: Bytes) -> Bytes {
        let grant = grant.filter(|_| message.len() > UNCHARGED_BYTES_MAX);
        Grant::share(grant.inspect(|grant| grant.resize(message.len())).as_ref(), message)
    }
}

impl fmt::Debug for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Grant").field(&self.0.lock().charge.bytes()).finish()
    }
}

/// Grants carry no data, so they make no difference between two events.
impl PartialEq for Grant {
    fn eq(&self, _: &Grant) -> bool {
        true
    }
}

impl Eq for Grant {}

#[cfg(test)]
mod tests;
