//! The one rule for all that a node's clients share: a holder always leaves room for the others.
//!
//! A share may grow while its holder's other shares are at most three times what then remains free. One greedy holder
//! therefore leaves a quarter of a pool, and a holder without another share may take whatever is free.

mod accounts;

pub use accounts::leaves_room;
pub(crate) use accounts::{Accounts, Class};

use anabranch_runtime::{Holding, Pressure, PressureKind};
use anabranch_types::Holder;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use tokio::sync::oneshot;

/// A capacity that holders share by the rule. Clones share it.
#[derive(Debug, Clone)]
pub struct Pool {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    capacity: usize,
    state: Mutex<State>,
    pressure: Pressure,
}

#[derive(Debug)]
struct State {
    accounts: Accounts,
    /// Each holder's waiting shares. No queue is empty.
    queues: BTreeMap<Holder, BTreeMap<Ticket, Waiter>>,
    next_ticket: u64,
}

type Ticket = (Class, u64);

#[derive(Debug)]
struct Waiter {
    /// The size of the share while it waits.
    own: usize,
    more: usize,
    address: Option<IpAddr>,
    granted: oneshot::Sender<()>,
}

impl Pool {
    pub fn new(capacity: usize, pressure: Pressure) -> Self {
        let state = State { accounts: Accounts::new(capacity), queues: BTreeMap::new(), next_ticket: 0 };
        Pool { shared: Arc::new(Shared { capacity, state: Mutex::new(state), pressure }) }
    }

    /// The smallest capacity of which a holder that is alone gets `slots` shares of one.
    pub const fn capacity_for(slots: usize) -> usize {
        slots.saturating_add(slots.saturating_sub(1).div_ceil(accounts::HELD_PER_FREE))
    }

    pub fn capacity(&self) -> usize {
        self.shared.capacity
    }

    pub fn free(&self) -> usize {
        self.shared.state.lock().accounts.free()
    }

    pub fn held_by(&self, holder: &Holder) -> usize {
        self.shared.state.lock().accounts.held_by(holder)
    }

    /// How much `holder` can add in small shares before the rule stops it.
    pub fn allowance(&self, holder: &Holder) -> usize {
        self.shared.state.lock().accounts.allowance(holder)
    }

    /// Every holder that has a share, in the order of [`Holder`].
    pub fn holdings(&self) -> Vec<Holding> {
        self.shared.state.lock().accounts.holdings().collect()
    }

    pub(crate) fn inspect<T>(&self, read: impl FnOnce(&Accounts) -> T) -> T {
        read(&self.shared.state.lock().accounts)
    }

    /// Creates an empty share that can grow. `address` is that of the client, for the log.
    pub fn open(&self, holder: Holder, address: Option<IpAddr>) -> Share {
        Share { pool: self.clone(), holder, address, amount: 0 }
    }

    /// Takes `amount` if the rule allows it now. Otherwise notes a rejection.
    pub fn try_take(&self, holder: Holder, address: Option<IpAddr>, amount: usize) -> Option<Share> {
        let mut share = self.open(holder, address);
        if share.try_grow_to(amount) {
            return Some(share);
        }
        self.note(PressureKind::Rejected);
        None
    }

    /// Waits until the rule allows `amount`, or the whole capacity if that is less. See [`Share::grow_to`].
    pub async fn take(&self, holder: Holder, address: Option<IpAddr>, amount: usize) -> Share {
        let mut share = self.open(holder, address);
        share.grow_to(amount.min(self.capacity())).await;
        share
    }

    /// Reports that a client got less than it wanted.
    pub fn note(&self, kind: PressureKind) {
        self.shared.pressure.note(kind, || self.holdings());
    }
}

impl State {
    /// What is kept free for the node's own next waiter. Small shares would otherwise overtake it without end.
    fn reserved(&self) -> usize {
        self.queues.get(&Holder::Node).and_then(|queue| queue.values().next()).map_or(0, |waiter| waiter.more)
    }

    fn try_add(&mut self, share: &Share, class: Class, more: usize) -> bool {
        let fits = more.saturating_add(self.reserved()) <= self.accounts.free();
        let is_behind = || self.first_in_bulk().is_some_and(|(held, _)| held <= self.accounts.held_by(&share.holder));
        let is_allowed = fits
            && self.accounts.allows(&share.holder, class, share.amount, more)
            && (class == Class::Small || !is_behind());
        if is_allowed {
            self.accounts.add(&share.holder, share.address, more);
            // Another waiter may be the first in bulk now.
            self.serve();
        }
        is_allowed
    }

    /// Serves the waiters that the rule allows, beginning with the holder that has least.
    fn serve(&mut self) {
        while let Some((holder, ticket)) = self.next_to_serve() {
            let waiter = self.dequeue(&holder, ticket).expect("it was just found");
            self.accounts.add(&holder, waiter.address, waiter.more);
            // A waiter that is being dropped learns of the grant from its missing ticket.
            let _is_listening = waiter.granted.send(());
        }
    }

    /// The first waiter of each holder.
    fn firsts(&self) -> impl Iterator<Item = (&Holder, Ticket, &Waiter)> {
        let firsts = self.queues.iter().filter_map(|(holder, queue)| Some((holder, queue.first_key_value()?)));
        firsts.map(|(holder, (ticket, waiter))| (holder, *ticket, waiter))
    }

    /// The only waiter of its class that may be served, and what its holder has.
    fn first_in_bulk(&self) -> Option<(usize, Ticket)> {
        let bulk = self.firsts().filter(|(_, (class, _), _)| *class == Class::Bulk);
        bulk.map(|(holder, ticket, _)| (self.accounts.held_by(holder), ticket)).min()
    }

    fn next_to_serve(&self) -> Option<(Holder, Ticket)> {
        let free_for_clients = self.accounts.free().saturating_sub(self.reserved());
        let first_in_bulk = self.first_in_bulk().map(|(_, ticket)| ticket);
        let allowed = self.firsts().filter(|&(holder, ticket @ (class, _), waiter)| {
            let is_due = class == Class::Small || Some(ticket) == first_in_bulk;
            let fits = *holder == Holder::Node || waiter.more <= free_for_clients;
            is_due && fits && self.accounts.allows(holder, class, waiter.own, waiter.more)
        });
        let next = allowed.min_by_key(|&(holder, (class, number), _)| (class, self.accounts.held_by(holder), number));
        next.map(|(holder, ticket, _)| (holder.clone(), ticket))
    }

    fn dequeue(&mut self, holder: &Holder, ticket: Ticket) -> Option<Waiter> {
        let queue = self.queues.get_mut(holder)?;
        let waiter = queue.remove(&ticket);
        if queue.is_empty() {
            self.queues.remove(holder);
        }
        waiter
    }
}

/// A holder's part of a pool. Released on drop.
#[derive(Debug)]
pub struct Share {
    pool: Pool,
    holder: Holder,
    address: Option<IpAddr>,
    amount: usize,
}

impl Share {
    pub fn amount(&self) -> usize {
        self.amount
    }

    pub fn holder(&self) -> &Holder {
        &self.holder
    }

    pub fn address(&self) -> Option<IpAddr> {
        self.address
    }

    /// Grows the share to `amount` if the rule allows it now, all or nothing. A failure notes no pressure.
    pub fn try_grow_to(&mut self, amount: usize) -> bool {
        self.try_grow_as(Class::Small, amount)
    }

    pub(crate) fn try_grow_as(&mut self, class: Class, amount: usize) -> bool {
        let more = amount.saturating_sub(self.amount);
        let has_grown = more == 0 || self.pool.shared.state.lock().try_add(self, class, more);
        if has_grown {
            self.amount += more;
        }
        has_grown
    }

    /// Waits until the share can grow to `amount`. The holder that has least goes first, and the shares of one holder
    /// go in order. Holders that wait for more while they hold some can deadlock, so they need a timeout. Cancel-safe.
    pub async fn grow_to(&mut self, amount: usize) {
        self.grow_as(Class::Small, amount).await;
    }

    pub(crate) async fn grow_as(&mut self, class: Class, amount: usize) {
        let more = amount.saturating_sub(self.amount);
        let (ticket, is_granted) = {
            let mut state = self.pool.shared.state.lock();
            let first = state.queues.get(&self.holder).and_then(|queue| queue.keys().next());
            let is_first = first.is_none_or(|(waiting, _)| class < *waiting);
            if more == 0 || (is_first && state.try_add(self, class, more)) {
                self.amount += more;
                return;
            }
            let (granted, is_granted) = oneshot::channel();
            let ticket = (class, state.next_ticket);
            state.next_ticket += 1;
            let waiter = Waiter { own: self.amount, more, address: self.address, granted };
            state.queues.entry(self.holder.clone()).or_default().insert(ticket, waiter);
            (ticket, is_granted)
        };
        let _queued = Queued { share: self, ticket, more };
        is_granted.await.expect("a waiter leaves its queue only by a grant or its own drop");
    }

    /// Releases everything above `amount`.
    pub fn shrink_to(&mut self, amount: usize) {
        let surplus = self.amount.saturating_sub(amount);
        if surplus > 0 {
            self.amount = amount;
            let mut state = self.pool.shared.state.lock();
            state.accounts.remove(&self.holder, surplus);
            state.serve();
        }
    }

    /// Takes over `other`, which must be of the same pool and holder.
    pub(crate) fn absorb(&mut self, mut other: Share) {
        debug_assert!(Arc::ptr_eq(&self.pool.shared, &other.pool.shared) && self.holder == other.holder);
        self.amount += std::mem::take(&mut other.amount);
    }

    /// Moves the share to `holder`, whatever that has already.
    pub fn transfer(&mut self, holder: Holder) {
        if self.amount > 0 && holder != self.holder {
            let mut state = self.pool.shared.state.lock();
            state.accounts.remove(&self.holder, self.amount);
            state.accounts.add(&holder, self.address, self.amount);
            state.serve();
        }
        self.holder = holder;
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

/// A share in its queue. The end of the wait, by grant or by cancellation, settles the share's amount.
struct Queued<'a> {
    share: &'a mut Share,
    ticket: Ticket,
    more: usize,
}

impl Drop for Queued<'_> {
    fn drop(&mut self) {
        let mut state = self.share.pool.shared.state.lock();
        if state.dequeue(&self.share.holder, self.ticket).is_some() {
            state.serve();
        } else {
            self.share.amount += self.more;
        }
    }
}

#[cfg(test)]
mod tests;
