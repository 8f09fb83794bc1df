//! Makes one call within a timeout that covers connecting and the other node's work, but not a response in transit.

use super::connection::Connection;
use super::failure::CallFailure;
use super::lane::Lane;
use crate::call_deadline;
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use tonic::{Code, Request, Response, Status};

/// A call checks this long before its deadline whether bytes are arriving.
const CHECK_TIME: Duration = Duration::from_secs(1);
/// How long it then waits for the next bytes.
const GRACE_TIME: Duration = Duration::from_secs(2);
/// Fewer bytes between two checks are not a transfer.
const TRANSFER_BYTES_MIN: u64 = 16 << 10;

impl Lane {
    /// Runs `call` with a connection and `message`, which carries the remaining time. A timeout before anything was
    /// sent is `NotSent`, not `Late`.
    pub async fn call<Message, Reply, Fut>(
        self: &Arc<Self>,
        within: Duration,
        message: Message,
        call: impl FnOnce(Connection, Request<Message>) -> Fut,
    ) -> Result<Reply, CallFailure>
    where
        Fut: Future<Output = Result<Response<Reply>, Status>>,
    {
        let within = within.min(self.common.options.transfer_max);
        let clock = &self.common.env.clock;
        let begun = clock.monotonic();
        let connected = timeout(within, self.connection()).await;
        let no_time = |_| CallFailure::NotSent(format!("no connection to node {} within {within:?}", self.node));
        let connection = connected.map_err(no_time)??;

        let left = within.saturating_sub(clock.monotonic() - begun);
        let mut request = Request::new(message);
        request.set_timeout(left);
        match self.await_response(&connection, left, call(connection.clone(), request)).await {
            Some(Err(status)) if status.code() == Code::DeadlineExceeded => Err(CallFailure::Late(within)),
            Some(response) => response.map(Response::into_inner).map_err(CallFailure::of_status),
            None => Err(CallFailure::Late(within)),
        }
    }

    /// Waits for `within`, and then while data arrives on `connection`. The other node ends its work at the deadline,
    /// so a later response is only queued behind that data, or part of it.
    pub async fn await_response<T>(
        &self,
        connection: &Connection,
        within: Duration,
        response: impl Future<Output = T>,
    ) -> Option<T> {
        let clock = &self.common.env.clock;
        let latest = clock.monotonic() + self.common.options.transfer_max;
        let mut response = pin!(response);
        let mut left = within;
        while !left.is_zero() {
            let received = connection.received_bytes();
            let step = left.saturating_sub(CHECK_TIME).max(CHECK_TIME / 2).min(left);
            if let Ok(response) = timeout(step, &mut response).await {
                return Some(response);
            }
            left -= step;
            let is_arriving = connection.received_bytes() - received >= TRANSFER_BYTES_MIN;
            if is_arriving && step <= CHECK_TIME && clock.monotonic() < latest {
                left = GRACE_TIME;
                call_deadline::postpone(clock.monotonic() + GRACE_TIME);
            }
        }
        None
    }
}
