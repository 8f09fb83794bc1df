//! A record that a lookup has missed is never stored under an earlier record distribution (I13).

use crate::idempotence::numbered;
use crate::plaintext::{apply, create_stream, start};
use crate::world::{FIRST, GROUP, RETENTION, START, STREAM, World, log_options, one_item};
use anabranch_catalog::{Catalog, SetDistribution, UpdateStreamMode};
use anabranch_cluster::{
    Attempt, ClusterView, NewRetention, NodeError, PutChunks, PutItem, PutRequest, RecordResult, RoutedBy, StorageNode,
    ViewWatch,
};
use anabranch_runtime::Env;
use anabranch_store::MemoryStore;
use anabranch_types::{RecordDistribution, RequestId, StreamMode};
use std::sync::Arc;
use std::sync::atomic::Ordering;

type Results = Result<Vec<RecordResult>, NodeError>;

/// The views of [`STREAM`] when it is provisioned, on demand, `AUTO`, and routed by key again.
fn views() -> [ClusterView; 4] {
    let (catalog, uid, now) = (&mut Catalog::default(), STREAM, START);
    let (mode, request) = (StreamMode::OnDemand, RequestId(100));
    let set = |strategy, call| SetDistribution { uid, strategy, now, request: RequestId(call) };
    [
        create_stream(catalog),
        apply(
            catalog,
            &UpdateStreamMode { uid, mode, warm_mibps: None, now, stream_limit: 1, changes_per_day: 0, request },
        ),
        apply(catalog, &set(RecordDistribution::Auto, 101)),
        apply(catalog, &set(RecordDistribution::UserPartitionKey, 102)),
    ]
}

async fn send(world: &World, gateway: &ClusterView, item: PutItem) -> Results {
    let routed_by = Some(RoutedBy::of(gateway.map.stream(STREAM).unwrap()));
    let request = world.request(item.ids[0].number.into(), vec![item]);
    let request = Arc::new(PutRequest { routed_by, ..PutRequest::clone(&request) });
    world.storage.put(request, Attempt::First).await.map(one_item)
}

async fn accepts(world: &World, gateway: &ClusterView, number: u64) -> bool {
    let results = send(world, gateway, numbered(FIRST, &[number])).await;
    !results.as_ref().is_err_and(NodeError::is_stale_routing)
        && matches!(results.unwrap()[0], RecordResult::Stored { .. })
}

async fn look_up(world: &World, gateway: &ClusterView, numbers: &[u64]) -> Results {
    send(world, gateway, PutItem { records: PutChunks::default(), ..numbered(FIRST, numbers) }).await
}

#[tokio::test(start_paused = true)]
async fn a_leader_rejects_only_the_puts_that_missed_a_change_of_the_distribution() {
    let (dir, [provisioned, before, auto, back]) = (tempfile::tempdir().unwrap(), views());
    let view = ViewWatch::new(before.clone());
    let world = start(dir.path(), &view).await;
    let retention = NewRetention { stream: STREAM, retention: RETENTION, change: before.map.version() };
    world.storage.set_retention(GROUP, retention).await.unwrap();
    assert!(accepts(&world, &provisioned, 1).await, "other changes do not matter");
    assert!(accepts(&world, &auto, 2).await, "the gateway can be ahead");
    view.publish(back.clone());
    assert!(!accepts(&world, &auto, 3).await);
    assert!(!accepts(&world, &before, 3).await, "the strategy is the same, but the gateway made no lookup");
    assert!(accepts(&world, &back, 3).await);
    assert!(accepts(&world, &auto, 2).await, "a written record is never reported as rejected");
    assert_eq!(world.texts(FIRST).await, ["1", "2", "3"]);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_lookup_finds_a_put_that_is_in_the_log_and_fences_one_that_is_queued() {
    let (dir, [_, before, auto, _]) = (tempfile::tempdir().unwrap(), views());
    let view = ViewWatch::new(before.clone());
    let world = start(dir.path(), &view).await;
    assert!(accepts(&world, &before, 1).await);
    world.hangs.store(true, Ordering::Relaxed);
    let lookup = async {
        view.publish(auto.clone());
        look_up(&world, &auto, &[2, 3]).await.unwrap()
    };
    let resume = async {
        world.settle().await;
        world.hangs.store(false, Ordering::Relaxed);
    };
    let (logged, queued, found, ()) =
        futures::future::join4(accepts(&world, &before, 2), accepts(&world, &before, 3), lookup, resume).await;
    assert_eq!((logged, queued), (true, false));
    assert!(matches!(found[..], [RecordResult::Repeated { .. }, RecordResult::Closed]), "{found:?}");
    assert_eq!(world.texts(FIRST).await, ["1", "2"]);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_fence_binds_a_later_leader_that_has_not_seen_the_change() {
    let (dir, [_, before, auto, _]) = (tempfile::tempdir().unwrap(), views());
    let view = ViewWatch::new(before.clone());
    let world = start(dir.path(), &view).await;
    assert!(look_up(&world, &auto, &[1]).await.is_err(), "a leader that is behind cannot fence");
    view.publish(auto.clone());
    assert_eq!(look_up(&world, &auto, &[1]).await.unwrap(), [RecordResult::Closed]);
    let (env, store) = (Env::simulated(world.crash().await.1, 1), Arc::new(MemoryStore::new()));
    let options = crate::world::with_view(ViewWatch::new(before.clone()));
    let world = World::start_with_options(options, &[], env, dir.path(), store, None, log_options()).await;
    // The leader would reject plaintext for another reason.
    let data = vec![0; anabranch_types::ENCRYPTION_OVERHEAD_BYTES + 1].into();
    let record = anabranch_cluster::PutRecordIn { hash_key: anabranch_types::HashKey::MIN, partition_key: None, data };
    let item = PutItem { records: [record].into_iter().collect(), ..numbered(FIRST, &[1]) };
    assert!(send(&world, &before, item.clone()).await.unwrap_err().is_stale_routing());
    assert!(matches!(send(&world, &auto, item).await.unwrap()[0], RecordResult::Stored { .. }));
    world.crash().await;
}
