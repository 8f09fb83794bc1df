//! The server's metrics.

use metrics::{counter, gauge, histogram};
use std::time::Duration;

/// Records a request. `code` is `ok` or the error code.
pub(crate) fn request_completed(operation: &'static str, code: &'static str, elapsed: Duration) {
    counter!("anabranch_aws_requests_total", "operation" => operation, "code" => code).increment(1);
    histogram!("anabranch_aws_request_seconds", "operation" => operation).record(elapsed.as_secs_f64());
}

/// Counts a TLS handshake that failed or timed out.
pub(crate) fn handshake_failed() {
    counter!("anabranch_aws_tls_handshakes_failed_total").increment(1);
}

/// Counts a connection that was evicted or rejected at the connection limit.
pub(crate) fn connection_limit_reached() {
    counter!("anabranch_aws_connections_refused_total").increment(1);
}

/// Adds one to a gauge until it is dropped.
#[derive(Debug)]
pub(crate) struct GaugeGuard(&'static str);

impl GaugeGuard {
    pub(crate) fn request() -> Self {
        Self::enter("anabranch_aws_requests_in_flight")
    }

    pub(crate) fn connection() -> Self {
        Self::enter("anabranch_aws_connections_open")
    }

    fn enter(name: &'static str) -> Self {
        gauge!(name).increment(1.0);
        GaugeGuard(name)
    }
}

impl Drop for GaugeGuard {
    fn drop(&mut self) {
        gauge!(self.0).decrement(1.0);
    }
}
