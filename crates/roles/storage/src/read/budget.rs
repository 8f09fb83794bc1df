//! The limits that a client's read counts against.

use crate::hosted_group::HostedGroup;
use crate::metrics;
use anabranch_cluster::{NodeError, ReadRequest, SubscriptionRead};
use anabranch_limiter::Following;
use anabranch_shard::ShardNo;
use anabranch_types::StreamUid;

pub(super) enum ReadBudget {
    /// The shard's read bytes and read calls.
    Polling,
    /// The shard's read bytes only.
    LongPoll(Following),
    /// The registered consumer's own bytes, by the limits of this stream.
    Subscription(SubscriptionRead, StreamUid),
}

impl ReadBudget {
    pub fn of(host: &HostedGroup, request: &ReadRequest) -> Self {
        match request.subscription {
            Some(subscription) => ReadBudget::Subscription(subscription, request.shard.stream),
            None if request.wait_max.is_zero() => ReadBudget::Polling,
            None if host.tip().holds(request.from) => ReadBudget::LongPoll(Following::NearTip),
            None => ReadBudget::LongPoll(Following::Searching),
        }
    }

    /// For the pages of a feed.
    pub fn at_tip(request: &ReadRequest) -> Self {
        let subscription = |subscription| ReadBudget::Subscription(subscription, request.shard.stream);
        request.subscription.map_or(ReadBudget::LongPoll(Following::AtTip), subscription)
    }

    /// Ensures that the shard has a budget, or that the subscription holds its consumer's slot.
    ///
    /// A new subscription claims the slot only once its first read succeeds or is throttled. Until then the previous
    /// subscription continues.
    pub async fn begin(&self, host: &HostedGroup, no: ShardNo, request: &ReadRequest) -> Result<(), NodeError> {
        match self {
            ReadBudget::Polling | ReadBudget::LongPoll(_) => host.ensure_budgets(&[request.shard]).await,
            ReadBudget::Subscription(subscription, _) if subscription.begins => {
                host.subscriptions().check(host.group().term(), no, subscription, host.monotonic())
            }
            ReadBudget::Subscription(subscription, stream) => claim(host, *stream, no, subscription),
        }
    }

    pub fn admit(&self, host: &HostedGroup, no: ShardNo) -> Result<(), NodeError> {
        self.check(host, no).map_err(|throttle| self.reject(host, no, throttle))
    }

    /// Admits and charges a page of a feed. After a failure, the reader's own read reports and counts the cause.
    pub fn try_charge(&self, host: &HostedGroup, no: ShardNo, bytes: u64) -> bool {
        (bytes == 0 || self.check(host, no).is_ok()) && self.charge(host, no, bytes).is_ok()
    }

    fn check(&self, host: &HostedGroup, no: ShardNo) -> Result<(), NodeError> {
        let now = host.monotonic();
        match self {
            ReadBudget::Polling => host.budgets().admit_read(no, now).map_err(throttled),
            ReadBudget::LongPoll(following) => {
                host.budgets().admit_following_read(no, *following, now).map_err(throttled)
            }
            ReadBudget::Subscription(subscription, _) => host.subscriptions().admit(no, subscription.consumer, now),
        }
    }

    /// The error for a throttled read. A throttled subscription waits and continues, so it claims its slot here, or
    /// fails if it cannot.
    pub fn reject(&self, host: &HostedGroup, no: ShardNo, throttle: NodeError) -> NodeError {
        if let ReadBudget::Subscription(subscription, stream) = self
            && let Err(error) = claim(host, *stream, no, subscription)
        {
            return error;
        }
        metrics::reads_throttled().increment(1);
        throttle
    }

    /// Charges the bytes of a reply before it is returned.
    pub fn charge(&self, host: &HostedGroup, no: ShardNo, bytes: u64) -> Result<(), NodeError> {
        let now = host.monotonic();
        match self {
            ReadBudget::Polling => host.budgets().charge_read(no, bytes, None, now),
            ReadBudget::LongPoll(following) => host.budgets().charge_read(no, bytes, Some(*following), now),
            ReadBudget::Subscription(subscription, stream) => {
                // Another subscription may have taken over while this one waited.
                claim(host, *stream, no, subscription)?;
                host.subscriptions().charge(no, subscription.consumer, bytes, now);
            }
        }
        Ok(())
    }
}

fn throttled(exceeded: anabranch_limiter::Exceeded) -> NodeError {
    NodeError::Throttled { bucket: exceeded.bucket, retry_after: exceeded.retry_after }
}

fn claim(host: &HostedGroup, stream: StreamUid, no: ShardNo, subscription: &SubscriptionRead) -> Result<(), NodeError> {
    let term = host.group().term();
    let now = host.monotonic();
    host.subscriptions().claim(term, no, subscription, now, host.env().now(), host.limits_of(stream))
}
