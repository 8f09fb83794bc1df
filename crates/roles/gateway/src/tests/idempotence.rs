//! Identities of records, and their lookup in closed shards (I13).

use super::world::{FakeStorage, World, context, named};
use crate::GatewayOptions;
use anabranch_catalog::{ReshardStep, SetDistribution, UpdateStreamMode};
use anabranch_service::{ApiError, ErrorCode, Kinesis, Numbering, PutEntry, PutRecords, RequestContext};
use anabranch_types::{
    HashKey, IDEMPOTENCE_WINDOW_MAX, PartitionKey, RecordDistribution, RequestId, ShardId, StreamMode, StreamUid,
    WriterId,
};
use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;

const MIDDLE: u128 = 1 << 127;

/// An attempt of the SDK call `call`, with one record per hash key. Returns the shard of each.
async fn put(world: &World, stream: &str, call: u128, keys: &[u128]) -> Result<Vec<u32>, ApiError> {
    let entry = |key: &u128| PutEntry {
        data: Bytes::new(),
        partition_key: PartitionKey::new("key".to_owned()).expect("valid"),
        explicit_hash_key: Some(HashKey(*key)),
    };
    let request = PutRecords { stream: named(stream), entries: keys.iter().map(entry).collect() };
    let call = RequestContext { numbering: Numbering::ByPosition(WriterId(call << 64)), ..context() };
    let results = world.gateway.put_records(&call, request).await?.results;
    results.into_iter().map(|result| result.map(|stored| stored.sequence_number.epoch.shard.0)).collect()
}

fn reshard(world: &mut World, uid: StreamUid, step: ReshardStep) {
    world.seal(uid, step);
    world.commit(uid);
}

fn split(parent: u32, at: u128) -> ReshardStep {
    ReshardStep::Split { parent: ShardId(parent), at: HashKey(at) }
}

#[tokio::test(start_paused = true)]
async fn a_retry_finds_each_record_in_the_ancestor_that_stored_it() {
    let mut world = World::new();
    let uid = world.active("orders", 1).stream.uid;
    // Each attempt gets one record further, as if the others were throttled.
    assert_eq!(put(&world, "orders", 1, &[1]).await, Ok(vec![0]));
    reshard(&mut world, uid, split(0, MIDDLE));
    assert_eq!(put(&world, "orders", 1, &[1, MIDDLE]).await, Ok(vec![0, 2]));
    reshard(&mut world, uid, ReshardStep::Merge { parent: ShardId(1), adjacent: ShardId(2) });
    assert_eq!(put(&world, "orders", 1, &[1, MIDDLE, 2]).await, Ok(vec![0, 2, 3]));
    assert_eq!(world.storage.puts.lock().iter().map(|(_, _, data)| data.len()).sum::<usize>(), 3);
    assert_eq!(put(&world, "orders", 2, &[1, MIDDLE]).await, Ok(vec![3, 3]), "another call is new");
}

#[tokio::test(start_paused = true)]
async fn only_ancestors_that_closed_within_the_window_are_queried() {
    let mut world = World::new();
    let uid = world.active("orders", 2).stream.uid;
    put(&world, "orders", 1, &[1]).await.expect("stored");
    reshard(&mut world, uid, split(0, 100));
    put(&world, "orders", 2, &[MIDDLE]).await.expect("stored");
    assert_eq!(*world.storage.lookups.lock(), []);
    put(&world, "orders", 3, &[1, 200]).await.expect("stored");
    assert_eq!(*world.storage.lookups.lock(), [ShardId(0)]);
    world.pass(IDEMPOTENCE_WINDOW_MAX + Duration::from_secs(5)).await;
    assert_eq!(put(&world, "orders", 1, &[1]).await, Ok(vec![2]), "it is stored again");
    assert_eq!(*world.storage.lookups.lock(), [ShardId(0)]);
}

#[tokio::test(start_paused = true)]
async fn nothing_is_written_while_an_ancestor_cannot_be_queried() {
    let mut world = World::new();
    let map = world.active("orders", 1);
    reshard(&mut world, map.stream.uid, split(0, MIDDLE));
    *world.storage.silent.lock() = Some(map.shards()[0].group);
    let error = put(&world, "orders", 1, &[1]).await.expect_err("a duplicate cannot be ruled out");
    assert_eq!(error.code, ErrorCode::ServiceUnavailable, "an SDK retries it with the same id");
}

#[tokio::test(start_paused = true)]
async fn a_writer_has_other_identities_in_another_stream() {
    let mut world = World::new();
    for stream in ["orders", "refunds"] {
        world.active(stream, 1);
        put(&world, stream, 1, &[1]).await.expect("stored");
    }
    let receipts = world.storage.receipts.lock();
    assert_ne!(receipts[0].1.writer, receipts[1].1.writer);
}

#[tokio::test(start_paused = true)]
async fn the_shards_of_the_former_distribution_are_queried_only_within_the_window() {
    let mut world = World::new();
    let stream = world.active("orders", 2).stream.clone();
    let (uid, now, mode, request) = (stream.uid, stream.created, StreamMode::OnDemand, RequestId(71));
    world.apply(UpdateStreamMode { uid, mode, warm_mibps: None, now, stream_limit: 1, changes_per_day: 0, request });
    assert_eq!(put(&world, "orders", 1, &[1, 1]).await, Ok(vec![0, 0]));
    world.apply(SetDistribution { uid, strategy: RecordDistribution::Auto, now, request: RequestId(72) });
    assert_eq!(put(&world, "orders", 1, &[1, 1]).await, Ok(vec![0, 0]));
    assert_eq!(*world.storage.lookups.lock(), [ShardId(0)]);
    world.pass(IDEMPOTENCE_WINDOW_MAX + Duration::from_secs(5)).await;
    assert_eq!(put(&world, "orders", 1, &[1, 1]).await, Ok(vec![0, 1]));
    assert_eq!(*world.storage.lookups.lock(), [ShardId(0)]);
}

/// Makes a stream `AUTO` without the gateway's knowledge, and fences the group of its first shard.
fn missed_change(shards: u32) -> World {
    let storage = Arc::new(FakeStorage::default());
    let mut world = World::of_groups(4, Arc::clone(&storage) as _, GatewayOptions::default());
    world.storage = storage;
    let map = world.active("orders", shards);
    let (uid, now, mode, request) = (map.stream.uid, map.stream.created, StreamMode::OnDemand, RequestId(71));
    world.lag();
    world.apply(UpdateStreamMode { uid, mode, warm_mibps: None, now, stream_limit: 1, changes_per_day: 0, request });
    let change = world.apply(SetDistribution { uid, strategy: RecordDistribution::Auto, now, request: RequestId(72) });
    world.storage.fences.lock().insert(map.shards()[0].group, change.version);
    world
}

#[tokio::test(start_paused = true)]
async fn a_gateway_that_cannot_see_the_new_distribution_fails_the_whole_call() {
    let world = missed_change(2);
    let entry = PutEntry {
        data: Bytes::new(),
        partition_key: PartitionKey::new("key".to_owned()).expect("valid"),
        explicit_hash_key: Some(HashKey::MIN),
    };
    let call = RequestContext { numbering: Numbering::ByPosition(WriterId(1)), ..context() };
    let outcome = world.gateway.put_records(&call, PutRecords { stream: named("orders"), entries: vec![entry] }).await;
    assert_eq!(outcome.err().map(|error| error.code), Some(ErrorCode::ServiceUnavailable));
}

#[tokio::test(start_paused = true)]
async fn only_the_records_that_a_fence_rejects_are_routed_by_the_new_distribution() {
    let world = missed_change(64);
    let map = world.gateway.view.load().map.streams().next().cloned().expect("a stream");
    let unfenced = map.shards().iter().find(|shard| shard.group != map.shards()[0].group).expect("several groups");
    let keys = [unfenced.range.start().0, 1];
    let (shards, _) = futures::future::join(put(&world, "orders", 1, &keys), world.gateway.refresh()).await;
    assert_eq!(shards, Ok(vec![unfenced.id.0, map.route(WriterId(1 << 64).spread(1)).id.0]));
    assert_eq!(world.storage.receipts.lock().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn overload_throttles_a_first_attempt_and_leaves_the_outcome_of_a_retry_unknown() {
    let mut world = World::new();
    let stream = world.active("orders", 1);
    let group = stream.shards()[0].group;
    put(&world, "orders", 1, &[1]).await.expect("stored");
    let own = anabranch_types::Holder::Stream(stream.stream.uid);
    let _full = world.gateway.pacing.admit(group, &own, 1 << 40, Duration::ZERO).await.expect("the group is idle");
    let attempt = async |numbering| {
        let partition_key = PartitionKey::new("key".to_owned()).expect("valid");
        let entries = vec![PutEntry { data: Bytes::new(), partition_key, explicit_hash_key: Some(HashKey(1)) }];
        let call = RequestContext { numbering, ..context() };
        world.gateway.put_records(&call, PutRecords { stream: named("orders"), entries }).await
    };
    let first = attempt(Numbering::ByPosition(WriterId(2 << 64))).await.expect("throttling is reported per record");
    assert_eq!(first.results[0].as_ref().unwrap_err().code, ErrorCode::ProvisionedThroughputExceeded);
    let retry = attempt(Numbering::ByPositionAgain(WriterId(1 << 64))).await;
    assert_eq!(retry.unwrap_err().code, ErrorCode::InternalFailure);
    assert_eq!(world.storage.puts.lock().len(), 1);
}
