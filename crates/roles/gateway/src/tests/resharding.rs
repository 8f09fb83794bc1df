//! Puts and reads during a reshard (D7, I4, I12).

use super::world::{FakeStorage, ScriptedReads, World, context, named};
use crate::GatewayOptions;
use anabranch_catalog::ReshardStep;
use anabranch_cluster::ReadReply;
use anabranch_service::{
    ApiError, ErrorCode, GetRecords, GetRecordsOutput, GetShardIterator, IteratorStart, Kinesis, PutEntry, PutRecords,
    PutRecordsOutput, PutResult, ShardIterator,
};
use anabranch_types::{HashKey, PartitionKey, RequestId, ShardId, StreamUid};
use bytes::Bytes;
use futures::TryStreamExt;
use std::sync::Arc;
use std::time::Duration;

const PARENT: ShardId = ShardId(0);
const MIDDLE: HashKey = HashKey(1 << 127);
const SPLIT: ReshardStep = ReshardStep::Split { parent: PARENT, at: MIDDLE };
/// Splits the first of two shards.
const SPLIT_OF_TWO: ReshardStep = ReshardStep::Split { parent: PARENT, at: HashKey(1 << 126) };

/// A record whose hash key is `key`.
fn entry(key: u128) -> PutEntry {
    PutEntry {
        data: Bytes::from(key.to_string()),
        partition_key: PartitionKey::new("key".to_owned()).expect("valid"),
        explicit_hash_key: Some(HashKey(key)),
    }
}

async fn put(world: &World, keys: &[u128]) -> Vec<PutResult> {
    let request = PutRecords { stream: named("orders"), entries: keys.iter().copied().map(entry).collect() };
    world.gateway.put_records(&context(), request).await.expect("no error of the whole call").results
}

/// Puts while the parents of `uid` are sealed, and opens the children a second later.
async fn put_into_the_pause(world: &mut World, uid: StreamUid, keys: &[u128]) -> Vec<PutResult> {
    let request = PutRecords { stream: named("orders"), entries: keys.iter().copied().map(entry).collect() };
    let (gateway, asking) = (world.gateway.clone(), context());
    let put = gateway.put_records(&asking, request);
    let committed = async {
        world.pass(Duration::from_secs(1)).await;
        world.commit(uid);
    };
    let (answer, ()) = futures::future::join(put, committed).await;
    answer.expect("no error of the whole call").results
}

fn shards(results: &[PutResult]) -> Vec<ShardId> {
    results.iter().map(|result| result.as_ref().expect("stored").shard).collect()
}

#[tokio::test(start_paused = true)]
async fn records_of_a_sealed_shard_wait_for_its_children_and_keep_their_order() {
    let mut world = World::new();
    let uid = world.active("orders", 1).stream.uid;
    world.seal(uid, SPLIT);
    let results = put_into_the_pause(&mut world, uid, &[5, MIDDLE.0, 7, MIDDLE.0 + 1, 6]).await;
    assert_eq!(shards(&results), [1, 2, 1, 2, 1].map(ShardId));
    let epochs = results.iter().map(|result| result.as_ref().expect("stored").sequence_number.epoch.shard);
    assert_eq!(epochs.collect::<Vec<_>>(), shards(&results), "numbers are the children's");
    let puts = world.storage.puts.lock();
    let (rejected, children) = puts.split_first().expect("several puts");
    assert_eq!(rejected.1, PARENT);
    let texts = |of: &[Bytes]| of.iter().map(|data| String::from_utf8_lossy(data).into_owned()).collect::<Vec<_>>();
    assert_eq!((children[0].1, texts(&children[0].2)), (ShardId(1), ["5", "7", "6"].map(str::to_owned).to_vec()));
    assert_eq!(children[1].1, ShardId(2));
}

#[tokio::test(start_paused = true)]
async fn records_rerouted_to_a_child_get_a_new_request_id() {
    let mut world = World::new();
    let uid = world.active("orders", 1).stream.uid;
    world.seal(uid, SPLIT);
    put_into_the_pause(&mut world, uid, &[1, MIDDLE.0]).await;
    let calls: Vec<RequestId> = world.storage.puts.lock().iter().map(|(call, ..)| *call).collect();
    assert_eq!(calls[0], context().request_id);
    assert!(
        calls[1..].iter().all(|call| *call != calls[0]),
        "the group would deduplicate the rejected request: {calls:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_merged_child_receives_the_parked_records_of_both_parents() {
    let mut world = World::new();
    let uid = world.active("orders", 2).stream.uid;
    world.seal(uid, ReshardStep::Merge { parent: ShardId(1), adjacent: PARENT });
    let results = put_into_the_pause(&mut world, uid, &[MIDDLE.0, 1]).await;
    assert_eq!(shards(&results), [ShardId(2); 2]);
}

#[tokio::test(start_paused = true)]
async fn records_that_wait_too_long_fail_alone() {
    let mut world = World::new();
    let uid = world.active("orders", 2).stream.uid;
    world.seal(uid, SPLIT_OF_TWO);
    let begun = world.gateway.env.clock.monotonic();
    let results = put(&world, &[1, MIDDLE.0]).await;
    let waited = world.gateway.env.clock.monotonic() - begun;
    assert_eq!(results[0].as_ref().expect_err("the children never opened").code, ErrorCode::InternalFailure);
    assert_eq!(results[1].as_ref().expect("its shard is open").shard, ShardId(1));
    assert!(waited >= Duration::from_secs(5) && waited < Duration::from_secs(6), "{waited:?}");
}

/// A gateway over two groups that allows no bytes in flight to a stalled group.
fn without_room_for_silent_groups() -> World {
    let storage = Arc::new(FakeStorage::default());
    let options = GatewayOptions { group_bytes_max: 0, ..GatewayOptions::default() };
    World { storage: Arc::clone(&storage), ..World::of_groups(2, storage, options) }
}

/// Puts `keys`, then `later` two seconds afterwards. Returns the result of the second put.
async fn put_later(world: &World, keys: &[u128], later: u128) -> Result<PutRecordsOutput, ApiError> {
    let request = PutRecords { stream: named("orders"), entries: vec![entry(later)] };
    let later = async {
        world.pass(Duration::from_secs(2)).await;
        world.gateway.put_records(&context(), request).await
    };
    futures::future::join(put(world, keys), later).await.1
}

#[tokio::test(start_paused = true)]
async fn a_slow_sibling_group_does_not_make_a_responsive_group_look_stalled() {
    let mut world = without_room_for_silent_groups();
    let map = world.active("orders", 8);
    let first = map.shards()[0];
    let other = *map.shards().iter().find(|shard| shard.group != first.group).expect("of another group");
    *world.storage.silent.lock() = Some(other.group);
    let both = [first.range.start().0, other.range.start().0];
    let later = put_later(&world, &both, first.range.start().0).await;
    assert!(later.expect("its group responds").results[0].is_ok());
    let silent = put_later(&world, &both, other.range.start().0).await;
    assert_eq!(silent.expect_err("the backlog is full").code, ErrorCode::ServiceUnavailable);
}

#[tokio::test(start_paused = true)]
async fn a_parked_put_keeps_its_backlog_permit() {
    let mut world = without_room_for_silent_groups();
    let uid = world.active("orders", 2).stream.uid;
    world.seal(uid, SPLIT_OF_TWO);
    let rejected = put_later(&world, &[1], 2).await.expect_err("enough waits for this group");
    assert_eq!(rejected.code, ErrorCode::ServiceUnavailable);
}

#[tokio::test(start_paused = true)]
async fn a_reader_whose_shard_ends_while_it_waits_does_not_wait_a_second_time() {
    let seal_delay = Duration::from_secs(2);
    let storage = ScriptedReads::scripted(move |_, read| {
        let reply = ReadReply {
            records: Default::default(),
            next: read.from,
            millis_behind_latest: 0,
            ended: true,
            trimmed: None,
        };
        (seal_delay, Ok(reply))
    });
    let mut world = World::over(storage);
    world.active("orders", 1);
    let mut pages = world.follow("orders").await;
    assert!(pages.try_next().await.expect("no error").expect("the first page").child_shards.is_empty());
    let waited = world.gateway.env.clock.monotonic().since_start();
    assert!(waited >= Duration::from_secs(5) && waited < Duration::from_secs(6), "{waited:?}");
}

async fn read(world: &World, iterator: &ShardIterator) -> GetRecordsOutput {
    let iterator = iterator.clone();
    let request = GetRecords { iterator, limit: None, stream_arn: None, bytes_max: None };
    world.gateway.get_records(&context(), request).await.expect("a good iterator")
}

#[tokio::test(start_paused = true)]
async fn a_sealed_shard_has_no_end_before_it_has_children() {
    let mut world = World::new();
    let uid = world.active("orders", 1).stream.uid;
    let iterator = world.iterator("orders", IteratorStart::TrimHorizon).await.expect("an active stream");
    world.seal(uid, SPLIT);
    let before = read(&world, &iterator).await;
    assert!(before.next.is_some() && before.child_shards.is_empty());
    let mut pages = world.follow("orders").await;
    let begun = world.gateway.env.clock.monotonic();
    assert!(pages.try_next().await.expect("no error").expect("the first page").child_shards.is_empty());
    let waited = world.gateway.env.clock.monotonic() - begun;
    assert!(waited >= Duration::from_secs(3), "a Follow call does not spin: {waited:?}");
    world.commit(uid);
    assert_eq!(pages.try_next().await.expect("no error").expect("the end").child_shards.len(), 2);
    assert!(pages.try_next().await.expect("no error").is_none());
    let after = read(&world, &iterator).await;
    assert_eq!(after.next, None);
    assert_eq!(after.child_shards.iter().map(|child| child.id).collect::<Vec<_>>(), [1, 2].map(ShardId));
}

#[tokio::test(start_paused = true)]
async fn an_unknown_child_refreshes_the_view_before_it_is_reported_missing() {
    let mut world = World::new();
    let uid = world.active("orders", 1).stream.uid;
    world.seal(uid, SPLIT);
    world.lag();
    world.commit(uid);
    assert!(world.gateway.view.load().map.stream(uid).is_some_and(|map| map.shard(ShardId(2)).is_none()));
    let iterator = |shard: &str| GetShardIterator {
        stream: named("orders"),
        shard: shard.to_owned(),
        start: IteratorStart::TrimHorizon,
    };
    let child = world.gateway.get_shard_iterator(&context(), iterator("shardId-000000000002")).await;
    let child = child.expect("the leader knows it");
    assert!(read(&world, &child).await.next.is_some());
    let none = world.gateway.get_shard_iterator(&context(), iterator("shardId-000000000003")).await;
    assert_eq!(none.expect_err("nobody knows it").code, ErrorCode::ResourceNotFound);
}
