//! Several subscribers at the tip of one shard.

use super::world::{START, ScriptedReads, World, context};
use anabranch_api::{
    ErrorCode, FollowState, GetRecords, IteratorStart, Kinesis, RegisterStreamConsumer, RequestContext, ShardIterator,
    SubscribeToShard, Subscription,
};
use anabranch_catalog::{FEATURE_LEVEL, NodeLimits, SetNodeLimits, SetStreamLimits};
use anabranch_cluster::{NodeError, ReadReply, RecordOut};
use anabranch_types::{ConsumerName, Counter, RequestId, ShardLimits, StreamArn, StreamLimits, Tags};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::join;
use std::sync::Arc;
use std::time::Duration;

const FIRST: RequestId = RequestId(101);
const SECOND: RequestId = RequestId(102);

/// Each read waits 10 ms for the record of the next log entry. Only the first read of `taken_over` succeeds.
fn shard(record_bytes: usize, taken_over: Option<RequestId>) -> Arc<ScriptedReads> {
    ScriptedReads::scripted(move |nth, request| {
        let wait = Duration::from_millis(10);
        if request.subscription.is_some_and(|read| !read.begins && Some(read.subscription) == taken_over) {
            return (wait, Err(NodeError::SubscriptionTakenOver));
        }
        let counter = Counter::new(0, request.from.log_index() + 1, 0);
        let partition_key = Some(Bytes::from_static(b"k"));
        let record = RecordOut { counter, arrival: START, partition_key, data: vec![7; record_bytes - 1].into() };
        // Other shards advance the position too, so it differs between reads.
        let next = Counter::from_bits(counter.bits() + 1 + nth as u64).unwrap();
        let records = [record].into_iter().collect();
        (wait, Ok(ReadReply { records, next, millis_behind_latest: 0, ended: false, trimmed: None }))
    })
}

/// The subscriptions [`FIRST`] and [`SECOND`] of two consumers, after record 1.
async fn subscribers(reads: &Arc<ScriptedReads>) -> (World, [Box<dyn Subscription>; 2]) {
    let mut world = World::over(FEATURE_LEVEL, reads.clone());
    world.active("orders", 1);
    let mut subscriptions = Vec::new();
    for (request_id, name) in [(FIRST, "audit"), (SECOND, "billing")] {
        let call = RequestContext { request_id, ..context() };
        let stream = StreamArn::parse("arn:aws:kinesis:eu-west-1:000000000000:stream/orders").unwrap();
        let register = RegisterStreamConsumer { stream, name: ConsumerName::new(name).unwrap(), tags: Tags::new() };
        let consumer = world.gateway.register_stream_consumer(&call, register).await.unwrap().arn;
        let shard = "shardId-000000000000".to_owned();
        let subscribe = SubscribeToShard { consumer, shard, start: IteratorStart::TrimHorizon };
        let mut subscription = world.gateway.subscribe_to_shard(&call, subscribe).await.unwrap();
        assert_eq!(next(&mut subscription).await, Ok(1));
        subscriptions.push(subscription);
    }
    (world, subscriptions.try_into().unwrap())
}

/// The log index of the next record.
async fn next(subscription: &mut Box<dyn Subscription>) -> Result<u64, ErrorCode> {
    let event = subscription.next_event().await.map_err(|error| error.code)?.unwrap();
    Ok(event.records[0].sequence_number.counter.log_index())
}

#[tokio::test(start_paused = true)]
async fn subscribers_share_a_running_or_fresh_read_but_no_older_one() {
    let reads = shard(100, None);
    let (world, [mut first, mut second]) = subscribers(&reads).await;
    assert_eq!(join(next(&mut first), next(&mut second)).await, (Ok(2), Ok(2)));
    assert_eq!((next(&mut second).await, next(&mut first).await), (Ok(3), Ok(3)));
    assert_eq!(reads.seen().len(), 4);

    assert_eq!(next(&mut first).await, Ok(4));
    world.pass(Duration::from_millis(100)).await;
    assert_eq!(next(&mut second).await, Ok(4));
    assert_eq!(reads.seen().len(), 6);
}

#[tokio::test(start_paused = true)]
async fn a_stalled_subscriber_delays_no_other_and_loses_nothing() {
    let reads = shard(100, None);
    let (_world, [mut first, mut second]) = subscribers(&reads).await;
    let mut stalled = Box::pin(next(&mut first));
    assert!((&mut stalled).now_or_never().is_none());
    for index in 2..10 {
        assert_eq!(next(&mut second).await, Ok(index));
    }
    assert_eq!(reads.seen().len(), 10, "the other subscriber has finished the stalled one's read");

    assert_eq!(stalled.await, Ok(2));
    assert_eq!(next(&mut first).await, Ok(3));
}

#[tokio::test(start_paused = true)]
async fn shared_bytes_count_against_the_limit_of_the_subscriber_that_took_them() {
    let reads = shard(100_000, None);
    let (_world, [mut first, mut second]) = subscribers(&reads).await;
    for index in 2..6 {
        assert_eq!((next(&mut first).await, next(&mut second).await), (Ok(index), Ok(index)));
    }
    let charges = reads.charges.lock().clone();
    let charges: Vec<_> =
        charges.iter().map(|(read, bytes)| (read.subscription.unwrap().subscription, *bytes)).collect();
    assert_eq!(charges, [(SECOND, 300_000)]);
    assert_eq!(reads.seen().last().unwrap().subscription.unwrap().subscription, SECOND, "the leader can throttle it");
}

#[tokio::test(start_paused = true)]
async fn the_error_of_a_shared_read_ends_only_its_own_subscription() {
    let (_world, [mut first, mut second]) = subscribers(&shard(100, Some(FIRST))).await;
    assert_eq!(join(next(&mut first), next(&mut second)).await, (Err(ErrorCode::ResourceInUse), Ok(2)));
}

#[tokio::test(start_paused = true)]
async fn a_subscriber_that_only_shares_still_notices_a_takeover() {
    let (_world, [mut first, mut second]) = subscribers(&shard(100, Some(SECOND))).await;
    let ended = loop {
        assert!(next(&mut first).await.unwrap() <= 102, "a second has 100 records");
        if let Err(code) = next(&mut second).await {
            break code;
        }
    };
    assert_eq!(ended, ErrorCode::ResourceInUse);
}

#[tokio::test(start_paused = true)]
async fn equal_events_share_their_encoding_and_a_lone_subscriber_stores_none() {
    let (_world, [mut first, mut second]) = subscribers(&shard(100, None)).await;
    let one = first.next_event().await.unwrap().unwrap();
    let other = second.next_event().await.unwrap().unwrap();
    assert_eq!(one, other);
    assert!(Arc::ptr_eq(&one.encoded.unwrap(), &other.encoded.unwrap()));

    drop(second);
    assert_eq!(first.next_event().await.unwrap().unwrap().encoded, None);
}

#[tokio::test(start_paused = true)]
async fn a_large_reply_is_not_kept_for_a_subscriber_that_does_not_await_it() {
    let reads = shard(200_000, None);
    let (_world, [mut first, mut second]) = subscribers(&reads).await;
    assert_eq!((next(&mut first).await, next(&mut second).await), (Ok(2), Ok(2)));
    assert_eq!(reads.seen().len(), 4);
}

#[tokio::test(start_paused = true)]
async fn a_reply_is_not_shared_if_the_catalog_changes_during_its_read() {
    let reads = shard(100, None);
    let (mut world, [mut first, mut second]) = subscribers(&reads).await;
    let mut both = Box::pin(join(next(&mut first), next(&mut second)));
    assert!((&mut both).now_or_never().is_none());
    world.active("other", 1);
    assert_eq!(both.await, (Ok(2), Ok(2)));
    assert_eq!(reads.seen().len(), 4);
}

/// Reads as Follow does, and returns the log index of the record.
async fn follow(world: &World, call: &mut (ShardIterator, FollowState), wait_max: Duration) -> u64 {
    let request = GetRecords { iterator: call.0.clone(), limit: None, stream_arn: None, bytes_max: None, wait_max };
    let page = world.gateway.follow_chunks(&context(), request, &mut call.1).await.unwrap();
    call.0 = page.next.unwrap();
    page.records.last().unwrap().counter.log_index()
}

#[tokio::test(start_paused = true)]
async fn follow_calls_share_only_their_waiting_reads_and_the_shard_is_charged_for_each() {
    const WAIT: Duration = Duration::from_secs(1);
    let reads = shard(100_000, None);
    let mut world = World::over(FEATURE_LEVEL, reads.clone());
    world.active("orders", 1);
    let iterator = world.iterator("orders", IteratorStart::TrimHorizon).await.unwrap();
    let mut first = (iterator.clone(), FollowState::default());
    let mut second = (iterator, FollowState::default());

    let rounds = [(WAIT, 2), (WAIT, 3), (WAIT, 4), (Duration::ZERO, 6), (WAIT, 8), (WAIT, 9), (WAIT, 11)];
    for (index, (wait, reads_so_far)) in (1_u64..).zip(rounds) {
        assert_eq!(join(follow(&world, &mut first, wait), follow(&world, &mut second, wait)).await, (index, index));
        assert_eq!(reads.seen().len(), reads_so_far, "after record {index}");
    }
    let charges = reads.charges.lock().clone();
    assert!(matches!(charges[..], [(read, 300_000)] if read.subscription.is_none()), "{charges:?}");
}

#[tokio::test(start_paused = true)]
async fn follow_calls_under_a_common_limit_never_share() {
    const WAIT: Duration = Duration::from_secs(1);
    let custom = StreamLimits::Custom { rates: ShardLimits::default() };
    for (of_node, limits, expected_reads) in [
        (NodeLimits::Enforced, StreamLimits::Default, 6),
        (NodeLimits::Off, custom, 6),
        (NodeLimits::Enforced, StreamLimits::Off, 4),
    ] {
        let reads = shard(100, None);
        let mut world = World::over(FEATURE_LEVEL, reads.clone());
        let uid = world.active("orders", 1).stream.uid;
        let view = world.gateway.view.load();
        let node = view.map.nodes().next().unwrap();
        world.apply(SetNodeLimits { node: node.id, incarnation: node.incarnation, limits: of_node });
        world.apply(SetStreamLimits { uid, limits, request: FIRST });
        let iterator = world.iterator("orders", IteratorStart::TrimHorizon).await.unwrap();
        let mut first = (iterator.clone(), FollowState::default());
        let mut second = (iterator, FollowState::default());

        for _ in 0..3 {
            join(follow(&world, &mut first, WAIT), follow(&world, &mut second, WAIT)).await;
        }
        assert_eq!(reads.seen().len(), expected_reads, "{of_node:?}, {limits:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_consumer_with_a_low_limit_has_little_credit() {
    let reads = shard(1_000, None);
    let (mut world, [mut first, mut second]) = subscribers(&reads).await;
    let rates = ShardLimits { consumer_read_bytes_per_second: 12_000.try_into().unwrap(), ..ShardLimits::default() };
    let uid = reads.seen()[0].shard.stream;
    world.apply(SetStreamLimits { uid, limits: StreamLimits::Custom { rates }, request: FIRST });
    for index in 2..5 {
        assert_eq!((next(&mut first).await, next(&mut second).await), (Ok(index), Ok(index)));
    }
    assert!(matches!(reads.charges.lock()[..], [(_, 2_000)]));
}
