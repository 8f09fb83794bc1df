//! A consumer's subscription to a shard.
//!
//! The shard's leader decides which subscription holds the consumer's slot. A subscription sends a heartbeat whatever its
//! cursor waits for.

use super::cursor::{Batch, Cursor, Failure, Reader};
use crate::gateway::Gateway;
use crate::monitoring::record_event;
use anabranch_catalog::{Shard, StreamMap};
use anabranch_cluster::{ClusterView, NodeError, SubscriptionRead};
use anabranch_runtime::{MOMENT, STALLED_AFTER};
use anabranch_service::{
    ApiError, Call, ErrorCode, IteratorStart, Record, RequestContext, SubscribeToShardEvent, Subscription, messages,
};
use anabranch_types::{ConsumerArn, Counter, Holder, MapVersion, Monotonic, SequenceNumber, StreamUid, Timestamp};
use futures::future::{Either, select};
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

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
    cursor: Cursor,
    ends_at: Monotonic,
    /// The sequence number just before the cursor's position.
    continuation: SequenceNumber,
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
        map: Arc<StreamMap>,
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
        // The leader orders competing subscriptions by their start.
        let read = SubscriptionRead {
            consumer: target.consumer,
            subscription: context.request_id,
            begun: started,
            begins: false,
        };
        ShardSubscription {
            gateway: gateway.clone(),
            cursor: Cursor::new(gateway, context, (map, target.shard), next, Reader::Subscription(read)),
            target,
            ends_at: now + gateway.options.subscription_duration,
            continuation,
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
        self.cursor.begin(deadline).await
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

    /// Performs one read or one pause. Returns an empty event when a heartbeat is due.
    async fn step(&mut self) -> Result<Option<SubscribeToShardEvent>, ApiError> {
        let from = self.cursor.next;
        let heartbeat_at = self.last_event_at.plus(self.gateway.options.subscription_idle).min(self.ends_at);
        // Do not long-poll a failing group: the client must still get its heartbeat in time.
        let until = self.failing_since.map_or(heartbeat_at, |_| self.gateway.env.clock.monotonic());
        let pause = match self.target.while_registered(&self.gateway, self.cursor.step(until)).await? {
            Ok(Some(batch)) => {
                self.failing_since = None;
                return self.event_of(batch, from).map(Some);
            }
            Ok(None) => {
                self.failing_since = None;
                Duration::ZERO
            }
            // The fetch from the tier continues, so this is no failure however long it takes.
            Err(Failure::Read(error)) if error.is_fetching() => Duration::ZERO,
            Err(failure) => {
                self.check_temporary(failure)?;
                MOMENT
            }
        };

        if !pause.is_zero() && !self.is_over {
            let sleep = self.gateway.env.sleep(pause.min(self.gateway.time_left(heartbeat_at)));
            self.target.while_registered(&self.gateway, sleep).await?;
        }
        Ok((self.gateway.time_left(heartbeat_at).is_zero() && !self.is_over).then(|| self.event(Vec::new())))
    }

    /// Fails unless another attempt can succeed. A stalled subscription ends, and its client then subscribes again and
    /// receives the error.
    fn check_temporary(&mut self, failure: Failure) -> Result<(), ApiError> {
        match &failure {
            Failure::Read(NodeError::SubscriptionTakenOver | NodeError::SubscriptionInUse { .. }) => {
                return Err(messages::subscription_taken_over(&self.target.arn, self.target.shard.id));
            }
            Failure::Read(error) if error.is_unreadable_object() => return Err(self.cursor.explain(failure)),
            Failure::Read(error) if Cursor::is_outage(error) => {}
            // The key service is temporarily unavailable.
            Failure::Decode(error) if error.code == ErrorCode::ServiceUnavailable => {}
            _ => return Err(self.cursor.explain(failure)),
        }

        let now = self.gateway.env.clock.monotonic();
        if now.saturating_sub(*self.failing_since.get_or_insert(now)) >= STALLED_AFTER {
            tracing::debug!(?failure, shard = %self.target.shard.id, "ending a subscription: shard unavailable");
            self.is_over = true;
        }
        Ok(())
    }

    /// The event for a batch that was read at `from`.
    fn event_of(&mut self, batch: Batch, from: Counter) -> Result<SubscribeToShardEvent, ApiError> {
        let Batch { records, trimmed, children, encoded, grant, .. } = batch;
        let records = records.unpack()?;
        match records.last() {
            Some(last) => self.continuation = last.sequence_number,
            None if self.cursor.next > from => {
                self.continuation = number_before(&self.target.shard, self.cursor.next, self.gateway.now());
            }
            None => {}
        }

        let event = SubscribeToShardEvent { trimmed, encoded, grant, ..self.event(records) };
        let Some(child_shards) = children else { return Ok(event) };
        self.is_over = true;
        Ok(SubscribeToShardEvent { continuation: None, child_shards, ..event })
    }

    fn event(&self, records: Vec<Record>) -> SubscribeToShardEvent {
        SubscribeToShardEvent {
            records,
            // A subscription at this number repeats no record.
            continuation: Some(self.continuation.just_after()),
            millis_behind_latest: self.cursor.millis_behind_latest,
            child_shards: Vec::new(),
            trimmed: None,
            encoded: None,
            grant: None,
        }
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
