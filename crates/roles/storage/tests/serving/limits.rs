//! Per-shard throughput limits, also across restarts.

use crate::doubles::TestStore;
use crate::world::{
    FIRST, SECOND, START, World, item, log_options, one_item, read_of, stored, texts, writes_per_second,
};
use anabranch_cluster::{Attempt, NodeError, ReadRequest, RecordResult, StorageNode, SubscriptionRead};
use anabranch_limiter::{Bucket, ShardLimits};
use anabranch_runtime::{Env, ManualClock};
use anabranch_store::MemoryStore;
use anabranch_types::{Counter, MapVersion, RequestId};
use std::sync::Arc;
use std::time::Duration;

#[tokio::test(start_paused = true)]
async fn long_polls_use_the_read_bytes_of_a_shard_but_not_its_read_calls() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::limited(dir.path(), Some(ShardLimits::default())).await;
    world.put(1, FIRST, &["x"]).await;
    for _ in 0..50 {
        world.follow(FIRST, Counter::ZERO, Duration::from_secs(1)).await.unwrap();
    }
    for _ in 0..5 {
        world.read(FIRST, Counter::ZERO).await;
    }
    let large = "x".repeat(1 << 20);
    for id in 0..3 {
        world.pass(Duration::from_secs(1)).await;
        world.put(10 + id, FIRST, &[&large]).await;
    }
    world.follow(FIRST, Counter::ZERO, Duration::from_secs(1)).await.unwrap();
    let rejected = world.follow(FIRST, Counter::ZERO, Duration::from_secs(1)).await;
    assert!(matches!(rejected, Err(NodeError::Throttled { bucket: Bucket::ReadBytes, .. })), "{rejected:?}");
    let again = ReadRequest { attempt: Attempt::Retry, ..read_of(FIRST, Counter::ZERO) };
    let reply = world.storage.read(again).await.expect("a retry is not throttled for a reply that was lost");
    assert_eq!(reply.records.len(), 4);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_consumer_has_its_own_read_budget_and_one_subscription() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::limited(dir.path(), Some(ShardLimits::default())).await;
    let read = async |id: u128, begins| {
        let (consumer, begun) = (MapVersion(9), world.env.now());
        let subscription = SubscriptionRead { consumer, subscription: RequestId(id), begun, begins };
        let (wait_max, subscription) = (Duration::from_secs(1), Some(subscription));
        world.storage.read(ReadRequest { wait_max, subscription, ..read_of(FIRST, Counter::ZERO) }).await
    };
    world.put(1, FIRST, &["x"]).await;
    assert_eq!(texts(&read(1, true).await.unwrap()), ["x"]);
    for _ in 0..5 {
        world.read(FIRST, Counter::ZERO).await;
    }
    let early = read(2, true).await;
    assert!(matches!(early, Err(NodeError::SubscriptionInUse { .. })), "{early:?}");
    world.pass(Duration::from_secs(5)).await;
    assert_eq!(texts(&read(2, true).await.unwrap()), ["x"]);
    let over = read(1, false).await;
    assert!(matches!(over, Err(NodeError::SubscriptionTakenOver)), "{over:?}");

    let large = "x".repeat(1 << 20);
    for id in 0..3 {
        world.pass(Duration::from_secs(1)).await;
        world.put(10 + id, FIRST, &[&large]).await;
    }
    assert_eq!(read(2, false).await.unwrap().records.len(), 4);
    let rejected = read(2, false).await;
    assert!(matches!(rejected, Err(NodeError::Throttled { bucket: Bucket::ReadBytes, .. })), "{rejected:?}");
    world.follow(FIRST, Counter::ZERO, Duration::from_secs(1)).await.unwrap();
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn i8_records_beyond_the_budget_are_throttled_individually_until_it_refills() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::limited(dir.path(), Some(writes_per_second(2))).await;
    let results = world.put(1, FIRST, &["a", "b", "c"]).await;
    assert_eq!(stored(&results[..2]).len(), 2, "{results:?}");
    assert!(matches!(results[2], RecordResult::Throttled { .. }), "{results:?}");
    let other = world.put(2, SECOND, &["x"]).await;
    assert_eq!(stored(&other).len(), 1, "another shard has a budget of its own");
    tokio::time::advance(Duration::from_secs(1)).await;
    assert_eq!(stored(&world.put(3, FIRST, &["c"]).await).len(), 1);
    tokio::time::advance(Duration::from_secs(1)).await;
    assert_eq!(world.texts(FIRST).await, ["a", "b", "c"]);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn no_record_after_a_throttled_one_is_written_to_its_shard_by_the_same_call() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::limited(dir.path(), Some(ShardLimits::default())).await;
    let large = "x".repeat(1 << 20);
    let results = world.put(1, FIRST, &["first", &large, &large, "", "last"]).await;
    let rejected = results.iter().skip_while(|record_result| matches!(record_result, RecordResult::Stored { .. }));
    assert_eq!(stored(&results[..2]).len(), 2, "{results:?}");
    assert!(
        rejected.clone().all(|record_result| matches!(record_result, RecordResult::Throttled { .. })),
        "{results:?}"
    );
    assert_eq!(rejected.count(), 3, "not even the empty one");
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn i8_a_restart_gives_no_second_burst() {
    let dir = tempfile::tempdir().unwrap();
    let limits = Some(writes_per_second(2));
    let world = World::limited(dir.path(), limits).await;
    let results = world.put(1, FIRST, &["a", "b"]).await;
    let RecordResult::Stored { arrival, .. } = results[1] else { panic!("{results:?}") };
    let (left, now) = world.crash().await;
    // The clock is frozen half a second after the put.
    let clock = Arc::new(ManualClock::starting_at(arrival.plus(Duration::from_millis(500))));
    let env = Env { clock, ..Env::simulated(now, 2) };
    let world = World::start_in(env, dir.path(), Arc::new(left), limits, log_options()).await;
    world.read(FIRST, Counter::ZERO).await;
    let results = world.put(2, FIRST, &["c", "d"]).await;
    assert_eq!(stored(&results).len(), 1, "also when it is read first: {results:?}");
    assert_eq!(stored(&world.put(3, SECOND, &["x", "y"]).await).len(), 2, "an idle shard has its burst");
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn i8_after_a_clock_was_ahead_a_new_leader_reads_back_one_burst_and_gives_no_second() {
    let dir = tempfile::tempdir().unwrap();
    let limits = Some(writes_per_second(2));
    let ahead = START.plus(Duration::from_secs(24 * 3600));
    let world = World::start(dir.path(), MemoryStore::new(), ahead, limits, log_options()).await.with_shards().await;
    for id in 0..10 {
        assert_eq!(stored(&world.put(id, FIRST, &["a"]).await).len(), 1);
        world.settle().await;
    }
    let (left, _) = world.crash().await;
    let store = TestStore::in_memory(left);
    let env = Env::simulated(START, 2);
    let world = World::start_in(env, dir.path(), Arc::clone(&store) as _, limits, log_options()).await;
    store.visited();
    let results = world.put(10, FIRST, &["b", "c"]).await;
    assert_eq!(store.visited(), 2);
    assert!(stored(&results).len() < 2, "{results:?}");
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn concurrent_calls_after_a_restart_rebuild_each_budget_once() {
    let dir = tempfile::tempdir().unwrap();
    let limits = Some(ShardLimits::default());
    let world = World::limited(dir.path(), limits).await;
    let both = |world: &World, id| world.request(id, vec![item(FIRST, &["a"]), item(SECOND, &["b"])]);
    for id in 0..10 {
        world.storage.put(both(&world, id), Attempt::First).await.unwrap();
    }
    let (left, now) = world.crash().await;
    let env = Env { clock: Arc::new(ManualClock::starting_at(now)), ..Env::simulated(now, 2) };
    let store = TestStore::in_memory(left);
    let world = World::start_in(env, dir.path(), Arc::clone(&store) as _, limits, log_options()).await;
    store.scan_count();
    let puts = (10..15).map(|id| world.storage.put(both(&world, id), Attempt::First));
    for reply in futures::future::join_all(puts).await {
        assert_eq!(stored(&reply.unwrap().results.concat()).len(), 2);
    }
    assert_eq!(store.scan_count(), 2);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn i12_a_retry_is_charged_but_not_throttled() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::limited(dir.path(), Some(writes_per_second(1))).await;
    world.put(1, FIRST, &["a"]).await;
    let again = world.request(2, vec![item(FIRST, &["b"; 500])]);
    let results = one_item(world.storage.put(again, Attempt::Retry).await.unwrap());
    assert_eq!(stored(&results).len(), 500, "{results:?}");
    let paid = world.put(3, FIRST, &["d"]).await;
    assert!(matches!(paid[0], RecordResult::Throttled { .. }), "it is paid off: {paid:?}");
    world.crash().await;
}
