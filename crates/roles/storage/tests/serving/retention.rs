//! Expiry of records, retention changes and wrong clocks.

use crate::doubles::TestStore;
use crate::world::{FIRST, GROUP, RETENTION, START, STREAM, World, log_options, new_shards, stored, texts};
use anabranch_cluster::{NewRetention, NewShards, StorageNode};
use anabranch_runtime::Env;
use anabranch_store::{MemoryStore, RocksStore, SharedOptions, SharedResources, StoreOptions};
use anabranch_types::{Counter, MapVersion, StreamUid};
use std::sync::Arc;
use std::time::Duration;

#[tokio::test(start_paused = true)]
async fn i11_records_vanish_soon_after_their_retention_and_not_before() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let put_at = world.env.clock.wall();
    let old = stored(&world.put(1, FIRST, &["old"]).await)[0];
    world.pass(Duration::from_secs(3600)).await;
    world.put(2, FIRST, &["young"]).await;
    world.pass(RETENTION - Duration::from_secs(3600 + 120)).await;
    while world.texts(FIRST).await == ["old", "young"] {
        world.pass(Duration::from_secs(1)).await;
    }
    let vanished_at = world.env.clock.wall();
    assert_eq!(world.texts(FIRST).await, ["young"]);
    assert!(vanished_at >= put_at.plus(RETENTION), "it vanished early");
    assert!(vanished_at <= put_at.plus(RETENTION + Duration::from_secs(60)), "it was served too long");
    assert!(world.read(FIRST, old).await.next > old, "a reader of expired data advances");
    world.pass(Duration::from_secs(3600)).await;
    world.pass(Duration::from_secs(10)).await;
    let empty = world.read(FIRST, Counter::ZERO).await;
    assert_eq!((texts(&empty), empty.millis_behind_latest), (Vec::new(), 0));
    let next = stored(&world.put(3, FIRST, &["new"]).await)[0];
    assert!(empty.next <= next, "nothing new is skipped");
    assert_eq!(texts(&world.read(FIRST, empty.next).await), ["new"]);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_longer_retention_keeps_earlier_records_across_a_crash_and_a_full_disk() {
    let dir = tempfile::tempdir().unwrap();
    let mut world = World::fresh(dir.path()).await;
    world.put(1, FIRST, &["old"]).await;
    world.writable.reject("the disk is nearly full".to_owned());
    let (change, retention) = (MapVersion(7), RETENTION * 2);
    let new = NewRetention { stream: STREAM, retention, change };
    world.storage.set_retention(GROUP, new).await.unwrap();
    let earlier = NewRetention { retention: RETENTION, change: MapVersion(6), ..new };
    world.storage.set_retention(GROUP, earlier).await.unwrap();
    world.pass(RETENTION + Duration::from_secs(30)).await;
    assert_eq!(world.texts(FIRST).await, ["old"]);
    let (left, now) = world.crash().await;
    world = World::start(dir.path(), left, now, None, log_options()).await;
    world.pass(Duration::from_secs(30)).await;
    assert_eq!(world.texts(FIRST).await, ["old"]);
    world.pass(RETENTION).await;
    world.pass(Duration::from_secs(10)).await;
    assert_eq!(world.texts(FIRST).await, Vec::<String>::new());
    assert_eq!(world.store.buckets(), [0u32; 0], "its bucket is dropped");
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_shorter_retention_hides_records_at_once_and_other_groups_ignore_it() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let new = |retention, change| NewRetention { stream: STREAM, retention, change: MapVersion(change) };
    world.storage.set_retention(GROUP, new(RETENTION * 2, 7)).await.unwrap();
    world.put(1, FIRST, &["old"]).await;
    world.pass(RETENTION + Duration::from_secs(30)).await;
    world.put(2, FIRST, &["new"]).await;
    assert_eq!(world.texts(FIRST).await, ["old", "new"]);
    world.storage.set_retention(GROUP, new(RETENTION, 8)).await.unwrap();
    world.pass(Duration::from_secs(10)).await;
    assert_eq!(world.texts(FIRST).await, ["new"]);
    world.storage.set_retention(GROUP, new(RETENTION * 2, 9)).await.unwrap();
    assert_eq!(world.texts(FIRST).await, ["new"], "what was trimmed does not come back");
    let absent = NewRetention { stream: StreamUid(STREAM.0 + 1), ..new(RETENTION, 9) };
    world.storage.set_retention(GROUP, absent).await.unwrap();
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_read_that_meets_no_expired_record_does_not_search_for_their_end() {
    let dir = tempfile::tempdir().unwrap();
    let store = TestStore::in_memory(MemoryStore::new());
    let world = World::start_on(dir.path(), Arc::clone(&store) as _, START, None, log_options()).await;
    let world = world.with_shards().await;
    // Its bucket is open for 30 hours.
    let long = NewShards { stream: StreamUid(STREAM.0 + 1), retention: RETENTION * 30, ..new_shards() };
    world.storage.create_shards(GROUP, Arc::new(long)).await.unwrap();
    for id in 0..20 {
        world.put(id, FIRST, &["old"]).await;
    }
    world.pass(RETENTION + Duration::from_secs(30)).await;
    world.pass(Duration::from_secs(10)).await;
    let tip = world.read(FIRST, Counter::ZERO).await.next;
    for id in 20..40 {
        world.put(id, FIRST, &["new"]).await;
    }
    assert_eq!(world.store.buckets().len(), 1);
    store.scan_count();
    let new = world.read(FIRST, tip).await;
    assert_eq!((new.records.len(), store.scan_count()), (20, 1));
    assert_eq!((world.read(FIRST, new.next).await.records.len(), store.scan_count()), (0, 0));
    assert_eq!(world.texts(FIRST).await, ["new"; 20], "a read from the start skips the expired records");
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn i11_expired_buckets_leave_the_disk() {
    let dir = tempfile::tempdir().unwrap();
    let shared = SharedResources::new(&SharedOptions::default()).unwrap();
    let store = RocksStore::open(&dir.path().join("state"), &StoreOptions::default(), &shared).unwrap();
    let (log, store) = (dir.path().join("log"), Arc::new(store));
    let world = World::start_on(&log, store, START, None, log_options()).await.with_shards().await;
    world.put(1, FIRST, &["old"]).await;
    world.pass(Duration::from_secs(61)).await;
    let files = world.store.stats().table_files;
    assert!(files > 0, "the record was flushed");
    assert_eq!(world.store.buckets().len(), 1);
    world.pass(RETENTION).await;
    while !world.store.buckets().is_empty() {
        world.pass(Duration::from_secs(10)).await;
        assert!(world.env.clock.wall() < START.plus(2 * RETENTION), "the bucket is never dropped");
    }
    assert_eq!(world.texts(FIRST).await, Vec::<String>::new());
    while world.store.stats().pending_drops > 0 {
        world.pass(Duration::from_secs(10)).await;
        assert!(world.env.clock.wall() < START.plus(2 * RETENTION), "the column family is never removed");
    }
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn i11_a_clock_that_jumps_right_after_the_start_expires_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    world.put(1, FIRST, &["kept"]).await;
    let (left, now) = world.crash().await;
    let world = World::start(dir.path(), left, now, None, log_options()).await;
    world.settle().await;
    world.clock.set_wall(now.plus(RETENTION + Duration::from_secs(3600)));
    for _ in 0..60 {
        world.settle().await;
    }
    assert_eq!(world.texts(FIRST).await, ["kept"]);
    world.crash().await;
}

/// Checks expiry on a leader whose clock is a day ahead, with `count` other nodes whose clocks are correct.
async fn expires_by_the_clocks_of(count: u64) {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    world.put(1, FIRST, &["kept"]).await;
    let (left, now) = world.crash().await;
    let ahead = now.plus(RETENTION + Duration::from_secs(3600));
    let (env, others) = (Env::simulated(ahead, 1), (0..count).map(|nth| Env::simulated(now, 2 + nth)));
    let others: Vec<Env> = others.collect();
    let world = World::start_with_peers(&others, env, dir.path(), Arc::new(left), None, log_options()).await;
    for _ in 0..60 {
        world.settle().await;
    }
    assert_eq!(world.texts(FIRST).await, ["kept"]);
    world.pass(RETENTION).await;
    world.pass(Duration::from_secs(10)).await;
    assert_eq!(world.texts(FIRST).await, Vec::<String>::new(), "it has expired for all");
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn i11_a_leader_whose_clock_is_a_day_ahead_expires_by_the_clocks_of_the_others() {
    expires_by_the_clocks_of(2).await;
}

#[tokio::test(start_paused = true)]
async fn i11_on_two_nodes_a_clock_that_is_a_day_ahead_expires_nothing_by_itself() {
    expires_by_the_clocks_of(1).await;
}
