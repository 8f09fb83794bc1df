//! Passes whole request messages to a generated server without a copy.
//!
//! tonic copies a request body into a buffer of its own, and keeps that buffer until the call ends. A body that has
//! already joined a message puts it into an inbox instead, and gives tonic an empty message. The decoder then decodes
//! the message in the inbox.

use bytes::Bytes;
use parking_lot::Mutex;
use std::cell::Cell;
use std::sync::Arc;

/// The gRPC prefix of an uncompressed message of length zero.
const EMPTY_MESSAGE: &[u8] = &[0; 5];

tokio::task_local! {
    /// Generated servers create their codec without arguments, so this is the only way to reach it.
    static UNCLAIMED: Cell<Option<Inbox>>;
}

/// Holds the next request message of one call. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Inbox(Arc<Mutex<Option<Bytes>>>);

impl Inbox {
    /// Runs the call of a generated server, whose decoder reads from this inbox. Clients that the handler uses are not
    /// affected.
    pub fn scope<F: Future>(self, call: F) -> impl Future<Output = F::Output> {
        UNCLAIMED.scope(Cell::new(Some(self)), call)
    }

    /// Stores `message`, and returns the data that the request body must yield in its place.
    ///
    /// # Panics
    /// If the previous message was not decoded. tonic decodes each message before it polls the body again.
    pub fn deliver(&self, message: Bytes) -> Bytes {
        assert!(self.0.lock().replace(message).is_none(), "the previous request message was not decoded");
        Bytes::from_static(EMPTY_MESSAGE)
    }

    /// Returns the inbox of the current scope to the first decoder that is created in it, which is the server's.
    pub(crate) fn claim() -> Option<Inbox> {
        UNCLAIMED.try_with(Cell::take).ok().flatten()
    }

    pub(crate) fn take(&self) -> Option<Bytes> {
        self.0.lock().take()
    }
}
