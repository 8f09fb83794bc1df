//! Ends open calls that have lost their right.
//!
//! A right depends on the users file, resource policies, tags and the time. Open calls therefore repeat their
//! authorization at intervals, which adds no work to a put or to a call that does not wait.

use super::authorized_gateway::AuthorizedGateway;
use super::coordination::WORKER_ACTIONS;
use crate::target::Target;
use anabranch_service::*;
use anabranch_types::Holder;
use anabranch_types::{AttachmentArn, ConsumerArn, StreamName};
use futures::future::{BoxFuture, MaybeDone};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use std::time::Duration;

/// A node needs up to two more seconds to apply a changed users file.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The permission that an open call depends on.
#[derive(Clone, Copy)]
pub(super) enum Right<'a> {
    Put(&'a StreamSelector),
    Read(&'a StreamName),
    Subscribe(&'a ConsumerArn),
    Receive(Operation, &'a AttachmentArn),
    Work(&'a GroupSelector),
}

impl AuthorizedGateway {
    pub(super) async fn authorize_right(&self, context: &RequestContext, right: Right<'_>) -> Result<(), ApiError> {
        match right {
            Right::Put(stream) => self.authorize(context, Operation::PutRecords, Target::Stream(stream)).await,
            Right::Read(stream) => self.authorize(context, Operation::GetRecords, Target::StreamName(stream)).await,
            Right::Subscribe(consumer) => {
                if context
                    .principal
                    .session
                    .as_ref()
                    .is_some_and(|session| session.expires <= self.gateway.env.clock.wall())
                {
                    return Err(expired_token());
                }
                self.authorize(context, Operation::SubscribeToShard, Target::ConsumerArn(consumer)).await
            }
            Right::Receive(operation, queue) => {
                self.authorize(context, operation, Target::Attachment(queue)).await?;
                self.check_read_not_denied(context, Target::Attachment(queue))
            }
            Right::Work(group) => self.authorize_on_group(context, WORKER_ACTIONS, group).await,
        }
    }

    /// Fails only with a denial. The call itself reports other errors, such as a deleted stream.
    async fn recheck(&self, context: &RequestContext, right: Right<'_>) -> Result<(), ApiError> {
        self.authorize_right(context, right)
            .await
            .or_else(|error| if error.code.is_denial() { Err(error) } else { Ok(()) })
    }

    /// Resolves with the denial once the caller has lost `right`.
    pub(super) fn revoked<'a>(&'a self, context: &'a RequestContext, right: Right<'a>) -> BoxFuture<'a, ApiError> {
        Box::pin(async move {
            loop {
                // All calls wake together, so that an idle node wakes once.
                self.gateway.env.tick(CHECK_INTERVAL).await;
                if let Err(denial) = self.recheck(context, right).await {
                    return denial;
                }
            }
        })
    }

    /// Runs an authorized call that may wait, and cancels it if the caller loses `right`.
    pub(super) async fn until_revoked<T>(
        &self,
        context: &RequestContext,
        right: Right<'_>,
        call: impl Future<Output = Result<T, ApiError>> + Unpin,
    ) -> Result<T, ApiError> {
        tokio::select! {
            biased;
            result = call => result,
            denial = self.revoked(context, right) => Err(denial),
        }
    }

    /// Ends `items` once the caller has lost its `right` to `subject`. A worker's lease alone could last an hour.
    pub(super) fn revocable<S: Send + Sync + 'static, T: Send + 'static>(
        &self,
        context: &RequestContext,
        subject: S,
        right: fn(&S) -> Right<'_>,
        items: BoxStream<'static, Result<T, ApiError>>,
    ) -> BoxStream<'static, Result<T, ApiError>> {
        let state = Box::new((self.clone(), context.clone(), subject, items));
        let checked = stream::try_unfold(state, move |mut state| async move {
            let (gateway, context, subject, items) = &mut *state;
            let item = gateway.until_revoked(context, right(subject), items.try_next()).await?;
            gateway.recheck(context, right(subject)).await?;
            Ok(item.map(|item| (item, state)))
        });
        checked.boxed()
    }
}

/// A subscription that ends once its caller may no longer subscribe.
pub(super) struct RevocableSubscription {
    gateway: AuthorizedGateway,
    context: RequestContext,
    consumer: ConsumerArn,
    events: Box<dyn Subscription>,
    /// Completes when the next check is due, and stays complete until a check passes. All events share it, so an event
    /// needs no check or timer of its own.
    check_due: MaybeDone<BoxFuture<'static, ()>>,
}

impl RevocableSubscription {
    pub fn new(
        gateway: AuthorizedGateway,
        context: RequestContext,
        consumer: ConsumerArn,
        events: Box<dyn Subscription>,
    ) -> Self {
        RevocableSubscription { gateway, context, consumer, events, check_due: MaybeDone::Done(()) }
    }
}

impl Subscription for RevocableSubscription {
    fn next_event(&mut self) -> Call<'_, Option<SubscribeToShardEvent>> {
        let RevocableSubscription { gateway, context, consumer, events, check_due } = self;
        Box::pin(async move {
            let revoked = async {
                loop {
                    (&mut *check_due).await;
                    Box::pin(gateway.recheck(context, Right::Subscribe(consumer))).await?;
                    let env = gateway.gateway.env.clone();
                    *check_due = MaybeDone::Future(Box::pin(async move { env.tick(CHECK_INTERVAL).await }));
                }
            };
            tokio::select! {
                biased;
                denial = revoked => denial,
                event = events.next_event() => event,
            }
        })
    }

    fn holder(&self) -> Holder {
        self.events.holder()
    }
}
