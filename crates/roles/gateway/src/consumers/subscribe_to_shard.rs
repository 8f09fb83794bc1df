//! SubscribeToShard.

use super::lookup::{self, Found};
use super::subscription::{ShardSubscription, SubscriptionTarget};
use crate::gateway::Gateway;
use crate::monitoring::record_subscribe;
use crate::records::get_shard_iterator::{first_shown, known_shard};
use crate::{convert, resolve};
use anabranch_catalog::{StreamMap, StreamStatus};
use anabranch_cluster::NodeError;
use anabranch_service::{ApiError, ConsumerSelector, RequestContext, SubscribeToShard, Subscription, messages};
use anabranch_types::Counter;
use std::sync::Arc;

/// The request id becomes the subscription id, so an internal retry does not start a second subscription (I12).
pub(crate) async fn subscribe_to_shard(
    gateway: &Gateway,
    context: &RequestContext,
    request: SubscribeToShard,
) -> Result<Box<dyn Subscription>, ApiError> {
    let (map, target, next) = locate(gateway, context, &request).await?;
    let shard = target.shard;
    let mut subscription = ShardSubscription::new(gateway, context, Arc::clone(&map), target, request.start, next);

    let deadline = gateway.deadline(context, gateway.options.read_timeout);
    let outcome = subscription.begin(deadline).await;
    record_subscribe(gateway, &request.consumer, &outcome);

    match outcome {
        // A throttled subscription is established. It only waits until the consumer's read budget has recovered.
        Ok(()) | Err(NodeError::Throttled { .. }) => Ok(Box::new(subscription)),
        Err(error) if error.is_fetching() => Ok(Box::new(subscription)),
        Err(NodeError::NoSuchShard { .. }) => Err(messages::shard_absent(shard.id, &map.stream.name, context.account)),
        Err(NodeError::SubscriptionInUse { retry_after }) => {
            Err(messages::subscription_in_use(&request.consumer, shard.id, retry_after))
        }
        Err(NodeError::SubscriptionTakenOver) => Err(messages::subscription_taken_over(&request.consumer, shard.id)),
        Err(
            error @ (NodeError::NotLeader { .. }
            | NodeError::Moved { .. }
            | NodeError::Unknown { .. }
            | NodeError::Unavailable { .. }
            | NodeError::Corrupt { .. }
            | NodeError::CorruptRecords { .. }),
        ) => Err(resolve::shard_read_failed(&error, &map.stream.name, &shard, next)),
    }
}

/// Checks a request without taking over the consumer's current subscription.
pub(crate) async fn check_subscription(
    gateway: &Gateway,
    context: &RequestContext,
    request: &SubscribeToShard,
) -> Result<(), ApiError> {
    locate(gateway, context, request).await.map(drop)
}

async fn locate(
    gateway: &Gateway,
    context: &RequestContext,
    request: &SubscribeToShard,
) -> Result<(Arc<StreamMap>, SubscriptionTarget, Counter), ApiError> {
    let selector = ConsumerSelector { arn: Some(request.consumer.clone()), stream: None, name: None };
    let Found { map, consumer } = lookup::consumer(gateway, context, &selector).await?;
    if !matches!(map.stream.status, StreamStatus::Active | StreamStatus::Updating) {
        return Err(messages::stream_not_found(&map.stream.name, context.account));
    }

    let id = resolve::shard_id(context, &map.stream.name, &request.shard)?;
    let (map, shard) = known_shard(gateway, context, map, id).await?;
    let next = first_shown(gateway, context, &map, &shard, request.start).await?;

    let arn = convert::consumer(context, &map, &consumer).arn;
    let target = SubscriptionTarget { arn, consumer: consumer.id, stream: map.stream.uid, shard };
    Ok((map, target, next))
}
