//! Estimates the memory of a connection. The HTTP and TLS libraries do not report their buffers.
//!
//! Source of the sizes: `tests/aws/capacity/bench_connections.py`.

const TASK_BYTES: u64 = 6 << 10;
const TLS_BYTES: u64 = 8 << 10;
const HTTP1_BYTES: u64 = 26 << 10;
const HTTP2_BYTES: u64 = 22 << 10;
/// An HTTP/1.1 read buffer doubles as large bodies arrive, up to this size, and never shrinks.
const HTTP1_GROWTH_BYTES_MAX: u64 = 128 << 10;
/// What HTTP/2 keeps depends on the sizes of the last frames.
const HTTP2_GROWTH_BYTES_MAX: u64 = 32 << 10;
/// Growth is counted in these steps, so that few reads change the estimate.
const GROWTH_STEP_BYTES: u64 = 16 << 10;

/// The HTTP buffers that a connection has.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::connection) enum Buffers {
    /// It has sent nothing yet, or has released them between two HTTP/1.1 requests.
    #[default]
    None,
    Http1,
    Http2,
}

#[derive(Debug, Default)]
pub(super) struct Footprint {
    is_tls: bool,
    buffers: Buffers,
    /// Since the buffers were created.
    received_bytes: u64,
}

impl Footprint {
    pub(super) fn new(is_tls: bool) -> Self {
        Footprint { is_tls, ..Footprint::default() }
    }

    pub(super) fn set_buffers(&mut self, buffers: Buffers) {
        self.buffers = buffers;
        self.received_bytes = 0;
    }

    pub(super) fn received(&mut self, bytes: usize) {
        self.received_bytes = self.received_bytes.saturating_add(bytes as u64);
    }

    pub(super) fn bytes(&self) -> u64 {
        let growth = self.received_bytes.saturating_mul(2) / GROWTH_STEP_BYTES * GROWTH_STEP_BYTES;
        let buffers = match self.buffers {
            Buffers::None => 0,
            Buffers::Http1 => HTTP1_BYTES + growth.min(HTTP1_GROWTH_BYTES_MAX),
            Buffers::Http2 => HTTP2_BYTES + growth.min(HTTP2_GROWTH_BYTES_MAX),
        };
        TASK_BYTES + buffers + if self.is_tls { TLS_BYTES } else { 0 }
    }
}
