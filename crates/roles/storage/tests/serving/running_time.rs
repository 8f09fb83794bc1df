//! The leader's measurement of the running time.

use crate::world::{FIRST, GROUP, RETENTION, START, STREAM, World, log_options};
use anabranch_catalog::{Catalog, FEATURE_LEVEL};
use anabranch_cluster::{ClusterView, ExpiryCall, ExpiryReply, StorageNode, ViewWatch};
use anabranch_runtime::{Env, SimulatedClock};
use anabranch_store::MemoryStore;
use anabranch_types::Timestamp;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);

/// The leader, and two nodes with right clocks.
async fn start(dir: &Path) -> World {
    start_at(dir, MemoryStore::new(), START).await.with_shards().await
}

async fn start_at(dir: &Path, store: MemoryStore, now: Timestamp) -> World {
    let view = ClusterView { map: Catalog::default().shard_map(), keys: None, feature_level: FEATURE_LEVEL };
    let clock = Arc::new(SimulatedClock::starting_at(now));
    let env = Env { clock: Arc::clone(&clock) as _, ..Env::simulated(now, 1) };
    let others = [2, 3].map(|seed| Env::simulated(now, seed));
    let memory = Arc::new(store);
    let store = Arc::clone(&memory);
    let mut world = World::start_with_options(
        crate::world::with_view(ViewWatch::new(view)),
        &others,
        env,
        dir,
        store,
        None,
        log_options(),
    )
    .await;
    world.clock = clock;
    world.memory = Some(memory);
    world
}

async fn assert_lasts_one_retention(world: World) {
    world.pass(RETENTION - MINUTE).await;
    world.pass(MINUTE / 6).await;
    assert_eq!(world.texts(FIRST).await, ["record"]);
    world.pass(MINUTE).await;
    world.pass(MINUTE / 6).await;
    assert_eq!(world.texts(FIRST).await, [""; 0]);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn i11_an_idle_month_does_not_age_a_record_that_a_slow_clock_has_dated() {
    let dir = tempfile::tempdir().unwrap();
    let world = start(dir.path()).await;
    world.pass(RETENTION * 2).await;
    let set_clock = |time| {
        world.clock.set_wall(time);
        world.env.wall.accept(&*world.clock);
    };

    let month = RETENTION * 30;
    set_clock(world.env.now().minus(month));
    tokio::time::advance(month).await;
    world.put(1, FIRST, &["record"]).await;
    set_clock(world.env.now().plus(month));
    world.pass(MINUTE / 6).await;
    assert_lasts_one_retention(world).await;
}

#[tokio::test(start_paused = true)]
async fn i11_records_expire_by_the_running_time_while_most_nodes_are_down() {
    let dir = tempfile::tempdir().unwrap();
    let world = start(dir.path()).await;
    world.others_down.store(true, Ordering::Relaxed);
    world.put(1, FIRST, &["record"]).await;
    assert_lasts_one_retention(world).await;
}

#[tokio::test(start_paused = true)]
async fn slow_commits_lose_no_running_time() {
    let dir = tempfile::tempdir().unwrap();
    let world = start(dir.path()).await;
    world.pass(RETENTION).await;
    world.put(1, FIRST, &["record"]).await;
    for _ in 0..20 {
        world.hangs.store(true, Ordering::Relaxed);
        world.pass(MINUTE / 6).await;
        world.hangs.store(false, Ordering::Relaxed);
        world.env.sleep(Duration::from_millis(20)).await;
    }

    let call = ExpiryCall::Horizon { stream: STREAM, retention: RETENTION, ahead: Duration::ZERO };
    let Ok(ExpiryReply::Horizon(horizon)) = world.storage.expiry(GROUP, call).await else { panic!("no horizon") };
    let late_ms = world.env.now().millis_since(horizon.plus(RETENTION));
    assert!(late_ms < 3_000, "{late_ms} ms");
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn crashes_on_a_full_disk_do_not_stop_expiry() {
    let dir = tempfile::tempdir().unwrap();
    let mut world = start(dir.path()).await;
    world.put(1, FIRST, &["record"]).await;
    for _ in 0..3 {
        assert_eq!(world.texts(FIRST).await, ["record"]);
        world.writable.reject("the disk is full".to_owned());
        world.pass(RETENTION / 3 + MINUTE * 5).await;
        let (flushed, now) = world.crash().await;
        world = start_at(dir.path(), flushed, now).await;
        world.settle().await;
    }
    assert_eq!(world.texts(FIRST).await, [""; 0]);
    world.crash().await;
}
