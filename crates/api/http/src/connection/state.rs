//! The state that all requests of one connection share.

use super::last_signer::LastSigner;
use super::slots::Slot;
use anabranch_memory::{MemoryBudget, Outflow};
use anabranch_service::{Origin, Principal};
use anabranch_types::Holder;
use tokio_util::sync::CancellationToken;

/// Where a connection comes from and how to close it. Clones share the slot and the token.
#[derive(Debug, Clone)]
pub(crate) struct ConnectionState {
    /// Such a connection serves no API calls.
    pub(crate) opened_during_drain: bool,
    pub(crate) origin: Origin,
    /// Cancelled when other clients need this connection's memory or slot.
    pub(crate) close: CancellationToken,
    pub(crate) slot: Slot,
    pub(crate) last_signer: LastSigner,
    /// That of the connection. An HTTP/2 request gets a clone of the state with its own.
    pub(crate) outflow: Outflow,
}

impl Default for ConnectionState {
    fn default() -> Self {
        let close = CancellationToken::new();
        ConnectionState {
            opened_during_drain: false,
            origin: Origin::default(),
            outflow: Outflow::of_connection(close.clone()),
            close,
            slot: Slot::default(),
            last_signer: LastSigner::default(),
        }
    }
}

impl ConnectionState {
    /// Whether the client is known to be on this host.
    pub(crate) fn is_loopback(&self) -> bool {
        self.origin.address.is_some_and(|address| address.is_loopback())
    }

    /// `memory`, for `holder` and this connection's client.
    pub(crate) fn memory_of(&self, memory: &MemoryBudget, holder: Holder) -> MemoryBudget {
        memory.of_client(holder, self.origin.address)
    }

    /// Records a request of `caller`. The connection counts against its first caller.
    pub(crate) fn authenticate(&self, caller: &Principal) {
        // A node that accepts any credentials has no users, but its callers must still outrank silent connections.
        self.slot.authenticate(|| Holder::User(caller.user().unwrap_or_else(|| "anonymous".into())));
    }

    /// Closes the connection, unless authenticated clients use it.
    pub(crate) fn close_if_unauthenticated(&self) {
        if !self.slot.is_authenticated() {
            self.close.cancel();
        }
    }
}
