//! A consumer's subscription to a shard.
//!
//! Reads wait for new records on the shard's leader, so nothing polls. The leader decides which subscription holds the
//! consumer's slot. A subscription survives leader changes and group splits, because the next read depends only on
//! what was already delivered (I5).

use super::call_reader::CallReader;
use super::feed::Page;
use crate::encryption;
use crate::gateway::Gateway;
use crate::monitoring::record_event;
use crate::records::get_records::children;
use crate::resolve::shard_read_failed;
use crate::shard_calls::WAIT_MIN;
use anabranch_api::{
    ApiError, Call, ErrorCode, IteratorStart, Record, RequestContext, SubscribeToShardEvent, Subscription, TrimGap,
    messages,
};
use anabranch_catalog::{CONTINUATION_LEVEL, Shard};
use anabranch_cluster::{Attempt, ClusterView, NodeError, ReadRequest, ShardKey, SubscriptionRead};
use anabranch_runtime::{SendWindow, Turn};
use anabranch_types::{
    ConsumerArn, Counter, Holder, MapVersion, Monotonic, RequestId, SequenceNumber, StreamUid, Timestamp, limits,
};
use futures::future::{Either, select};
use std::error::Error;
use std::future::Future;
use std::pin::pin;
use std::time::Duration;

/// How long a read may overrun its wait. This leaves time to try another node, and still sends an event within the
/// SDKs' 10 s timeout.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// The delay between attempts while the group is unavailable.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// The subscription ends after failing for this long. The client then subscribes again and receives the error.
const FAILING_MAX: Duration = Duration::from_secs(8);

/// The consumer and the shard of a subscription.
#[derive(Debug, Clone)]
pub(crate) struct SubscriptionTarget {
    pub arn: ConsumerArn,
    pub consumer: MapVersion,
    pub stream: StreamUid,
    pub shard: Shard,
}

pub(crate) struct ShardSubscription {
    gateway: Gateway,
    target: SubscriptionTarget,
    id: RequestId,
    /// The leader orders competing subscriptions by this time.
    started: Timestamp,
    ends_at: Monotonic,
    /// The first undelivered counter.
    next: Counter,
    /// The sequence number just before `next`.
    continuation: SequenceNumber,
    /// Whether events carry a number just after `continuation`, so that a subscription at that number repeats no
    /// record. Older nodes reject such numbers (D15).
    continues_between_records: bool,
    millis_behind_latest: u64,
    /// The result of the read that established the subscription.
    first: Option<(Page, Option<Turn>)>,
    reader: CallReader,
    send_window: Option<SendWindow>,
    last_event_at: Monotonic,
    /// When the current run of failures began.
    failing_since: Option<Monotonic>,
    is_over: bool,
}

impl Subscription for ShardSubscription {
    fn next_event(&mut self) -> Call<'_, Option<SubscribeToShardEvent>> {
        Box::pin(self.next())
    }

    fn holder(&self) -> Holder {
        Holder::Consumer(self.target.stream, self.target.consumer)
    }
}

impl ShardSubscription {
    /// Creates a subscription at `start`, whose counter is `next`. It does not hold the consumer's slot yet.
    pub(crate) fn new(
        gateway: &Gateway,
        context: &RequestContext,
        target: SubscriptionTarget,
        start: IteratorStart,
        next: Counter,
    ) -> Self {
        let now = gateway.env.clock.monotonic();
        let started = gateway.now();
        let continuation = match start {
            IteratorStart::AfterSequenceNumber(number) if number.counter.next() == next => number,
            _ => number_before(&target.shard, next, started),
        };
        ShardSubscription {
            gateway: gateway.clone(),
            target,
            id: context.request_id,
            started,
            ends_at: now + gateway.options.subscription_duration,
            next,
            continuation,
            continues_between_records: gateway.view.load().feature_level >= CONTINUATION_LEVEL,
            // The lag is unknown until the first read.
            millis_behind_latest: 1,
            first: None,
            reader: CallReader::default(),
            send_window: context.send_window.clone(),
            last_event_at: now,
            failing_since: None,
            is_over: false,
        }
    }

    /// Claims the consumer's slot on the shard.
    ///
    /// # Errors
    /// Those of [`anabranch_cluster::StorageNode::read`]. The claim has succeeded if the error is `Throttled`. After
    /// [`NodeError::fetching`], the next read claims the slot.
    pub(crate) async fn begin(&mut self, deadline: Monotonic) -> Result<(), NodeError> {
        let request = self.request(WAIT_MIN, true);
        self.first = Some(self.reader.read(&self.gateway, self.send_window.as_ref(), request, deadline).await?);
        Ok(())
    }

    /// Returns the next event, or `None` at the end. Cancel-safe: undelivered records are read again.
    ///
    /// # Errors
    /// `ResourceNotFound` if the consumer is gone, `ResourceInUse` if another subscription took over, `CorruptRecords`
    /// or `InternalFailure` if the shard cannot be read. Each ends the subscription.
    async fn next(&mut self) -> Result<Option<SubscribeToShardEvent>, ApiError> {
        while !self.is_over && self.gateway.env.clock.monotonic() < self.ends_at {
            match self.step().await {
                Ok(None) => {}
                Ok(Some(event)) => {
                    record_event(&self.gateway, &self.target.arn, Some(&event));
                    self.last_event_at = self.gateway.env.clock.monotonic();
                    return Ok(Some(event));
                }
                Err(error) => {
                    record_event(&self.gateway, &self.target.arn, None);
                    self.is_over = true;
                    return Err(error);
                }
            }
        }
        Ok(None)
    }

    /// Performs one read or one pause.
    async fn step(&mut self) -> Result<Option<SubscribeToShardEvent>, ApiError> {
        let read = match self.first.take() {
            Some(first) => Ok(first),
            None => {
                // Do not long-poll a failing group: the client must still get its heartbeat in time.
                let until_heartbeat =
                    if self.failing_since.is_none() { self.until_heartbeat() } else { Duration::ZERO };
                let wait = until_heartbeat.max(WAIT_MIN);
                let deadline = self.gateway.env.clock.monotonic() + wait + RESPONSE_TIMEOUT;
                let request = self.request(wait, false);
                let read = self.reader.read(&self.gateway, self.send_window.as_ref(), request, deadline);
                self.target.while_registered(&self.gateway, read).await?
            }
        };

        match read {
            Ok((page, turn)) => self.build_event(page, turn).await,
            Err(NodeError::Throttled { retry_after, .. }) => self.pause(self.gateway.env.sleep(retry_after)).await,
            // The fetch from the tier continues, so this is no failure however long it takes.
            Err(error) if error.is_fetching() => self.pause(std::future::ready(())).await,
            Err(error) if error.is_unreadable_object() => Err(crate::resolve::read_failed(&error)),
            Err(NodeError::SubscriptionTakenOver | NodeError::SubscriptionInUse { .. }) => {
                Err(messages::subscription_taken_over(&self.target.arn, self.target.shard.id))
            }
            Err(NodeError::NoSuchShard { .. }) => {
                let stream = &self.target.arn.stream;
                Err(messages::shard_absent(self.target.shard.id, &stream.name, stream.account))
            }
            Err(error @ (NodeError::Corrupt { .. } | NodeError::CorruptRecords { .. })) => {
                Err(shard_read_failed(&error, &self.target.arn.stream.name, &self.target.shard, self.next))
            }
            Err(
                error @ (NodeError::NotLeader { .. }
                | NodeError::Moved { .. }
                | NodeError::Unknown { .. }
                | NodeError::Unavailable { .. }),
            ) => self.retry_later(&error).await,
        }
    }

    fn request(&self, wait: Duration, begins: bool) -> ReadRequest {
        let SubscriptionTarget { consumer, stream, shard, .. } = &self.target;
        let subscription = SubscriptionRead { consumer: *consumer, subscription: self.id, begun: self.started, begins };
        self.gateway.as_batch(ReadRequest {
            group: shard.group,
            shard: ShardKey { stream: *stream, shard: shard.id },
            from: self.next,
            records_max: limits::GET_RECORDS_COUNT_MAX,
            bytes_max: self.gateway.options.event_bytes_max,
            wait_max: wait,
            subscription: Some(subscription),
            attempt: Attempt::First,
            confirmation: None,
        })
    }

    /// Turns a read into an event, and advances the position.
    async fn build_event(&mut self, page: Page, turn: Option<Turn>) -> Result<Option<SubscribeToShardEvent>, ApiError> {
        let (mut reply, encoded) = page.into_parts()?;
        let count = reply.records.len();
        assert!(reply.next >= self.next, "I5: a subscription went back from {:?} to {:?}", self.next, reply.next);
        let shard = self.target.shard;
        if let Some(first) = reply.records.first() {
            // Report the lag until the records are delivered, since decryption may fail for a while.
            self.millis_behind_latest = self.gateway.now().millis_since(first.arrival).max(1);
        }

        // Decrypt before advancing, so that the records are read again if this future is dropped.
        let decrypted =
            encryption::decrypt_records(&self.gateway, self.target.stream, &shard, self.holder(), &mut reply);
        let records = match decrypted.await {
            Ok(records) => records.unpack()?,
            // Memory or the key service is temporarily unavailable.
            Err(error) if error.code == ErrorCode::ServiceUnavailable => {
                return self.retry_later(&error).await;
            }
            Err(error) => return Err(error),
        };

        self.failing_since = None;
        match records.last() {
            Some(last) => self.continuation = last.sequence_number,
            None if reply.next > self.next => {
                self.continuation = number_before(&shard, reply.next, self.gateway.now());
            }
            None => {}
        }
        self.next = reply.next;
        self.millis_behind_latest = reply.millis_behind_latest;

        let trimmed = reply.trimmed.map(|last| TrimGap::new(shard.epoch(), last));
        if reply.ended {
            let view = self.gateway.view.load();
            let child_shards = view.map.stream(self.target.stream).map(|map| children(map, shard.id));
            let child_shards = child_shards.unwrap_or_default();
            if !child_shards.is_empty() {
                self.is_over = true;
                return Ok(Some(SubscribeToShardEvent {
                    continuation: None,
                    child_shards,
                    trimmed,
                    turn,
                    ..self.event(records)
                }));
            }
            if records.is_empty() && trimmed.is_none() {
                // Its children are about to open.
                let stream = self.target.stream;
                let shard = shard.id;
                let open = move |view: &ClusterView| {
                    view.map.stream(stream).is_none_or(|map| map.children(shard).next().is_some())
                };
                return self.pause(async { drop(self.gateway.view.wait(open).await) }).await;
            }
        }
        // Use the shared encoding only if the event equals that of the other subscriptions. It differs if decryption
        // stopped early, or if its continuation has the older form.
        let encoded = encoded.filter(|_| records.len() == count && self.continues_between_records);
        Ok(Some(SubscribeToShardEvent { trimmed, encoded, turn, ..self.event(records) }))
    }

    fn event(&self, records: Vec<Record>) -> SubscribeToShardEvent {
        let last = self.continuation;
        SubscribeToShardEvent {
            records,
            continuation: Some(if self.continues_between_records { last.just_after() } else { last }),
            millis_behind_latest: self.millis_behind_latest,
            child_shards: Vec::new(),
            trimmed: None,
            encoded: None,
            turn: None,
        }
    }

    /// Pauses after a temporary failure, or ends the subscription once [`FAILING_MAX`] has passed.
    async fn retry_later(&mut self, error: &(dyn Error + Sync)) -> Result<Option<SubscribeToShardEvent>, ApiError> {
        let now = self.gateway.env.clock.monotonic();
        let since = *self.failing_since.get_or_insert(now);
        if now.saturating_sub(since) >= FAILING_MAX {
            tracing::debug!(%error, shard = %self.target.shard.id, "ending a subscription: shard unavailable");
            self.is_over = true;
            return Ok(None);
        }
        self.pause(self.gateway.env.sleep(RETRY_DELAY)).await
    }

    /// Awaits `wait`, but returns an empty event when a heartbeat is due.
    async fn pause(&self, wait: impl Future<Output = ()>) -> Result<Option<SubscribeToShardEvent>, ApiError> {
        let wait = pin!(wait);
        let quiet = pin!(self.gateway.env.sleep(self.until_heartbeat()));
        let either = select(wait, quiet);
        self.target.while_registered(&self.gateway, either).await?;
        Ok(self.until_heartbeat().is_zero().then(|| self.event(Vec::new())))
    }

    /// The time until the next heartbeat or the end of the subscription.
    fn until_heartbeat(&self) -> Duration {
        let due = self.last_event_at.plus(self.gateway.options.subscription_idle).min(self.ends_at);
        self.gateway.time_left(due)
    }
}

impl SubscriptionTarget {
    /// Runs `work`, and fails as soon as the consumer is deregistered.
    async fn while_registered<T>(&self, gateway: &Gateway, work: impl Future<Output = T>) -> Result<T, ApiError> {
        let SubscriptionTarget { arn, consumer, stream, .. } = self;
        let is_gone = |view: &ClusterView| {
            let map = view.map.stream(*stream);
            map.and_then(|map| map.consumer(&arn.name)).is_none_or(|found| found.id != *consumer)
        };
        match select(pin!(gateway.view.wait(is_gone)), pin!(work)).await {
            Either::Left(_) => Err(messages::consumer_arn_not_found(arn)),
            Either::Right((done, _)) => Ok(done),
        }
    }
}

/// A sequence number just before `next`. It may belong to no record, so it carries the shard's creation time. This
/// node's clock may be days ahead, and other nodes reject numbers from the future.
fn number_before(shard: &Shard, next: Counter, now: Timestamp) -> SequenceNumber {
    let created = Timestamp::from_millis(shard.epoch().created_s * 1_000);
    match next.previous() {
        Counter::ZERO => shard.starting(),
        previous => SequenceNumber::of_record(shard.epoch(), previous, created.min(now)),
    }
}
