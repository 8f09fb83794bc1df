//! Consumers and their subscriptions.

use crate::fake::{ARN, CONSUMER, CREATED, child, number, record};
use crate::harness::{Harness, account, details, orders};
use anabranch_grpc_api::{GrpcLimits, GrpcOptions};
use anabranch_http::Verification;
use anabranch_proto::v1::consumer_ref::{By, InStream};
use anabranch_proto::v1::starting_position::{Here, Start};
use anabranch_proto::v1::*;
use anabranch_service::testing::Events;
use anabranch_service::{ApiError, ErrorCode, SubscribeToShardEvent};
use std::time::Duration;
use tonic::{Code, Streaming};

fn of_arn(arn: &str) -> Option<ConsumerRef> {
    Some(ConsumerRef { by: Some(By::Arn(arn.to_owned())) })
}

fn in_stream(stream: Option<StreamRef>, name: &str) -> Option<ConsumerRef> {
    Some(ConsumerRef { by: Some(By::InStream(InStream { stream, name: name.to_owned() })) })
}

#[tokio::test(start_paused = true)]
async fn consumers_are_registered_described_listed_and_deregistered() {
    let harness = Harness::open();
    let mut client = harness.consumers().await;
    let arn = || Some(StreamRef { by: Some(stream_ref::By::Arn(ARN.to_owned())) });
    let tags = vec![Tag { key: "team".to_owned(), value: "a".to_owned() }];
    let request = RegisterStreamConsumerRequest { stream: arn(), name: "billing".to_owned(), tags };
    let consumer = client.register_stream_consumer(request).await.expect("registered").into_inner().consumer;
    let consumer = consumer.expect("a consumer");
    assert_eq!((consumer.name.as_str(), consumer.arn.as_str()), ("billing", CONSUMER));
    assert_eq!(consumer.created.expect("a time").seconds, i64::try_from(CREATED.as_secs()).expect("in range"));
    let request = DescribeStreamConsumerRequest { consumer: in_stream(arn(), "billing") };
    let found = client.describe_stream_consumer(request).await.expect("described").into_inner().consumer;
    assert_eq!(found, Some(consumer.clone()));
    let request = ListStreamConsumersRequest { stream: arn(), next_token: None, max_results: Some(1) };
    let page = client.list_stream_consumers(request).await.expect("listed").into_inner();
    assert_eq!((page.consumers, page.next_token.as_deref()), (vec![consumer], Some("more")));
    let request = ListStreamConsumersRequest { stream: arn(), next_token: page.next_token, max_results: None };
    client.list_stream_consumers(request).await.expect("listed");
    let request = DeregisterStreamConsumerRequest { consumer: of_arn(CONSUMER) };
    client.deregister_stream_consumer(request).await.expect("forgotten");
    let stream = format!("{:?}", anabranch_types::StreamArn::parse(ARN).expect("an arn"));
    let own = format!("{:?}", anabranch_types::ConsumerArn::parse(CONSUMER).expect("an arn"));
    let name = "ConsumerName(\"billing\")";
    assert_eq!(
        harness.fake.seen(),
        [
            format!(
                "RegisterStreamConsumer {{ stream: {stream}, name: {name}, tags: {{TagKey(\"team\"): TagValue(\"a\")}} }}"
            ),
            format!(
                "DescribeStreamConsumer {{ consumer: ConsumerSelector {{ arn: None, stream: Some({stream}), \
                 name: Some({name}) }} }}"
            ),
            format!(
                "ListStreamConsumers {{ stream: {stream}, page: First {{ created: None }}, max_results: Some(1) }}"
            ),
            format!("ListStreamConsumers {{ stream: {stream}, page: Next {{ token: \"more\" }}, max_results: None }}"),
            format!(
                "DeregisterStreamConsumer {{ consumer: ConsumerSelector {{ arn: Some({own}), stream: None, \
                 name: None }} }}"
            ),
        ]
    );
}

fn from_latest() -> SubscribeToShardRequest {
    let position = Some(StartingPosition { start: Some(Start::Latest(Here {})) });
    SubscribeToShardRequest { consumer_arn: CONSUMER.to_owned(), shard_id: "shardId-000000000001".to_owned(), position }
}

fn event(nth: u64) -> SubscribeToShardEvent {
    SubscribeToShardEvent {
        records: vec![record(nth, "hello")],
        continuation: Some(number(1, nth)),
        millis_behind_latest: 7,
        child_shards: Vec::new(),
        trimmed: None,
        encoded: None,
        grant: None,
    }
}

async fn subscribe(harness: &Harness, events: Events) -> Streaming<SubscribeToShardResponse> {
    harness.fake.publish(events);
    harness.consumers().await.subscribe_to_shard(from_latest()).await.expect("subscribed").into_inner()
}

async fn next(events: &mut Streaming<SubscribeToShardResponse>) -> SubscribeToShardResponse {
    events.message().await.expect("the stream continues").expect("the stream continues")
}

#[tokio::test(start_paused = true)]
async fn a_subscription_sends_each_event_and_ends_cleanly_after_the_last() {
    let harness = Harness::open();
    let end = SubscribeToShardEvent { continuation: None, child_shards: vec![child()], ..event(1) };
    let mut events = subscribe(&harness, [Ok(Some(event(0))), Ok(Some(end)), Ok(None)].into()).await;
    let first = next(&mut events).await;
    assert_eq!((&first.records[0].data[..], first.millis_behind_latest), (&b"hello"[..], 7));
    assert_eq!(first.continuation_sequence_number, Some(number(1, 0).to_string()));
    let last = next(&mut events).await;
    assert_eq!((last.continuation_sequence_number, last.child_shards.len()), (None, 1));
    assert!(events.message().await.expect("no error").is_none());
    let seen = harness.fake.seen();
    assert!(seen[0].starts_with("SubscribeToShard { consumer: ConsumerArn {"), "{}", seen[0]);
    assert!(seen[0].ends_with("shard: \"shardId-000000000001\", start: Latest }"), "{}", seen[0]);
}

#[tokio::test(start_paused = true)]
async fn a_subscription_that_is_taken_over_ends_with_the_errors_name() {
    let harness = Harness::open();
    let taken = ApiError::new(ErrorCode::ResourceInUse, "another one");
    let mut events = subscribe(&harness, [Ok(Some(event(0))), Err(taken)].into()).await;
    next(&mut events).await;
    let status = events.message().await.expect_err("taken over");
    assert_eq!((status.code(), details(&status).code.as_str()), (Code::FailedPrecondition, "ResourceInUseException"));
}

#[tokio::test(start_paused = true)]
async fn a_subscription_that_finds_no_free_stream_does_not_take_over_the_running_one() {
    let limits = GrpcLimits { long_streams_max: 1, ..GrpcLimits::default() };
    let harness = Harness::with(GrpcOptions { limits, ..GrpcOptions::new(account(), Verification::FormOnly) });
    let _running = subscribe(&harness, [Ok(Some(event(0)))].into()).await;
    let rejected = harness.consumers().await.subscribe_to_shard(from_latest()).await;
    assert_eq!(rejected.expect_err("one too many").code(), Code::ResourceExhausted);
    assert_eq!(harness.fake.count("SubscribeToShard"), 1, "the backend is not asked to subscribe");
}

#[tokio::test(start_paused = true)]
async fn a_disconnect_ends_the_subscription() {
    let harness = Harness::open();
    let tasks = harness.server.api_tasks();
    let mut events = subscribe(&harness, [Ok(Some(event(0)))].into()).await;
    next(&mut events).await;
    drop(events);
    while tasks.running() > 0 {
        tokio::task::yield_now().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_subscription_ends_at_the_drain() {
    let harness = Harness::open();
    let mut events = subscribe(&harness, [Ok(Some(event(0)))].into()).await;
    next(&mut events).await;
    let calls = harness.server.api_tasks();
    let drained = tokio::spawn(async move { calls.shutdown(Duration::from_secs(20)).await });
    assert_eq!(events.message().await.expect_err("the node drains").code(), Code::Unavailable);
    drained.await.expect("no panic").expect("nothing delays the drain");
}

#[tokio::test(start_paused = true)]
async fn an_invalid_consumer_is_rejected_with_its_field() {
    let harness = Harness::open();
    let mut client = harness.consumers().await;
    let mut rejected = Vec::new();
    let request = RegisterStreamConsumerRequest { stream: orders(), name: "a b".to_owned(), tags: Vec::new() };
    rejected.push(client.register_stream_consumer(request).await.expect_err("no name"));
    for consumer in [None, of_arn(ARN), in_stream(None, "billing"), in_stream(orders(), "")] {
        let request = DescribeStreamConsumerRequest { consumer };
        rejected.push(client.describe_stream_consumer(request).await.expect_err("no consumer"));
    }
    let request = SubscribeToShardRequest { consumer_arn: ARN.to_owned(), ..from_latest() };
    rejected.push(client.subscribe_to_shard(request).await.expect_err("a stream"));
    let request = SubscribeToShardRequest { position: None, ..from_latest() };
    rejected.push(client.subscribe_to_shard(request).await.expect_err("no position"));
    let fields: Vec<_> = rejected.iter().map(|status| details(status).field).collect();
    let expected = [
        "name",
        "consumer",
        "consumer.arn",
        "consumer.in_stream.stream",
        "consumer.in_stream.name",
        "consumer_arn",
        "position",
    ];
    assert_eq!(fields, expected);
    assert_eq!(harness.fake.seen(), Vec::<String>::new(), "the backend is not called");
}
