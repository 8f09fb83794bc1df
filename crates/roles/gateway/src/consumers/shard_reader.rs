//! The reads of a subscription, a Follow call or a consumer group's lease.
//!
//! Readers at the tip of a shard share the reply to the first one's read. The leader does not see the others, so each
//! must have passed its checks recently, and reports the shared bytes later (I8). Only records are shared. After any
//! other result, each reader makes its own read.

use super::shared_reads::{Page, Place, Read};
use crate::gateway::Gateway;
use anabranch_catalog::{NodeLimits, ZONE_READS_LEVEL};
use anabranch_cluster::{NodeError, ReadReply, ReadRequest};
use anabranch_types::{Counter, Monotonic, ShardLimits};
use std::sync::Arc;
use std::time::Duration;

/// How long a reader shares after its own read, and how long it may owe bytes. It notices a takeover within this time.
const CREDIT_TIME: Duration = Duration::from_secs(1);
const CREDIT_BYTES_MAX: u64 = 256 << 10;
/// A consumer's credit is at most its limit per second divided by this.
const CREDIT_DIVISOR: u64 = 8;

#[derive(Default)]
pub(crate) struct ShardReader {
    /// Set if the last reply reached the tip, with the counter at which the next read should start.
    tip: Option<(Arc<Place>, Counter)>,
    next_read_at: Monotonic,
    shares_until: Monotonic,
    /// The shared bytes that the leader has not charged yet.
    owed_bytes: u64,
    owed_since: Option<Monotonic>,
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
        let waits_until = gateway.env.clock.monotonic() + request.wait_max;
        // The caller may not have delivered all of the last reply.
        let place = self.tip.take().filter(|(_, next)| *next == request.from).map(|(place, _)| place);
        let credit_bytes = credit_bytes(gateway, &request);
        self.settle(gateway, request, credit_bytes, deadline).await?;
        let pause = gateway.time_left(self.next_read_at.min(waits_until));
        if !pause.is_zero() {
            gateway.env.sleep(pause).await;
        }

        let shared = place.as_deref().filter(|_| credit_bytes > 0);
        let page = match self.share(gateway, shared, &request, waits_until).await {
            Some(page) => page,
            None => {
                let read = own_read(gateway.clone(), request, waits_until, deadline);
                let page = match &place {
                    Some(place) => place.offer(gateway, &request, read).await?,
                    None => read.await?,
                };
                self.shares_until = gateway.env.clock.monotonic() + CREDIT_TIME;
                page
            }
        };

        if let ReadReply { records, next, millis_behind_latest: 0, ended: false, trimmed: None } = &page.reply {
            let place_at = |counter| gateway.shared_reads.place(request.shard, counter);
            let place = match records.last() {
                Some(last) => {
                    // Counted from the read, so that a reader that took it late rejoins the others.
                    self.next_read_at = gateway.spacing.next_read_at(page.read_at, records.counted_bytes());
                    place_at(last.counter.next())
                }
                None => place.unwrap_or_else(|| place_at(*next)),
            };
            self.tip = Some((place, *next));
        }
        Ok(page)
    }

    /// Takes the records of another reader's read, on credit.
    async fn share(
        &mut self,
        gateway: &Gateway,
        place: Option<&Place>,
        request: &ReadRequest,
        waits_until: Monotonic,
    ) -> Option<Page> {
        let within = gateway.time_left(self.shares_until.min(waits_until));
        let place = place.filter(|_| !within.is_zero())?;
        let page = tokio::time::timeout(within, place.join(gateway, request)).await.ok()??;
        let bytes = page.reply.records.counted_bytes();
        anabranch_cluster::metrics::read_served(page.reply.records.len(), bytes);
        self.owed_bytes += bytes;
        self.owed_since.get_or_insert(gateway.env.clock.monotonic());
        Some(page)
    }

    /// Charges the shared bytes to the reader's limit, if they are due.
    async fn settle(
        &mut self,
        gateway: &Gateway,
        request: ReadRequest,
        credit_bytes: u64,
        deadline: Monotonic,
    ) -> Result<(), NodeError> {
        let bytes = self.owed_bytes;
        let now = gateway.env.clock.monotonic();
        if bytes <= credit_bytes && self.owed_since.is_none_or(|since| now < since + CREDIT_TIME) {
            return Ok(());
        }

        self.shares_until = Monotonic::ZERO;
        let request = ReadRequest { wait_max: Duration::ZERO, ..request };
        gateway
            .call_shard(request, deadline, move |node, read| async move { node.charge_read(read, bytes).await })
            .await?;
        self.owed_bytes = 0;
        self.owed_since = None;
        Ok(())
    }
}

/// A reader that owes more than this reports it, and then makes a read that the leader can throttle.
///
/// Readers under the shard's common limit get no credit, because any number of them could leave without paying.
fn credit_bytes(gateway: &Gateway, request: &ReadRequest) -> u64 {
    let view = gateway.view.load();
    // A leader below this level may lack the call that charges the bytes.
    let stream = view.map.stream(request.shard.stream).filter(|_| view.feature_level >= ZONE_READS_LEVEL);
    let Some(map) = stream else { return 0 };
    let may_enforce = view.map.nodes().any(|node| view.map.node_limits(node.id) == NodeLimits::Enforced);
    match (map.stream.limits.enforced(may_enforce.then(ShardLimits::default)), request.subscription) {
        (None, _) => CREDIT_BYTES_MAX,
        (Some(limits), Some(_)) => CREDIT_BYTES_MAX.min(limits.consumer_read_bytes_per_second.get() / CREDIT_DIVISOR),
        (Some(_), None) => 0,
    }
}

fn own_read(gateway: Gateway, request: ReadRequest, waits_until: Monotonic, deadline: Monotonic) -> Read {
    Box::pin(async move {
        let reply = gateway.read_until(request, waits_until, deadline).await?;
        Ok(Page::new(reply, gateway.env.clock.monotonic()))
    })
}
