//! Operations on registered consumers, and the streaming reads.

mod cursor;
mod feed;
mod follow;
mod granted;
mod list_stream_consumers;
pub(crate) mod lookup;
mod register_stream_consumer;
mod spacing;
mod subscribe_to_shard;
mod subscription;

pub(crate) use cursor::{Batch, Cursor, Failure, Reader};
pub(crate) use feed::Feeds;
pub(crate) use follow::follow;
pub(crate) use granted::{Waits, memory_of, read_granted};
pub(crate) use list_stream_consumers::list_stream_consumers;
pub(crate) use register_stream_consumer::register_stream_consumer;
pub(crate) use spacing::Spacing;
pub(crate) use subscribe_to_shard::{check_subscription, subscribe_to_shard};

use crate::convert;
use crate::gateway::Gateway;
use anabranch_catalog::{DeregisterConsumer, DeregisterConsumerError};
use anabranch_service::{
    ApiError, Consumer, DeregisterStreamConsumer, DescribeStreamConsumer, RequestContext, messages,
};

pub(crate) async fn describe_stream_consumer(
    gateway: &Gateway,
    context: &RequestContext,
    request: DescribeStreamConsumer,
) -> Result<Consumer, ApiError> {
    let found = lookup::consumer(gateway, context, &request.consumer).await?;
    Ok(convert::consumer(context, &found.map, &found.consumer))
}

pub(crate) async fn deregister_stream_consumer(
    gateway: &Gateway,
    context: &RequestContext,
    request: DeregisterStreamConsumer,
) -> Result<(), ApiError> {
    let found = lookup::consumer(gateway, context, &request.consumer).await?;
    let stream = &found.map.stream;
    let name = found.consumer.name;
    let command = DeregisterConsumer { uid: stream.uid, name, id: found.consumer.id, request: context.request_id };
    let outcome = gateway.propose(&command).await?;

    let changed = outcome.map_err(|rejection| match rejection {
        DeregisterConsumerError::NotBootstrapped | DeregisterConsumerError::FeatureLevel { .. } => {
            messages::cluster_below_level()
        }
        DeregisterConsumerError::NoStream { .. } | DeregisterConsumerError::NoConsumer { .. } => {
            messages::consumer_not_found(&command.name, &stream.name, context.account)
        }
    })?;

    gateway.wait_for_version(changed.version).await;
    Ok(())
}
