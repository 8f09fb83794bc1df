//! `anabranch.v1.Consumers`.

use crate::call::Call;
use crate::errors::CallError;
use crate::streaming::{self, StreamResult};
use crate::wire;
use anabranch_memory::Grant;
use anabranch_proto::v1::*;
use anabranch_service::{
    ConsumerPage, DeregisterStreamConsumer, DescribeStreamConsumer, ListStreamConsumers, RegisterStreamConsumer,
};
use anabranch_service::{SubscribeToShard, SubscribeToShardEvent, Subscription};
use tonic::Request;

pub(super) async fn register_stream_consumer(
    call: &Call,
    request: RegisterStreamConsumerRequest,
) -> Result<RegisterStreamConsumerResponse, CallError> {
    let context = call.context();
    let stream = wire::stream_arn_in(request.stream, &context)?;
    let name = wire::consumer_name_in(&request.name, "name")?;
    let input = RegisterStreamConsumer { stream, name, tags: wire::tags_in(request.tags)? };
    let consumer = call.service.register_stream_consumer(&context, input).await?;
    Ok(RegisterStreamConsumerResponse { consumer: Some(wire::consumer_out(consumer)) })
}

pub(super) async fn deregister_stream_consumer(
    call: &Call,
    request: DeregisterStreamConsumerRequest,
) -> Result<DeregisterStreamConsumerResponse, CallError> {
    let context = call.context();
    let consumer = wire::consumer_in(request.consumer, &context)?;
    call.service.deregister_stream_consumer(&context, DeregisterStreamConsumer { consumer }).await?;
    Ok(DeregisterStreamConsumerResponse {})
}

pub(super) async fn describe_stream_consumer(
    call: &Call,
    request: DescribeStreamConsumerRequest,
) -> Result<DescribeStreamConsumerResponse, CallError> {
    let context = call.context();
    let consumer = wire::consumer_in(request.consumer, &context)?;
    let found = call.service.describe_stream_consumer(&context, DescribeStreamConsumer { consumer }).await?;
    Ok(DescribeStreamConsumerResponse { consumer: Some(wire::consumer_out(found)) })
}

pub(super) async fn list_stream_consumers(
    call: &Call,
    request: ListStreamConsumersRequest,
) -> Result<ListStreamConsumersResponse, CallError> {
    let context = call.context();
    let stream = wire::stream_arn_in(request.stream, &context)?;
    let max_results = wire::limit_in(request.max_results, "max_results")?;
    let page = match request.next_token {
        Some(token) => ConsumerPage::Next { token },
        None => ConsumerPage::First { created: None },
    };
    let input = ListStreamConsumers { stream, page, max_results };
    let page = call.service.list_stream_consumers(&context, input).await?;
    let consumers = page.consumers.into_iter().map(wire::consumer_out).collect();
    Ok(ListStreamConsumersResponse { consumers, next_token: page.next_token })
}

pub(super) async fn subscribe_to_shard(
    call: &Call,
    request: Request<SubscribeToShardRequest>,
) -> StreamResult<SubscribeToShardResponse> {
    // Acquire the permit first, because subscribing ends the consumer's running subscription.
    let permit = streaming::admit_shard_read(call)?;
    let subscription = subscribe(call, request.into_inner()).await.map_err(|error| error.to_status())?;
    let events = futures::stream::try_unfold(subscription, |mut subscription| async move {
        Ok(subscription.next_event().await?.map(|event| (event_out(event), subscription)))
    });
    Ok(streaming::open_encoded(call, permit, "grpc_subscription", events))
}

async fn subscribe(call: &Call, request: SubscribeToShardRequest) -> Result<Box<dyn Subscription>, CallError> {
    let consumer = wire::consumer_arn_in(&request.consumer_arn, "consumer_arn")?;
    let start = wire::position_in(request.position)?;
    let input = SubscribeToShard { consumer, shard: request.shard_id, start };
    Ok(call.service.subscribe_to_shard(&call.context(), input).await?)
}

fn event_out(event: SubscribeToShardEvent) -> (SubscribeToShardResponse, Option<Grant>) {
    let message = SubscribeToShardResponse {
        records: event.records.into_iter().map(wire::record_out).collect(),
        continuation_sequence_number: event.continuation.map(|number| number.to_string()),
        millis_behind_latest: event.millis_behind_latest,
        child_shards: event.child_shards.into_iter().map(wire::child_out).collect(),
    };
    (message, event.grant)
}
