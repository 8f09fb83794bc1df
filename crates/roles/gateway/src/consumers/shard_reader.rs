//! The reads of a subscription, a Follow call or a consumer group's lease.
//!
//! A reader makes its own reads until it reaches the tip, and then joins its group's feed.

use super::feed::{Membership, Page};
use crate::gateway::Gateway;
use anabranch_cluster::{NodeError, ReadRequest};
use anabranch_types::{Counter, Monotonic};
use std::time::Duration;

/// A reader that needs longer for a reply does not join. Its limit would be charged for pages that it never takes.
const JOIN_WITHIN: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(crate) struct ShardReader {
    /// The position and the time of its own last read, if that reached the tip.
    tip: Option<(Counter, Monotonic)>,
    membership: Option<Membership>,
}

impl ShardReader {
    /// Serves a long poll. All requests must belong to one shard and one client. Cancel-safe.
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
        if self.tip.take().is_some_and(|(next, read_at)| next == request.from && now < read_at + JOIN_WITHIN) {
            self.membership = Membership::join(gateway, request);
        }
        if let Some(membership) = &self.membership
            && let Some(page) = membership.read(gateway, &request).await
        {
            return Ok(page);
        }

        self.membership = None;
        // Boxed, so that the reads from the feed stay small.
        let reply = Box::pin(gateway.read_until(request, now + request.wait_max, deadline)).await?;
        if reply.millis_behind_latest == 0 && !reply.ended {
            self.tip = Some((reply.next, gateway.env.clock.monotonic()));
        }
        Ok(reply.into())
    }
}
