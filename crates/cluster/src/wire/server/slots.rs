//! Places of connections: anybody can connect, so that who has proved nothing takes no node's place.
//!
//! A connection is a newcomer until a call on it is let in. There are as many places for newcomers as for
//! nodes, and where they are all taken, a new one gets the oldest one's.

use crate::wire::rejection::{RejectedField, Rejection};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

/// So many calls that prove nothing end a newcomer's connection: what they are told is kept until somebody reads it.
const UNAUTHENTICATED_CALLS_MAX: u32 = 64;

pub(super) struct Slots {
    max: usize,
    authenticated: Arc<Semaphore>,
    /// Oldest first; with some that have ended, or are a node's by now.
    pending: Mutex<VecDeque<Weak<Slot>>>,
}

/// One connection's, until it is dropped.
#[derive(Default)]
pub(super) struct Slot {
    permit: OnceLock<OwnedSemaphorePermit>,
    /// Calls that were refused because they proved nothing.
    unauthenticated_calls: AtomicU32,
    /// Cancelled when another newcomer got it, or after too many such calls. A node's connection stays.
    pub evicted: CancellationToken,
}

impl Slot {
    pub fn is_authenticated(&self) -> bool {
        self.permit.get().is_some()
    }

    /// A call on its connection was refused.
    pub fn count_rejection(&self, rejection: &Rejection) {
        if rejection.field.is_unauthenticated()
            && self.unauthenticated_calls.fetch_add(1, Ordering::Relaxed) + 1 >= UNAUTHENTICATED_CALLS_MAX
        {
            self.evicted.cancel();
        }
    }
}

impl Slots {
    /// For `max` connections of nodes, and as many newcomers.
    pub fn new(max: usize) -> Self {
        Slots { max, authenticated: Arc::new(Semaphore::new(max)), pending: Mutex::default() }
    }

    /// For a connection that was just accepted.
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

    /// Makes it a node's: a call on its connection is let in.
    ///
    /// # Errors
    /// A refusal when other connections of nodes have all places.
    pub fn authenticate(&self, slot: &Slot) -> Result<(), Rejection> {
        if slot.is_authenticated() {
            return Ok(());
        }
        let Ok(permit) = Arc::clone(&self.authenticated).try_acquire_owned() else {
            let text = format!("nodes have {} connections to this one already", self.max);
            return Err(Rejection::new(RejectedField::Connection, text));
        };
        // Two first calls may come together: the place is taken once.
        drop(slot.permit.set(permit));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_newcomer_gets_the_place_of_the_oldest_one_and_never_that_of_a_node() {
        let slots = Slots::new(2);
        let (node, oldest) = (slots.for_new_connection(), slots.for_new_connection());
        slots.authenticate(&node).expect("there is a place");
        let newer = slots.for_new_connection();
        assert!(!oldest.evicted.is_cancelled(), "two are two");
        let newest = slots.for_new_connection();
        let evicted = [&node, &oldest, &newer, &newest].map(|slot| slot.evicted.is_cancelled());
        assert_eq!(evicted, [false, true, false, false]);
    }

    #[test]
    fn nodes_have_as_many_places_as_there_are() {
        let slots = Slots::new(1);
        let (one, other) = (slots.for_new_connection(), slots.for_new_connection());
        slots.authenticate(&one).expect("there is a place");
        slots.authenticate(&one).expect("it has its place");
        assert_eq!(slots.authenticate(&other).expect_err("there is one place").field, RejectedField::Connection);
        drop(one);
        slots.authenticate(&other).expect("the place is free again");
    }
}
