//! The state that all requests of one connection share.

use anabranch_api::Origin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio_util::sync::CancellationToken;

/// Where a connection comes from and how to close it. Clones share the flag and the tokens.
#[derive(Debug, Clone, Default)]
pub(crate) struct ConnectionState {
    /// Such a connection serves no API calls.
    pub(crate) opened_during_drain: bool,
    pub(crate) origin: Origin,
    /// Cancelled when other clients need this connection's memory or slot.
    pub(crate) close: CancellationToken,
    /// Cancelled when other clients need the public memory that this connection holds.
    pub(crate) close_if_unauthenticated: CancellationToken,
    /// Set by the first authenticated request. The connection then keeps its slot.
    pub(crate) authenticated: Flag,
}

impl ConnectionState {
    /// Whether the client is known to be on this host.
    pub(crate) fn is_loopback(&self) -> bool {
        self.origin.address.is_some_and(|address| address.is_loopback())
    }

    /// Completes when the connection must close to free its memory or slot.
    pub(super) async fn evicted(&self) {
        self.close.run_until_cancelled(self.close_if_unauthenticated.cancelled()).await;
        if self.authenticated.is_set() {
            self.close.cancelled().await;
        }
    }
}

/// A shared flag that is never cleared.
#[derive(Debug, Clone, Default)]
pub(crate) struct Flag(Arc<AtomicBool>);

impl Flag {
    pub(crate) fn set(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}
