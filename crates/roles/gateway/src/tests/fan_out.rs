//! Several subscribers at the tip of one shard.

use super::world::{START, ScriptedReads, World, context};
use anabranch_cluster::{FeedPage, FeedReply, LEADER_CHECK_INTERVAL, LeaderRead, NodeError, ReadReply, RecordOut};
use anabranch_service::{
    ErrorCode, IteratorStart, Kinesis, RegisterStreamConsumer, RequestContext, SubscribeToShard, Subscription,
};
use anabranch_types::{ConsumerName, Counter, RequestId, StreamArn, Tags};
use futures::future::join;
use futures::{FutureExt, TryStreamExt};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

const FIRST: RequestId = RequestId(101);
const SECOND: RequestId = RequestId(102);
const RECORD_INTERVAL: Duration = Duration::from_millis(10);

/// The record of the log entry after `position`.
fn record_after(position: Counter) -> ReadReply {
    let counter = Counter::new(0, position.log_index() + 1, 0);
    let record = RecordOut { counter, arrival: START, partition_key: Some("k".into()), data: "data".into() };
    let records = [record].into_iter().collect();
    ReadReply { records, next: counter.next(), millis_behind_latest: 0, ended: false, trimmed: None }
}

/// Each read returns one record. Only the first read of `taken_over` succeeds.
fn shard(taken_over: Option<RequestId>) -> Arc<ScriptedReads> {
    ScriptedReads::scripted(move |_, request| {
        let is_over = request.subscription.is_some_and(|read| !read.begins && Some(read.subscription) == taken_over);
        (RECORD_INTERVAL, if is_over { Err(NodeError::SubscriptionTakenOver) } else { Ok(record_after(request.from)) })
    })
}

/// Adds a feed whose members join together. Each poll returns one record, in a reply that `alter` may change.
fn fed(reads: Arc<ScriptedReads>, alter: fn(FeedReply) -> Option<FeedReply>) -> Arc<ScriptedReads> {
    let mut members = Vec::new();
    let mut position = Counter::ZERO;
    *reads.feed.lock() = Some(Box::new(move |poll| {
        if poll.round == 0 {
            members = poll.joined.iter().map(|(id, _)| *id).collect();
            position = poll.joined[0].1.from;
        }
        members.retain(|id| !poll.left.contains(id));
        let read = record_after(position);
        position = read.next;
        let pages = vec![FeedPage { members: members.clone(), read: LeaderRead::Served(read) }];
        (RECORD_INTERVAL, alter(FeedReply { pages, ..FeedReply::empty(poll.round) }))
    }));
    reads
}

/// The subscriptions [`FIRST`] and [`SECOND`] of two consumers, after record 1.
async fn subscribers(reads: &Arc<ScriptedReads>) -> (World, [Box<dyn Subscription>; 2]) {
    let mut world = World::over(reads.clone());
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
async fn subscribers_at_the_tip_make_no_reads_and_share_their_encoding() {
    let reads = fed(shard(None), Some);
    let (_world, [mut first, mut second]) = subscribers(&reads).await;
    let (one, other) = join(first.next_event(), second.next_event()).await;
    assert_eq!(one, other);
    let [one, other] = [one, other].map(|event| event.unwrap().unwrap().encoded.unwrap());
    assert!(Arc::ptr_eq(&one, &other));

    assert_eq!(join(next(&mut first), next(&mut second)).await, (Ok(3), Ok(3)));
    drop(second);
    assert_eq!(next(&mut first).await, Ok(4));
    assert_eq!(first.next_event().await.unwrap().unwrap().encoded, None, "a lone subscriber stores none");
    assert_eq!(reads.seen().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_stalled_subscriber_delays_no_other_holds_no_memory_and_loses_nothing() {
    let reads = fed(shard(None), Some);
    let (world, [mut first, mut second]) = subscribers(&reads).await;
    assert!(next(&mut first).now_or_never().is_none());
    for index in 2..10 {
        assert_eq!(next(&mut second).await, Ok(index));
    }
    assert_eq!(first.next_event().await.unwrap().unwrap().records.len(), 8, "its pages become one event");

    for index in 10..300 {
        assert_eq!(next(&mut second).await, Ok(index));
    }
    assert_eq!((reads.seen().len(), world.gateway.options.memory.usage().taken_bytes), (2, 0));
    assert_eq!(next(&mut first).await, Ok(10));
}

#[tokio::test(start_paused = true)]
async fn a_dismissed_subscriber_learns_the_cause_from_its_own_read() {
    let reads = fed(shard(Some(FIRST)), |mut reply| {
        reply.dismissed.extend(reply.pages[0].members.extract_if(.., |id| id.0 == 0));
        Some(reply)
    });
    let (_world, [mut first, mut second]) = subscribers(&reads).await;
    assert_eq!(join(next(&mut first), next(&mut second)).await, (Err(ErrorCode::ResourceInUse), Ok(2)));
    assert_eq!(reads.seen().len(), 3);
}

#[tokio::test(start_paused = true)]
async fn subscribers_lose_nothing_with_a_feed_that_ends_or_a_leader_that_has_none() {
    let ending = fed(shard(None), |reply| (reply.round < 2).then_some(reply));
    for (reads, own_reads) in [(ending, 8), (shard(None), 20)] {
        let (_world, [mut first, mut second]) = subscribers(&reads).await;
        for index in 2..=10 {
            assert_eq!(join(next(&mut first), next(&mut second)).await, (Ok(index), Ok(index)));
        }
        assert_eq!(reads.seen().len(), own_reads);
    }
}

#[tokio::test(start_paused = true)]
async fn a_heartbeat_needs_the_leaders_confirmation_and_a_join_wakes_its_poll() {
    for (tip, own_reads) in [(Some(ScriptedReads::TIP), 2), (None, 3)] {
        let reads = shard(None);
        *reads.feed.lock() = Some(Box::new(move |poll| {
            (LEADER_CHECK_INTERVAL * u32::from(poll.waits), Some(FeedReply { tip, ..FeedReply::empty(poll.round) }))
        }));
        let (world, [mut first, mut second]) = subscribers(&reads).await;
        for subscription in [&mut second, &mut first] {
            assert!(subscription.next_event().now_or_never().is_none());
            world.pass(RECORD_INTERVAL).await;
        }
        assert_eq!(reads.wakes.load(Ordering::Relaxed), 1);

        let event = first.next_event().await.unwrap().unwrap();
        assert_eq!((event.records.is_empty(), reads.seen().len()), (tip.is_some(), own_reads));
    }
}

#[tokio::test(start_paused = true)]
async fn a_follow_call_passes_a_barrier_of_its_own_and_then_uses_the_feed() {
    let reads = fed(shard(None), Some);
    let mut world = World::over(reads.clone());
    world.active("orders", 1);
    let mut pages = world.follow("orders").await;
    for index in 1..=3 {
        let page = pages.try_next().await.unwrap().unwrap();
        assert_eq!(page.records.last().unwrap().counter.log_index(), index);
    }
    assert_eq!(Vec::from_iter(reads.seen().iter().map(|read| read.wait_max)), [Duration::ZERO]);
}
