//! The reads of a subscription, a Follow call or a consumer group's lease.
//!
//! A reader makes its own reads until it reaches the tip, and then joins its group's feed.

use super::feed::{Membership, Page};
use crate::gateway::Gateway;
use anabranch_cluster::{NodeError, ReadRequest};
use anabranch_types::{Counter, Monotonic};
use std::sync::Arc;
use std::time::Duration;

/// A reader that needs longer for a reply does not join. Its limit would be charged for pages that it never takes.
const JOIN_WITHIN: Duration = Duration::from_millis(250);

/// Counts a gateway's readers that are behind the tip, across all consumers.
///
/// Readers that start together all find the memory empty. Sized by that alone, their pages would fill it, and the node
/// would close the connection of a client that reads as fast as it can.
#[derive(Default)]
pub(crate) struct Backlogs(Arc<()>);

impl Backlogs {
    fn readers(&self) -> usize {
        Arc::strong_count(&self.0) - 1
    }
}

#[derive(Default)]
pub(crate) struct ShardReader {
    /// Whether its own last read reached the tip.
    has_caught_up: bool,
    /// Counts it among the [`Backlogs`].
    backlog: Option<Arc<()>>,
    /// The position and the time of its own last read, if that reached the tip.
    tip: Option<(Counter, Monotonic)>,
    membership: Option<Membership>,
}

impl ShardReader {
    /// Serves a read. All requests must belong to one shard and one client. Cancel-safe.
    ///
    /// # Errors
    /// Those of [`anabranch_cluster::StorageNode::read`].
    pub async fn read(
        &mut self,
        gateway: &Gateway,
        request: ReadRequest,
        deadline: Monotonic,
    ) -> Result<Page, NodeError> {
        let now = gateway.env.clock.monotonic();
        // A read without a wait must prove that no acknowledged record is missing, which a feed cannot.
        let may_use_feed = !request.wait_max.is_zero();
        if !may_use_feed {
            self.tip = None;
            self.membership = None;
        }
        if self.tip.take().is_some_and(|(next, read_at)| next == request.from && now < read_at + JOIN_WITHIN) {
            self.membership = Membership::join(gateway, request);
        }
        if let Some(membership) = &self.membership
            && let Some(page) = membership.read(gateway, &request).await
        {
            return Ok(page);
        }

        self.membership = None;
        if !self.has_caught_up {
            self.backlog.get_or_insert_with(|| Arc::clone(&gateway.backlogs.0));
        }
        let memory = gateway.options.memory.of(request.holder());
        let bytes_max = request.bytes_max.min(memory.backlog_batch_bytes(gateway.backlogs.readers()));
        let request = ReadRequest { bytes_max, ..request };
        // Boxed, so that the reads from the feed stay small.
        let reply = Box::pin(gateway.read_until(request, now + request.wait_max, deadline)).await?;

        self.has_caught_up = reply.millis_behind_latest == 0;
        if self.has_caught_up {
            self.backlog = None;
            self.tip = (may_use_feed && !reply.ended).then(|| (reply.next, gateway.env.clock.monotonic()));
        }
        Ok(reply.into())
    }
}
