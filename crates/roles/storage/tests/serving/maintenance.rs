//! Flushing, full and stalled disks, and status reports.

use crate::doubles::TestRecorder;
use crate::world::{FIRST, GROUP, RETENTION, START, STREAM, World, item, log_options, new_shards, put_one, stored};
use anabranch_cluster::{Attempt, NodeError, PutRequest, StorageNode};
use anabranch_storage::HostParts;
use anabranch_store::{MemoryStore, Store};
use anabranch_types::{Counter, GroupId, NodeId, ReplicaId};
use anabranch_walog::Options;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

#[tokio::test(start_paused = true)]
async fn a_full_log_rejects_puts_and_lets_streams_be_dropped() {
    let dir = tempfile::tempdir().unwrap();
    let log = Options { segment_bytes: 1 << 20, entry_bytes_max: 256 << 10, quota_bytes: 6 << 20, ..log_options() };
    let world = World::start(dir.path(), MemoryStore::new(), START, None, log).await;
    world.storage.create_shards(GROUP, Arc::new(new_shards())).await.unwrap();
    let big = "x".repeat(200 << 10);
    let mut kept = 0;
    let error = loop {
        match world.storage.put(world.request(kept, vec![item(FIRST, &[&big])]), Attempt::First).await {
            Ok(_) => kept += 1,
            Err(error) => break error,
        }
    };
    assert!(matches!(error, NodeError::Unavailable { .. }), "{error}");
    assert_eq!(world.read(FIRST, Counter::ZERO).await.records.len() as u128, kept, "what was acknowledged is there");
    world.storage.drop_stream(GROUP, STREAM).await.unwrap();
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_handed_over_does_not_offer_itself_as_a_leader_again() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    assert_eq!(world.storage.report().await.unwrap().len(), 1);
    world.storage.hand_over(Duration::from_secs(1)).await;
    let reported = world.storage.report().await;
    assert!(matches!(reported, Err(NodeError::Unavailable { .. })), "{reported:?}");
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_node_reports_that_it_rejects_writes() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    assert!(!world.storage.report().await.unwrap()[0].refuses_writes);
    world.writable.reject("the disk is nearly full".to_owned());
    assert!(world.storage.report().await.unwrap()[0].refuses_writes);
    world.writable.allow();
    assert!(!world.storage.report().await.unwrap()[0].refuses_writes);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_node_with_a_stalled_disk_reports_that_it_rejects_writes() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    world.hangs.store(true, Ordering::Relaxed);
    let report_meanwhile = async {
        for _ in 0..3 {
            world.settle().await;
        }
        let reported = world.storage.report().await.unwrap();
        world.hangs.store(false, Ordering::Relaxed);
        reported[0].refuses_writes
    };
    let (results, refuses_writes) = tokio::join!(put_one(&world, 1, "late"), report_meanwhile);
    assert_eq!((stored(&results).len(), refuses_writes), (1, true));
    world.settle().await;
    assert!(!world.storage.report().await.unwrap()[0].refuses_writes);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_rejects_writes_still_expires_and_drops() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    world.put(1, FIRST, &["old"]).await;
    world.writable.reject("the disk is nearly full".to_owned());
    let error = world.storage.put(world.request(2, vec![item(FIRST, &["more"])]), Attempt::First).await;
    assert!(matches!(error, Err(NodeError::Unavailable { .. })), "{error:?}");
    world.pass(RETENTION + Duration::from_secs(30)).await;
    world.pass(Duration::from_secs(10)).await;
    assert_eq!(world.texts(FIRST).await, Vec::<String>::new());
    world.storage.drop_stream(GROUP, STREAM).await.unwrap();
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn creating_shards_on_a_follower_with_a_full_disk_returns_not_leader() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    // This replica has not heard from its group yet.
    let (group, replica) = (GroupId(2), ReplicaId(2));
    let follower = HostParts {
        group,
        initial_members: Vec::new(),
        replica,
        log: world.log.group(group),
        store: Arc::new(MemoryStore::new()),
        home: None,
        writable: world.writable.clone(),
    };
    world.storage.host(follower, world.router.clone()).await.unwrap();
    world.writable.reject("the disk is full".to_owned());
    let rejected = world.storage.create_shards(group, Arc::new(new_shards())).await;
    assert!(matches!(rejected, Err(NodeError::NotLeader { .. })), "{rejected:?}");
    let rejected = world.storage.create_shards(GROUP, Arc::new(new_shards())).await;
    assert!(matches!(rejected, Err(NodeError::Unavailable { .. })), "{rejected:?}");
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn the_group_with_most_unflushed_state_is_flushed_when_all_together_hold_too_much() {
    let dir = tempfile::tempdir().unwrap();
    let log = Options { quota_bytes: 256 << 20, ..log_options() };
    let world = World::start(dir.path(), MemoryStore::new(), START, None, log).await.with_shards().await;
    let (small, large) = (GroupId(2), GROUP);
    let store = Arc::new(MemoryStore::new());
    let parts = HostParts {
        group: small,
        initial_members: vec![(ReplicaId(2), NodeId(1))],
        replica: ReplicaId(2),
        log: world.log.group(small),
        store: Arc::clone(&store) as _,
        home: None,
        writable: world.writable.clone(),
    };
    world.storage.host(parts, world.router.clone()).await.unwrap();
    world.storage.create_shards(small, Arc::new(new_shards())).await.unwrap();
    let mib = "x".repeat(1 << 20);
    let put = async |id: u128, group: GroupId| {
        let request = PutRequest { group, ..(*world.request(id, vec![item(FIRST, &[&mib])])).clone() };
        world.storage.put(Arc::new(request), Attempt::First).await.unwrap();
    };
    for id in 0..10 {
        put(id, small).await;
        put(100 + id, large).await;
    }
    world.settle().await;
    assert_eq!((world.store.stats().flushes, store.stats().flushes), (0, 0), "20 MiB are little");
    for id in 200..213 {
        put(id, large).await;
    }
    world.settle().await;
    assert_eq!((world.store.stats().flushes, store.stats().flushes), (1, 0), "33 MiB are too much");
    let (large, small) = (world.store.unflushed_bytes(), store.unflushed_bytes());
    assert!(large < small, "{large} bytes of the larger one, {small} of the smaller one");
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_removed_replica_reports_no_unflushed_bytes() {
    let reported = TestRecorder::default();
    let _guard = metrics::set_default_local_recorder(&reported);
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    world.put(1, FIRST, &["a"]).await;
    world.settle().await;
    assert_ne!(reported.unflushed.load(Ordering::Relaxed), 0);
    world.storage.remove(GROUP).await;
    assert_eq!(reported.unflushed.load(Ordering::Relaxed), 0);
    world.crash().await;
}
