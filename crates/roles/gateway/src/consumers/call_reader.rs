//! The reads of a client's calls, whose large records take turns on its connection.

use super::feed::Page;
use super::shard_reader::ShardReader;
use crate::gateway::Gateway;
use crate::shard_calls::WAIT_MIN;
use anabranch_cluster::{Attempt, Cause, NodeError, ReadRequest};
use anabranch_runtime::{BATCH_BYTES_MIN, SendWindow, Sender, Turn};
use anabranch_types::Monotonic;
use tokio::time::timeout;

/// The reads of a subscription or a Follow call.
#[derive(Default)]
pub(crate) struct CallReader {
    reader: ShardReader,
    sender: Option<Sender>,
    /// That of its last read.
    millis_behind_latest: u64,
}

impl CallReader {
    /// Serves a read like [`ShardReader::read`]. Keep the turn until the page is written. Cancel-safe.
    ///
    /// The page is empty and reports a lag if the call's turn has not come within the request's wait.
    ///
    /// # Errors
    /// Those of [`anabranch_cluster::StorageNode::read`].
    pub async fn read(
        &mut self,
        gateway: &Gateway,
        window: Option<&SendWindow>,
        mut request: ReadRequest,
        deadline: Monotonic,
    ) -> Result<(Page, Option<Turn>), NodeError> {
        let Some(window) = window else { return Ok((self.reader.read(gateway, request, deadline).await?, None)) };
        let sender = self.sender.get_or_insert_with(|| window.sender(gateway.options.memory.of(request.holder())));
        let postponed = |lag: u64| (Page::empty(request.from, lag.max(1)), None);

        let waits_until = gateway.env.clock.monotonic() + request.wait_max;
        let Ok(reservation) = timeout(request.wait_max, sender.wait()).await else {
            return Ok(postponed(self.millis_behind_latest));
        };
        // Other calls may be waiting for a reservation, so it does not wait at the tip.
        let wait_left = if reservation.is_some() { WAIT_MIN } else { gateway.time_left(waits_until).max(WAIT_MIN) };
        request.wait_max = request.wait_max.min(wait_left);

        let page = self.reader.read(gateway, request, deadline).await.inspect_err(|error| match error {
            // Calls that start together would otherwise all retry at once, and evict their connection.
            NodeError::Unavailable(Cause::NoMemory) | NodeError::Throttled { .. } => sender.expect_like_others(),
            _ => sender.expect_nothing(),
        })?;
        self.millis_behind_latest = page.millis_behind_latest();

        let Some(bytes) = large_record_bytes(&page) else {
            sender.expect_nothing();
            return Ok((page, None));
        };
        let Some(turn) = sender.admit(bytes, reservation) else { return Ok(postponed(self.millis_behind_latest)) };
        if self.millis_behind_latest == 0 {
            sender.expect_nothing();
        }
        Ok((page, Some(turn)))
    }
}

/// Serves the read of a GetRecords call. Keep the turn until the page is written.
///
/// The page is empty and reports a lag if the call's turn has not come in half of its time.
///
/// # Errors
/// Those of [`anabranch_cluster::StorageNode::read`].
pub(crate) async fn poll_in_turn(
    gateway: &Gateway,
    window: Option<&SendWindow>,
    request: ReadRequest,
    waits_until: Monotonic,
    deadline: Monotonic,
) -> Result<(Page, Option<Turn>), NodeError> {
    let page = Page::from(gateway.read_until(request, waits_until, deadline).await?);
    let Some((window, bytes)) = window.zip(large_record_bytes(&page)) else { return Ok((page, None)) };
    let mut sender = window.sender(gateway.options.memory.of(request.holder()));
    if let Some(turn) = sender.admit(bytes, None) {
        return Ok((page, Some(turn)));
    }

    let postponed = Page::empty(request.from, page.millis_behind_latest().max(1));
    drop(page);
    let Ok(reservation) = timeout(gateway.time_left(deadline) / 2, sender.wait()).await else {
        return Ok((postponed, None));
    };
    // A retry, because the dropped page may have used up the shard's limit.
    let again = ReadRequest { records_max: 1, attempt: Attempt::Retry, ..request };
    let page = Page::from(Box::pin(gateway.read_until(again, waits_until, deadline)).await?);
    Ok((page, sender.admit(bytes, reservation)))
}

/// `None` for a page that needs no turn. One of several records is within its limit, which shrinks in a shortage.
fn large_record_bytes(page: &Page) -> Option<usize> {
    page.single_record_bytes().filter(|bytes| *bytes as u64 > BATCH_BYTES_MIN)
}
