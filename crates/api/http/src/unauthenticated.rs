//! Bounds the memory that unauthenticated clients can hold.
//!
//! Anyone can open an HTTP/2 connection with hundreds of requests and then stall each of them. Their
//! heads and unread responses are therefore charged to the public budget. HTTP/1.1 needs no charge: it
//! has one request at a time, which fits the connection's buffers. An HTTP/2 connection that has
//! authenticated is never closed to free this budget. Only the evicted response fails.

use crate::body::{BodyError, Collected};
use crate::connection::ConnectionState;
use crate::pieces::Pieces;
use crate::response::{ResponseBody, full_body};
use crate::server::{HttpServer, PUBLIC_BYTES};
use anabranch_memory::{BudgetExhausted, MemoryBudget};
use bytes::Bytes;
use http::Version;
use http::request::Parts;
use http_body_util::{BodyExt, Either, Full};
use hyper::body::Body;
use std::future::Future;
use tokio_util::sync::CancellationToken;

/// The approximate size of a request's task and stream.
const REQUEST_OVERHEAD_BYTES: usize = 4 << 10;
/// The size of a header's entry in a `HeaderMap`. HPACK can encode a header in a single byte.
const HEADER_OVERHEAD_BYTES: usize = 104;

/// The length of the path, query and headers.
pub(crate) fn head_bytes(head: &Parts) -> usize {
    let uri = head.uri.path_and_query().map_or(0, |path| path.as_str().len());
    let headers: usize = head.headers.iter().map(|(name, value)| name.as_str().len() + value.len()).sum();
    uri + headers
}

/// Whether a request is charged to the public budget.
pub(crate) fn is_charged(head: &Parts, connection: &ConnectionState) -> bool {
    head.version >= Version::HTTP_2 && !connection.slot.is_authenticated()
}

impl HttpServer {
    /// Reads the body of a request whose signature is already known to be bad.
    ///
    /// # Errors
    /// Any [`BodyError`]. [`BodyError::NoMemory`] also means that others need the memory of the head.
    pub(crate) async fn collect_unauthenticated<B: Body<Data = Bytes> + Unpin>(
        &self,
        head: &Parts,
        body: &mut B,
        connection: &ConnectionState,
    ) -> Result<Collected, BodyError> {
        let collected = self.with_head_charged(head, connection, self.unauthenticated_reader.collect(body)).await;
        collected.unwrap_or(Err(BodyError::NoMemory))
    }

    /// Reads and drops a body until others need the memory of its head. Returns whether the body has ended.
    pub(crate) async fn discard<B: Body<Data = Bytes> + Unpin>(
        &self,
        head: &Parts,
        body: &mut B,
        connection: &ConnectionState,
    ) -> bool {
        self.with_head_charged(head, connection, self.reader.discard(body)).await.unwrap_or(false)
    }

    /// Runs `read` with the head charged. Returns `None` if others need that memory.
    async fn with_head_charged<T>(
        &self,
        head: &Parts,
        connection: &ConnectionState,
        read: impl Future<Output = T>,
    ) -> Option<T> {
        if !is_charged(head, connection) {
            return Some(read.await);
        }
        let bytes = REQUEST_OVERHEAD_BYTES + head_bytes(head) + head.headers.len() * HEADER_OVERHEAD_BYTES;
        let memory = self.public_memory_of(connection);
        let mut charge = memory.open();
        charge.grow_to_reclaiming(bytes).await.ok()?;
        let reclaimed = CancellationToken::new();
        let _wait = memory.wait_for_client(charge.bytes(), reclaimed.clone());
        reclaimed.run_until_cancelled(read).await
    }

    /// Charges the body of a response to an unauthenticated client until the client has read it.
    ///
    /// If the budget is exhausted and no slow holder can be evicted, this client loses its connection.
    pub(crate) async fn hold_if_unauthenticated(
        &self,
        body: Bytes,
        head: &Parts,
        connection: &ConnectionState,
    ) -> ResponseBody {
        if !is_charged(head, connection) {
            return full_body(body);
        }
        self.hold_until_read(body.clone(), head, connection).await.unwrap_or_else(|BudgetExhausted| {
            connection.close_if_unauthenticated();
            full_body(body)
        })
    }

    /// Charges `body` to the public budget until the client has read it, evicting the slowest holders if
    /// necessary. The charge is capped, so that a body of any size fits when it is alone.
    ///
    /// # Errors
    /// [`BudgetExhausted`] if it does not fit.
    pub(crate) async fn hold_until_read(
        &self,
        body: Bytes,
        head: &Parts,
        connection: &ConnectionState,
    ) -> Result<ResponseBody, BudgetExhausted> {
        let mut charge = self.public_memory_of(connection).open();
        charge.grow_to_reclaiming(PUBLIC_BYTES.min(REQUEST_OVERHEAD_BYTES + body.len())).await?;
        // HTTP/1.1 can fail a response only by closing its connection, which has no other open request. A stopping
        // server starts no task, and closes all connections soon.
        if head.version < Version::HTTP_2 || body.is_empty() || self.env.tasks.is_stopping() {
            return Ok(full_body(charge.hold_for_client(body, connection.close.clone())));
        }

        let evict = CancellationToken::new();
        let body = Full::new(charge.hold_for_client(body, evict.clone())).map_err(Into::into).boxed_unsync();
        let connection = connection.clone();
        let pieces = Pieces::of(body, evict, &self.env.tasks, move || connection.close_if_unauthenticated());
        Ok(Either::Left(Either::Right(pieces)))
    }

    fn public_memory_of(&self, connection: &ConnectionState) -> MemoryBudget {
        self.public_memory.of_client(connection.slot.holder(), connection.origin.address)
    }
}
