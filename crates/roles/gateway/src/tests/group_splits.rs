//! Calls that reach a group after a split has moved their shard, and before the gateway's view shows that.

use super::world::{World, context, named};
use crate::queue_records::handles::{Handle, HandleKey};
use anabranch_catalog::{BeginSplit, Command, CommitSplit, ReshardStep, UpdateStreamMode};
use anabranch_cluster::MetadataNode;
use anabranch_queue::Kind;
use anabranch_service::{
    AcknowledgeQueueRecords, ApiError, CountQueueRecords, CreateQueue, ErrorCode, IteratorStart, Kinesis, Numbering,
    PutEntry, PutRecords, RegisterStreamConsumer, RequestContext, SubscribeToShard,
};
use anabranch_types::*;
use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;

const PAUSE: Duration = Duration::from_millis(730);
const MOVED: ShardId = ShardId(0);

fn with_two_shards() -> (World, StreamUid) {
    let mut world = World::new();
    let uid = world.active("orders", 2).stream.uid;
    (world, uid)
}

/// The parent gives up [`MOVED`]. Returns the child.
fn finish(world: &mut World, uid: StreamUid) -> GroupId {
    let parent = world.gateway.view.load().map.stream(uid).unwrap().shard(MOVED).unwrap().group;
    world.storage.moved.lock().insert((parent, MOVED));
    world.apply(BeginSplit { parent, shards: [(uid, MOVED)].into() }).group
}

/// Commits the split after [`PAUSE`]. `call` must end exactly then.
async fn across_commit<T>(world: &World, child: GroupId, call: impl Future<Output = T>) -> T {
    let clock = &world.gateway.env.clock;
    let due = clock.monotonic() + PAUSE;
    let commit = async {
        world.pass(PAUSE).await;
        world.metadata.propose(CommitSplit { child, recovered_in: 0 }.encode()).await.unwrap();
    };
    let timed = async {
        let result = call.await;
        assert_eq!(clock.monotonic(), due);
        result
    };
    futures::future::join(timed, commit).await.0
}

/// An attempt of one SDK call. Returns the shard of each record.
async fn put(world: &World, keys: &[u128]) -> Result<Vec<u32>, ApiError> {
    let entry = |key: &u128| PutEntry {
        data: Bytes::from(key.to_string()),
        partition_key: PartitionKey::new("key".to_owned()).unwrap(),
        explicit_hash_key: Some(HashKey(*key)),
    };
    let request = PutRecords { stream: named("orders"), entries: keys.iter().map(entry).collect() };
    let call = RequestContext { numbering: Numbering::ByPosition(WriterId(1 << 64)), ..context() };
    let results = world.gateway.put_records(&call, request).await?.results;
    results.into_iter().map(|result| result.map(|stored| stored.shard.0)).collect()
}

#[tokio::test(start_paused = true)]
async fn a_put_resends_only_the_moved_records_in_order_and_as_a_new_request() {
    let (mut world, uid) = with_two_shards();
    let child = finish(&mut world, uid);
    assert_eq!(across_commit(&world, child, put(&world, &[2, u128::MAX, 1])).await, Ok(vec![0, 1, 0]));
    let puts = world.storage.puts.lock();
    let [rejected, _, resent] = &puts[..] else { panic!("{puts:?}") };
    assert_ne!(resent.0, rejected.0);
    assert_eq!(resent.2, ["2", "1"]);
}

#[tokio::test(start_paused = true)]
async fn a_retry_finds_its_record_in_an_ancestor_that_has_moved() {
    let (mut world, uid) = with_two_shards();
    put(&world, &[1]).await.unwrap();
    world.seal(uid, ReshardStep::Split { parent: MOVED, at: HashKey(100) });
    world.commit(uid);
    let child = finish(&mut world, uid);
    assert_eq!(across_commit(&world, child, put(&world, &[1])).await, Ok(vec![0]));
    assert_eq!(world.storage.puts.lock().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn reads_and_new_iterators_wait_for_the_new_group() {
    let (mut world, uid) = with_two_shards();
    let iterator = world.iterator("orders", IteratorStart::TrimHorizon).await.unwrap();
    let child = finish(&mut world, uid);
    assert_eq!(world.read(&iterator).await, Err(ErrorCode::ServiceUnavailable), "the catalog is down");
    let both = futures::future::try_join(world.read(&iterator), world.iterator("orders", IteratorStart::Latest));
    across_commit(&world, child, both).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_subscription_continues_in_the_new_group() {
    let (mut world, uid) = with_two_shards();
    *world.storage.kept.lock() = Some(Vec::new());
    let stream = StreamArn::parse("arn:aws:kinesis:eu-west-1:000000000000:stream/orders").unwrap();
    let request = RegisterStreamConsumer { stream, name: ConsumerName::new("audit").unwrap(), tags: Tags::new() };
    let consumer = world.gateway.register_stream_consumer(&context(), request).await.unwrap().arn;
    let request = SubscribeToShard { consumer, shard: MOVED.to_string(), start: IteratorStart::TrimHorizon };
    let mut subscription = world.gateway.subscribe_to_shard(&context(), request).await.unwrap();
    subscription.next_event().await.unwrap();
    put(&world, &[7]).await.unwrap();
    let child = finish(&mut world, uid);
    let event = across_commit(&world, child, subscription.next_event()).await.unwrap().unwrap();
    assert_eq!(event.records[0].data, "7");
}

#[tokio::test(start_paused = true)]
async fn the_routes_of_a_frontend_change_with_the_group() {
    let (mut world, uid) = with_two_shards();
    let child = finish(&mut world, uid);
    let before = world.gateway.routes(&context(), &named("orders")).unwrap();
    world.apply(CommitSplit { child, recovered_in: 0 });
    let after = world.gateway.routes(&context(), &named("orders")).unwrap();
    assert_ne!(after.version(), before.version());
    assert_eq!(after.route(HashKey::MIN).group, child);
}

async fn queue_of(world: &mut World, uid: StreamUid) -> AttachmentArn {
    let now = world.gateway.now();
    world.apply(UpdateStreamMode {
        uid,
        mode: StreamMode::OnDemand,
        now,
        warm_mibps: None,
        stream_limit: 1,
        changes_per_day: 0,
        request: RequestId(9),
    });
    let request = CreateQueue {
        name: ConsumerName::new("jobs").unwrap(),
        stream: named("orders"),
        position: QueuePosition::TrimHorizon,
        timestamp: None,
        attributes: Default::default(),
        tags: Tags::new(),
    };
    world.gateway.create_queue(&context(), request).await.unwrap().arn
}

#[tokio::test(start_paused = true)]
async fn a_count_includes_a_group_that_the_view_does_not_show_yet() {
    let (mut world, uid) = with_two_shards();
    let queue = queue_of(&mut world, uid).await;
    let child = finish(&mut world, uid);
    world.lag();
    world.apply(CommitSplit { child, recovered_in: 0 });
    let counts = world.gateway.count_queue_records(&context(), CountQueueRecords { queue }).await.unwrap();
    assert_eq!(counts.visible, 2);
}

#[tokio::test(start_paused = true)]
async fn the_handles_of_one_call_are_divided_between_both_halves() {
    let (mut world, uid) = with_two_shards();
    let queue = queue_of(&mut world, uid).await;
    let map = Arc::clone(world.gateway.view.load().map.stream(uid).unwrap());
    let key = HandleKey::new(map.attachment(queue.id).unwrap().secret().unwrap());
    let handle = |shard| key.issue(Handle { kind: Kind::Ordinary, record: (shard, Counter::ZERO), delivery: 1 });
    let receipt_handles = vec![handle(MOVED), "forged".to_owned(), handle(ShardId(1))];
    let child = finish(&mut world, uid);
    let context = context();
    let call = world.gateway.acknowledge_queue_records(&context, AcknowledgeQueueRecords { queue, receipt_handles });
    let results = across_commit(&world, child, call).await.unwrap();
    assert_eq!(results.iter().map(|(_, result)| result.is_ok()).collect::<Vec<_>>(), [true, false, true]);
    assert_eq!(*world.storage.settled.lock(), [(map.shards()[1].group, ShardId(1)), (child, MOVED)]);
}
