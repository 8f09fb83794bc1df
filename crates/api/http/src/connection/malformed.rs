//! Logs that the HTTP/2 library has rejected the first request of a connection.
//!
//! The library resets a request with a malformed head, such as an empty `:authority`. It has no option to accept one,
//! and does not notify the server. Before the first valid request, the server writes only a few control frames, so the
//! reset is easy to find among them.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tracing::field::display;

/// The length, type and flags of RST_STREAM. The stream id and the error code follow. Source: RFC 9113, 6.4.
const RESET: [u8; 5] = [0, 0, 4, 3, 0];
const PROTOCOL_ERROR: [u8; 4] = [0, 0, 0, 1];
const RESET_BYTES: usize = 13;

const MESSAGE: &str = "rejected an HTTP/2 request with malformed headers; the AWS SDK for JavaScript before 3.441 sends \
                       an empty :authority, so upgrade it or configure it for HTTP/1.1";

/// Logs a warning once per server, because anyone can cause it. Later cases are logged at the debug level.
#[derive(Debug, Default)]
pub(crate) struct MalformedHeads {
    has_warned: Arc<AtomicBool>,
    client: Option<IpAddr>,
}

impl MalformedHeads {
    /// The instance for one connection.
    pub(super) fn of_client(&self, client: Option<IpAddr>) -> Self {
        MalformedHeads { has_warned: Arc::clone(&self.has_warned), client }
    }

    /// Inspects bytes that the server writes before the connection's first valid request.
    pub(super) fn inspect(&self, written: &[u8]) {
        if !written.windows(RESET_BYTES).any(|frame| frame.starts_with(&RESET) && frame.ends_with(&PROTOCOL_ERROR)) {
            return;
        }
        let peer = self.client.map(display);
        if self.has_warned.swap(true, Ordering::Relaxed) {
            tracing::debug!(peer, "{MESSAGE}");
        } else {
            tracing::warn!(peer, "{MESSAGE}");
        }
    }
}
