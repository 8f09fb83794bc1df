//! Reads a shard in order, for a Follow call, a consumer group's lease or a subscription.
//!
//! A cursor makes its own reads until it reaches the tip, and then joins its group's feed. It survives leader changes
//! and group splits, because the next read depends only on what was already returned (I5).

use super::feed::{Membership, Page};
use super::granted::{memory_of, read_granted};
use crate::encryption;
use crate::gateway::Gateway;
use crate::monitoring::record_read;
use crate::records::get_records::children;
use crate::resolve::shard_read_failed;
use crate::shard_calls::WAIT_MIN;
use anabranch_catalog::{Shard, StreamMap};
use anabranch_cluster::{Attempt, Cause, ClusterView, NodeError, ReadReply, ReadRequest, ShardKey, SubscriptionRead};
use anabranch_memory::{Grant, MemoryBudget, Outflow, PAGE_BYTES_MIN};
use anabranch_runtime::MOMENT;
use anabranch_service::{ApiError, ChildShard, EncodedEvent, ReadRecords, RequestContext, TrimGap, messages};
use anabranch_types::limits::GET_RECORDS_COUNT_MAX;
use anabranch_types::{Counter, Monotonic};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// How long the poll of a subscription or a feed may overrun its wait. This leaves time to try another node, and still
/// sends an event within the SDKs' 10 s timeout.
pub(super) const OVERRUN_MAX: Duration = Duration::from_secs(3);

/// Whom a cursor reads for.
#[derive(Clone, Copy)]
pub(crate) enum Reader {
    Follow,
    /// It reads ahead of its worker's call, so the session decides when a batch is sent.
    Lease(SubscriptionRead),
    Subscription(SubscriptionRead),
}

pub(crate) struct Cursor {
    gateway: Gateway,
    memory: MemoryBudget,
    outflow: Option<Outflow>,
    map: Arc<StreamMap>,
    reader: Reader,
    pub shard: Shard,
    /// The first counter that it has not returned. The reader may move it.
    pub next: Counter,
    pub records_max: usize,
    pub bytes_max: u64,
    /// That of its last read.
    pub millis_behind_latest: u64,
    /// Whether a read has passed a barrier of its own.
    pub has_read: bool,
    /// The grant that its next read waits for. 0 at the tip.
    expected_bytes: usize,
    /// The position and the time of its own last read, if that reached the tip.
    tip: Option<(Counter, Monotonic)>,
    membership: Option<Membership>,
    /// The page that [`Cursor::begin`] has read.
    first: Option<Page>,
    /// Cancelled once its last large record is sent.
    sent: Option<CancellationToken>,
}

/// The next records of a shard. It has none if the cursor has waited at the tip, or has passed only expired ones.
pub(crate) struct Batch {
    pub records: ReadRecords,
    pub trimmed: Option<TrimGap>,
    /// Set if the shard ends here.
    pub children: Option<Vec<ChildShard>>,
    /// Set if other subscriptions get the same records.
    pub encoded: Option<Arc<EncodedEvent>>,
    pub grant: Option<Grant>,
    /// Whether it is one record above the size of a batch. A call sends one of these at a time.
    pub is_large: bool,
}

/// Why a cursor cannot continue now. It has not moved.
#[derive(Debug)]
pub(crate) enum Failure {
    Read(NodeError),
    Decode(ApiError),
}

impl Cursor {
    pub fn new(
        gateway: &Gateway,
        context: &RequestContext,
        (map, shard): (Arc<StreamMap>, Shard),
        next: Counter,
        reader: Reader,
    ) -> Self {
        let mut cursor = Cursor {
            gateway: gateway.clone(),
            memory: gateway.options.memory.clone(),
            outflow: context.outflow.clone().filter(|_| !matches!(reader, Reader::Lease(_))),
            map,
            reader,
            shard,
            next,
            records_max: GET_RECORDS_COUNT_MAX,
            bytes_max: gateway.options.event_bytes_max,
            millis_behind_latest: 1,
            has_read: false,
            expected_bytes: PAGE_BYTES_MIN,
            tip: None,
            membership: None,
            first: None,
            sent: None,
        };
        cursor.memory = memory_of(gateway, context, cursor.request(WAIT_MIN).holder());
        cursor
    }

    /// Makes the first read of a subscription, which claims its consumer's slot. It waits for no memory, because the
    /// client may read its other subscriptions only after this one has begun. A later read then claims the slot.
    ///
    /// # Errors
    /// Those of [`anabranch_cluster::StorageNode::read`].
    pub async fn begin(&mut self, deadline: Monotonic) -> Result<(), NodeError> {
        let mut request = self.request(WAIT_MIN);
        request.subscription.iter_mut().for_each(|subscription| subscription.begins = true);
        self.first = match self.read(request, self.gateway.env.clock.monotonic(), deadline).await {
            Err(NodeError::Unavailable(Cause::NoMemory)) => None,
            page => page?,
        };
        Ok(())
    }

    /// Makes one read, and waits at most until `until` for records. `None` if it has only waited, for its client, for
    /// memory or for the shard's limit. Cancel-safe.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn step(&mut self, until: Monotonic) -> Result<Option<Batch>, Failure> {
        let page = match self.first.take() {
            Some(first) => Ok(Some(first)),
            None => self.read_when_sent(until).await,
        };
        match page {
            Ok(Some(page)) => self.decode(page, until).await.map(Some).map_err(Failure::Decode),
            Ok(None) => Ok(None),
            Err(error @ NodeError::Throttled { retry_after, .. }) => {
                // Throttling only paces a group, so its metrics do not show that.
                if matches!(self.reader, Reader::Follow) {
                    self.record(Err(&error));
                }
                self.gateway.env.sleep(retry_after.min(self.gateway.time_left(until))).await;
                Ok(None)
            }
            Err(error) => {
                self.record(Err(&error));
                Err(Failure::Read(error))
            }
        }
    }

    /// Whether `error` means only that the shard's group is unavailable.
    pub fn is_outage(error: &NodeError) -> bool {
        use NodeError::{Moved, NotLeader, Unavailable, Unknown};
        matches!(error, NotLeader { .. } | Moved { .. } | Unknown { .. } | Unavailable(_))
    }

    /// The error for a client.
    pub fn explain(&self, failure: Failure) -> ApiError {
        let stream = &self.map.stream;
        match failure {
            Failure::Decode(error) => error,
            Failure::Read(NodeError::NoSuchShard { .. }) => {
                messages::shard_absent(self.shard.id, &stream.name, stream.account)
            }
            Failure::Read(error) => shard_read_failed(&error, &stream.name, &self.shard, self.next),
        }
    }

    fn request(&self, wait_max: Duration) -> ReadRequest {
        let (subscription, wait_max) = match self.reader {
            // Only a read that does not wait passes a barrier of its own. The others get one with their slot.
            Reader::Follow => (None, if self.has_read { wait_max } else { Duration::ZERO }),
            Reader::Lease(subscription) | Reader::Subscription(subscription) => (Some(subscription), wait_max),
        };
        ReadRequest {
            group: self.shard.group,
            shard: ShardKey { stream: self.map.stream.uid, shard: self.shard.id },
            from: self.next,
            records_max: self.records_max,
            bytes_max: self.bytes_max,
            wait_max,
            subscription,
            attempt: Attempt::First,
            confirmation: None,
        }
    }

    async fn read_when_sent(&mut self, until: Monotonic) -> Result<Option<Page>, NodeError> {
        if let Some(sent) = &self.sent {
            let Ok(()) = timeout(self.gateway.time_left(until), sent.cancelled()).await else { return Ok(None) };
            self.sent = None;
        }
        let is_subscription = matches!(self.reader, Reader::Subscription(_));
        let overrun = if is_subscription { OVERRUN_MAX } else { self.gateway.options.read_timeout };
        self.read(self.request(self.gateway.time_left(until).max(WAIT_MIN)), until, until + overrun).await
    }

    async fn read(
        &mut self,
        request: ReadRequest,
        until: Monotonic,
        deadline: Monotonic,
    ) -> Result<Option<Page>, NodeError> {
        let gateway = &self.gateway;
        let memory = &self.memory;
        let now = || gateway.env.clock.monotonic();
        // A slower reader does not join. Its limit would be charged for pages that it never takes.
        if self.tip.take().is_some_and(|(next, read_at)| next == request.from && now() < read_at + MOMENT) {
            self.membership = Membership::join(gateway, request, memory.clone());
        }
        if let Some(membership) = &self.membership
            && let Some(page) = membership.read(gateway, &request).await
        {
            return Ok(Some(self.on_the_way(page)));
        }

        self.membership = None;
        // Boxed, so that the reads from the feed stay small.
        let read = Box::pin(read_granted(gateway, memory, request, self.expected_bytes, until, deadline)).await;
        if read.as_ref().is_err_and(|error| !matches!(error, NodeError::Throttled { .. })) {
            // A shard that fails must not hold the memory of a large record each time.
            self.expected_bytes = self.expected_bytes.min(PAGE_BYTES_MIN);
        }
        let Some((reply, grant)) = read? else {
            self.millis_behind_latest = self.millis_behind_latest.max(1);
            return Ok(None);
        };

        self.has_read = true;
        let is_at_tip = reply.millis_behind_latest == 0;
        self.tip = (is_at_tip && !reply.ended).then(|| (reply.next, now()));
        let page = Page::granted(reply, grant);
        // The next record is probably like the last, and would be read twice with a smaller grant.
        self.expected_bytes = if is_at_tip { 0 } else { page.single_record_bytes().max(PAGE_BYTES_MIN) };
        Ok(Some(self.on_the_way(page)))
    }

    fn on_the_way(&mut self, page: Page) -> Page {
        if let Some((outflow, grant)) = self.outflow.as_ref().zip(page.grant.as_ref()) {
            grant.await_client(outflow);
            if self.is_large(&page) {
                grant.keep(self.sent.insert(CancellationToken::new()).clone().drop_guard());
            }
        }
        page
    }

    fn is_large(&self, page: &Page) -> bool {
        page.single_record_bytes() as u64 > self.gateway.options.event_bytes_max
    }

    /// Moves the cursor only after its last wait, so that a cancelled step reads the records again.
    async fn decode(&mut self, mut page: Page, until: Monotonic) -> Result<Batch, ApiError> {
        let is_large = self.is_large(&page);
        let grant = page.grant.take();
        let (mut reply, encoded) = match self.reader {
            Reader::Subscription(_) => page.into_parts()?,
            Reader::Follow | Reader::Lease(_) => (page.into_reply(), None),
        };
        assert!(reply.next >= self.next, "I5: a cursor went back from {:?} to {:?}", self.next, reply.next);
        self.record(Ok(&reply));
        if let Some(first) = reply.records.first() {
            // Report the lag until the records are returned, since decryption may fail for a while.
            self.millis_behind_latest = self.gateway.now().millis_since(first.arrival).max(1);
        }

        let end = reply.next;
        let records =
            encryption::decrypt_records(&self.gateway, self.map.stream.uid, &self.shard, None, &mut reply).await?;
        let trimmed = reply.trimmed.map(|last| TrimGap::new(self.shard.epoch(), last));
        let is_empty = records.is_empty() && trimmed.is_none();
        let wait = if is_empty && reply.ended { self.gateway.time_left(until) } else { Duration::ZERO };
        let children = if reply.ended { Box::pin(self.children_within(wait)).await } else { None };

        self.next = reply.next;
        self.millis_behind_latest = reply.millis_behind_latest;
        // The event differs from the shared one if decryption has stopped early.
        let encoded = encoded.filter(|_| reply.next == end && children.is_none());
        Ok(Batch { records, trimmed, children, encoded, grant, is_large })
    }

    /// A shard is sealed before the catalog closes it and opens its children. Until then it reads like an idle one.
    async fn children_within(&self, wait: Duration) -> Option<Vec<ChildShard>> {
        let stream = self.map.stream.uid;
        let id = self.shard.id;
        let is_closed =
            |view: &ClusterView| !view.map.stream(stream).and_then(|map| map.shard(id)).is_some_and(Shard::is_open);
        let view = self.gateway.view.wait_within(wait, is_closed).await?;
        Some(view.map.stream(stream).map(|map| children(map, id)).unwrap_or_default())
    }

    /// A subscription has metrics of its own.
    fn record(&self, reply: Result<&ReadReply, &NodeError>) {
        if !matches!(self.reader, Reader::Subscription(_)) {
            record_read(&self.gateway, &self.gateway.current_map(&self.map), self.shard.id, reply, None);
        }
    }
}
