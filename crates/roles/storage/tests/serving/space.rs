//! The switch to extents, and the disk space of deleted and expired streams.

use crate::doubles::TestStore;
use crate::world::{FIRST, GROUP, RETENTION, START, STREAM, World, log_options, new_shards};
use anabranch_catalog::{Catalog, FEATURE_LEVEL};
use anabranch_cluster::{ClusterView, NewShards, ShardKey, StorageNode, ViewWatch};
use anabranch_runtime::{Env, SimulatedClock};
use anabranch_storage::StorageOptions;
use anabranch_store::{MemoryStore, RocksStore, SharedOptions, SharedResources, Store, StoreOptions};
use anabranch_types::{Counter, ShardId, StreamUid};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const OTHER: ShardKey = ShardKey { stream: StreamUid(8), shard: ShardId(0) };
const RECORD_BYTES: u64 = 256 << 10;

/// When a group that begins like one of the first release switches to extents.
const LATE: Duration = Duration::from_secs(150);

/// Starts a group with [`FIRST`], and with [`OTHER`] in a stream of the given retention.
async fn start(dir: &Path, store: Arc<dyn Store>, index_after: Duration, retention: Duration) -> World {
    let clock = Arc::new(SimulatedClock::starting_at(START));
    let env = Env { clock: Arc::clone(&clock) as _, ..Env::simulated(START, 1) };
    let view = ClusterView { map: Catalog::default().shard_map(), keys: None, feature_level: FEATURE_LEVEL };
    let options = StorageOptions { index_after, ..crate::world::with_view(ViewWatch::new(view)) };
    let mut world = World::start_with_options(options, &[], env, dir, store, None, log_options()).await;
    world.clock = clock;
    let other = NewShards { stream: OTHER.stream, retention, ..new_shards() };
    world.storage.create_shards(GROUP, Arc::new(other)).await.unwrap();
    world.settle().await;
    world.with_shards().await
}

/// Writes three large records to [`FIRST`] and one to [`OTHER`].
async fn fill(world: &World) {
    let record = "x".repeat(RECORD_BYTES as usize);
    for (id, shard) in (1..).zip([FIRST, OTHER, FIRST, FIRST]) {
        world.put(id, shard, &[&record]).await;
    }
}

/// Lets two minutes pass, and returns the replica's size in large records.
async fn stored_later(world: &World) -> u64 {
    for _ in 0..12 {
        world.pass(Duration::from_secs(9)).await;
    }
    world.storage.hosted(GROUP).unwrap().disk_bytes() / RECORD_BYTES
}

#[tokio::test(start_paused = true)]
async fn a_deleted_stream_frees_its_space_once_its_bucket_is_indexed() {
    let dir = tempfile::tempdir().unwrap();
    let shared = SharedResources::new(&SharedOptions::default()).unwrap();
    let options = StoreOptions { compress: false, ..StoreOptions::default() };
    let store = RocksStore::open(&dir.path().join("state"), &options, &shared).unwrap();
    let world = start(&dir.path().join("log"), Arc::new(store), LATE, RETENTION).await;
    fill(&world).await;
    world.storage.drop_stream(GROUP, STREAM).await.unwrap();
    assert_eq!(stored_later(&world).await, 4);
    world.pass(LATE).await;
    assert_eq!(stored_later(&world).await, 1);
    assert_eq!(world.texts(OTHER).await.len(), 1);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_deletion_frees_a_full_disk_within_seconds() {
    let dir = tempfile::tempdir().unwrap();
    let shared = SharedResources::new(&SharedOptions::default()).unwrap();
    let options = StoreOptions { compress: false, ..StoreOptions::default() };
    let store = Arc::new(RocksStore::open(&dir.path().join("state"), &options, &shared).unwrap());
    let world = start(&dir.path().join("log"), Arc::clone(&store) as _, Duration::ZERO, RETENTION * 365).await;
    fill(&world).await;
    world.writable.reject("the disk is full".to_owned());
    world.settle().await;
    assert_eq!(store.stats().table_bytes / RECORD_BYTES, 4);

    world.storage.drop_stream(GROUP, STREAM).await.unwrap();
    world.settle().await;
    assert_eq!(store.stats().table_bytes / RECORD_BYTES, 1);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn i11_a_stream_expires_from_the_disk_although_its_neighbour_is_kept_for_a_year() {
    // Without extents, both streams write to one bucket.
    for index_after in [LATE, Duration::ZERO] {
        let dir = tempfile::tempdir().unwrap();
        let world = start(dir.path(), Arc::new(MemoryStore::new()), index_after, RETENTION * 365).await;
        fill(&world).await;
        world.pass(LATE).await;
        assert_eq!(stored_later(&world).await, 4);
        let streams = world.storage.hosted(GROUP).unwrap().stream_bytes();
        let records: Vec<_> = streams.iter().map(|(uid, bytes)| (*uid, (bytes + 100) / RECORD_BYTES)).collect();
        assert_eq!(records, [(STREAM, 3), (OTHER.stream, 1)]);
        world.pass(RETENTION).await;
        assert_eq!(stored_later(&world).await, 1);
        assert_eq!((world.texts(FIRST).await.len(), world.texts(OTHER).await.len()), (0, 1));
        world.crash().await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_read_of_a_new_shard_scans_only_its_own_bucket() {
    let dir = tempfile::tempdir().unwrap();
    let store = TestStore::in_memory(MemoryStore::new());
    let world = start(dir.path(), Arc::clone(&store) as _, Duration::ZERO, RETENTION).await;
    for id in 0..5 {
        world.put(id, FIRST, &["old"]).await;
        world.pass(Duration::from_secs(3600)).await;
    }
    world.put(5, OTHER, &["first"]).await;
    assert_eq!(world.store.buckets().len(), 6);
    store.scan_count();
    assert_eq!(world.texts(OTHER).await, ["first"]);
    assert_eq!(store.scan_count(), 1);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn puts_under_a_future_clock_affect_only_their_shard() {
    let dir = tempfile::tempdir().unwrap();
    let world = start(dir.path(), Arc::new(MemoryStore::new()), Duration::ZERO, RETENTION).await;
    // The node starts with this clock. A confirmation would also move the group's trim clock.
    let ahead = RETENTION * 365;
    let timeline = world.env.wall.timeline(&*world.clock);
    world.clock.set_wall(world.env.now().plus(ahead));
    world.env.wall.resume(&*world.clock, timeline);
    world.put(10, OTHER, &["future"]).await;
    // The next put evicts that request, which moves the group's request floor into the future.
    world.pass(Duration::from_secs(400)).await;
    world.put(11, OTHER, &["future"]).await;
    world.clock.set_wall(world.env.now().minus(ahead));
    fill(&world).await;
    fill(&world).await;
    let records = world.read(FIRST, Counter::ZERO).await.records.to_vec();
    assert_eq!(records.len(), 3, "the repeated requests are deduplicated");
    assert!(records[2].arrival <= world.env.now());
    world.pass(RETENTION).await;
    assert_eq!(stored_later(&world).await, 1);
    assert_eq!(world.texts(OTHER).await.len(), 3);
    world.crash().await;
}
