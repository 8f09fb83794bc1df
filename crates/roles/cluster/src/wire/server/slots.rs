//! Limits connections so that unauthenticated clients cannot lock out nodes.
//!
//! A connection is pending until one of its calls is authenticated. Pending and authenticated connections have separate
//! limits, and only the latter grows with the cluster. At the limit, a new pending connection evicts the oldest.

use crate::wire::config::PeerOptions;
use crate::wire::network::ChannelBinding;
use crate::wire::rejection::{RejectedField, Rejection};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use tokio_util::sync::CancellationToken;

/// A pending connection is closed after this many unauthenticated calls, because unread responses hold memory.
const UNAUTHENTICATED_CALLS_MAX: u32 = 64;

pub(super) struct Slots {
    max: usize,
    /// Each authenticated connection holds a clone.
    authenticated: Mutex<Arc<()>>,
    /// Oldest first. May include connections that have since closed or authenticated.
    pending: Mutex<VecDeque<Weak<Slot>>>,
}

/// One connection's slot, freed on drop.
#[derive(Default)]
pub(super) struct Slot {
    permit: OnceLock<Arc<()>>,
    /// Set after a TLS handshake that has verified no certificate.
    pub binding: OnceLock<ChannelBinding>,
    /// Whether the caller has proved in a greeting that it knows the secret.
    greeted: AtomicBool,
    /// Calls that failed authentication.
    unauthenticated_calls: AtomicU32,
    /// Cancelled on eviction or after too many unauthenticated calls. An authenticated connection ignores it.
    pub evicted: CancellationToken,
}

impl Slot {
    pub fn is_authenticated(&self) -> bool {
        self.permit.get().is_some()
    }

    pub fn mark_greeted(&self) {
        self.greeted.store(true, Ordering::Relaxed);
    }

    /// Whether the caller greeted and made no call, as it does when it expected another node.
    pub fn has_only_greeted(&self) -> bool {
        self.greeted.load(Ordering::Relaxed) && !self.is_authenticated()
    }

    /// Counts a rejected call on this connection.
    pub fn count_rejection(&self, rejection: &Rejection) {
        if rejection.field.is_unauthenticated()
            && self.unauthenticated_calls.fetch_add(1, Ordering::Relaxed) + 1 >= UNAUTHENTICATED_CALLS_MAX
        {
            self.evicted.cancel();
        }
    }
}

impl Slots {
    /// Allows `max` pending connections, and `max` authenticated ones in addition to the members' own.
    pub fn new(max: usize) -> Self {
        Slots { max, authenticated: Mutex::default(), pending: Mutex::default() }
    }

    /// The slot of a newly accepted connection.
    pub fn for_new_connection(&self) -> Arc<Slot> {
        let slot = Arc::new(Slot::default());
        let mut pending = self.pending.lock();
        pending.retain(|other| other.upgrade().is_some_and(|other| !other.is_authenticated()));
        if pending.len() >= self.max
            && let Some(oldest) = pending.pop_front().and_then(|oldest| oldest.upgrade())
        {
            oldest.evicted.cancel();
        }
        pending.push_back(Arc::downgrade(&slot));
        slot
    }

    /// Marks the slot as authenticated.
    ///
    /// # Errors
    /// A rejection if the limit of authenticated connections is reached.
    pub fn authenticate(&self, slot: &Slot, members: impl FnOnce() -> usize) -> Result<(), Rejection> {
        if slot.is_authenticated() {
            return Ok(());
        }
        let limit = self.max + members() * PeerOptions::CONNECTIONS_PER_MEMBER;
        let authenticated = self.authenticated.lock();
        if Arc::strong_count(&authenticated) > limit {
            let text = format!("the limit of {limit} peer connections is reached");
            return Err(Rejection::new(RejectedField::Connection, text));
        }
        // If two first calls race, the second permit is released.
        drop(slot.permit.set(Arc::clone(&authenticated)));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_connection_evicts_the_oldest_pending_one_and_never_an_authenticated_one() {
        let slots = Slots::new(2);
        let (node, oldest) = (slots.for_new_connection(), slots.for_new_connection());
        slots.authenticate(&node, || 0).expect("a slot is free");
        let newer = slots.for_new_connection();
        assert!(!oldest.evicted.is_cancelled(), "two pending connections fit");
        let newest = slots.for_new_connection();
        let evicted = [&node, &oldest, &newer, &newest].map(|slot| slot.evicted.is_cancelled());
        assert_eq!(evicted, [false, true, false, false]);
    }

    #[test]
    fn the_limit_grows_with_the_members() {
        let slots = Slots::new(1);
        let connect =
            |members| Some(slots.for_new_connection()).filter(|slot| slots.authenticate(slot, || members).is_ok());
        let open: Vec<_> = (0..3_000).filter_map(|_| connect(200)).collect();
        assert_eq!(open.len(), 2_001);
        assert!(connect(201).is_some());
    }

    #[test]
    fn authenticated_connections_are_limited() {
        let slots = Slots::new(1);
        let (one, other) = (slots.for_new_connection(), slots.for_new_connection());
        slots.authenticate(&one, || 0).expect("a slot is free");
        slots.authenticate(&one, || 0).expect("it keeps its slot");
        assert_eq!(
            slots.authenticate(&other, || 0).expect_err("there is only one slot").field,
            RejectedField::Connection
        );
        drop(one);
        slots.authenticate(&other, || 0).expect("the slot is free again");
    }
}
