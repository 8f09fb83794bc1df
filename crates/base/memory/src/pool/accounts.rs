//! The amount of each holder, and the rule that limits it.

use anabranch_runtime::Holding;
use anabranch_types::Holder;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// A holder may have this many times what remains free.
pub(super) const HELD_PER_FREE: usize = 3;

/// Which form of the rule a share grows by. Small shares are served first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Class {
    Small,
    /// Its holder may have only twice what remains free, so a queue of these leaves room for the holder's small shares.
    /// They are served strictly in order, so smaller ones cannot keep a large one waiting.
    Bulk,
}

impl Class {
    fn held_per_free(self) -> usize {
        if self == Class::Bulk { HELD_PER_FREE - 1 } else { HELD_PER_FREE }
    }

    fn leaves_room(self, held: usize, free: usize) -> bool {
        held <= free.saturating_mul(self.held_per_free())
    }

    /// How much a holder that has `held` can add, a little at a time.
    pub fn room(self, held: usize, free: usize) -> usize {
        free.saturating_mul(self.held_per_free()).saturating_sub(held) / (self.held_per_free() + 1)
    }
}

/// The rule, for a pool that keeps its own books: whether a holder that has `held` may take a share that leaves `free`.
pub fn leaves_room(held: usize, free: usize) -> bool {
    Class::Small.leaves_room(held, free)
}

fn room(held: usize, free: usize) -> usize {
    Class::Small.room(held, free)
}

#[derive(Debug, Clone)]
pub(crate) struct Accounts {
    free: usize,
    /// The sum of all [`Holder::Claimed`].
    claimed: usize,
    /// Only holders with an amount have an entry.
    by_holder: BTreeMap<Holder, Account>,
}

#[derive(Debug, Clone)]
struct Account {
    held: usize,
    address: Option<IpAddr>,
}

impl Accounts {
    pub fn new(capacity: usize) -> Self {
        Accounts { free: capacity, claimed: 0, by_holder: BTreeMap::new() }
    }

    pub fn free(&self) -> usize {
        self.free
    }

    pub fn claimed(&self) -> usize {
        self.claimed
    }

    pub fn held_by(&self, holder: &Holder) -> usize {
        self.by_holder.get(holder).map_or(0, |account| account.held)
    }

    pub fn holdings(&self) -> impl Iterator<Item = Holding> {
        let holding = |(holder, account): (&Holder, &Account)| Holding {
            holder: holder.clone(),
            amount: account.held as u64,
            address: account.address,
        };
        self.by_holder.iter().map(holding)
    }

    /// Whether a share of `holder` that has `own` may grow by `more`.
    pub fn allows(&self, holder: &Holder, class: Class, own: usize, more: usize) -> bool {
        let Some(free) = self.free.checked_sub(more) else { return false };
        let others = || self.held_by(holder).saturating_sub(own);
        match holder {
            Holder::Node => true,
            // The claimed holders are one holder of the pool, and share its allowance by the same rule.
            Holder::Claimed(_) => {
                let claimed = self.claimed.saturating_sub(own);
                leaves_room(claimed, free) && leaves_room(others(), room(claimed, free))
            }
            _ => class.leaves_room(others(), free),
        }
    }

    pub fn allowance(&self, holder: &Holder) -> usize {
        match holder {
            Holder::Node => self.free,
            Holder::Claimed(_) => room(self.held_by(holder), room(self.claimed, self.free)),
            _ => room(self.held_by(holder), self.free),
        }
    }

    /// Adds `amount`, which must be free and not zero.
    pub fn add(&mut self, holder: &Holder, address: Option<IpAddr>, amount: usize) {
        self.free -= amount;
        if holder.is_claimed() {
            self.claimed += amount;
        }
        if let Some(account) = self.by_holder.get_mut(holder) {
            account.held += amount;
            account.address = address.or(account.address);
        } else {
            self.by_holder.insert(holder.clone(), Account { held: amount, address });
        }
    }

    /// Removes `amount`, which `holder` must have.
    pub fn remove(&mut self, holder: &Holder, amount: usize) {
        let Some(account) = self.by_holder.get_mut(holder) else { return };
        self.free += amount;
        if holder.is_claimed() {
            self.claimed -= amount;
        }
        account.held -= amount;
        if account.held == 0 {
            self.by_holder.remove(holder);
        }
    }
}
