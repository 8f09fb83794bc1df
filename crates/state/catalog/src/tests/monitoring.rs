use super::world::*;
use crate::limits::RECENT_SETTING_CALLS_MAX;
use crate::rows::RowKey;
use crate::*;
use anabranch_types::*;

const BYTES: ShardMetrics = ShardMetrics::from_bits(1).expect("the first metric");
const RECORDS: ShardMetrics = ShardMetrics::from_bits(2).expect("the second one");

fn enable(uid: StreamUid, metrics: ShardMetrics, request: u128) -> SetShardMetrics {
    SetShardMetrics { uid, metrics, direction: MetricsChange::Enable, request: RequestId(request) }
}

fn disable(uid: StreamUid, metrics: ShardMetrics, request: u128) -> SetShardMetrics {
    SetShardMetrics { direction: MetricsChange::Disable, ..enable(uid, metrics, request) }
}

/// Returns the metrics before and after the change.
fn change(world: &mut World, command: SetShardMetrics) -> (ShardMetrics, ShardMetrics) {
    let set = world.apply(command).expect("an active stream");
    (set.before, set.after)
}

fn metrics_of(world: &World, uid: StreamUid) -> ShardMetrics {
    world.catalog.shard_map().stream(uid).expect("a stream of this world").shard_metrics()
}

#[test]
fn metrics_are_enabled_and_disabled_independently() {
    let mut world = World::bootstrapped();
    let uid = world.active("s", 2, START);
    assert_eq!(metrics_of(&world, uid), ShardMetrics::NONE);
    assert_eq!(change(&mut world, enable(uid, BYTES, 1)), (ShardMetrics::NONE, BYTES));
    assert_eq!(change(&mut world, enable(uid, RECORDS, 2)), (BYTES, BYTES | RECORDS));
    assert_eq!(change(&mut world, disable(uid, BYTES, 3)), (BYTES | RECORDS, RECORDS));
    assert_eq!(change(&mut world, disable(uid, BYTES, 4)), (RECORDS, RECORDS), "those that are off stay so");
    assert_eq!(change(&mut world, disable(uid, ShardMetrics::ALL, 5)), (RECORDS, ShardMetrics::NONE));
    assert_eq!(metrics_of(&world, uid), ShardMetrics::NONE);
}

#[test]
fn a_retry_gets_its_first_result_and_does_not_undo_later_calls() {
    let mut world = World::bootstrapped();
    let uid = world.active("s", 1, START);
    change(&mut world, enable(uid, BYTES, 1));
    assert_eq!(change(&mut world, enable(uid, BYTES, 2)), (BYTES, BYTES), "it changes nothing, but is recorded");
    change(&mut world, disable(uid, BYTES, 3));
    for request in [1, 2] {
        change(&mut world, enable(uid, BYTES, request));
        assert!(world.mutations.is_empty(), "{:?}", world.mutations);
    }
    assert_eq!(change(&mut world, enable(uid, BYTES, 1)), (ShardMetrics::NONE, BYTES));
    assert_eq!(metrics_of(&world, uid), ShardMetrics::NONE);
    for request in 0..RECENT_SETTING_CALLS_MAX as u128 {
        change(&mut world, disable(uid, BYTES, 100 + request));
    }
    change(&mut world, enable(uid, BYTES, 1));
    assert_eq!(metrics_of(&world, uid), BYTES, "the oldest calls are forgotten");
}

#[test]
fn only_an_active_streams_metrics_are_changed() {
    let mut world = World::default();
    let uid = StreamUid(1);
    assert_eq!(world.apply(enable(uid, BYTES, 1)), Err(SetShardMetricsError::NotBootstrapped));
    world.apply(Bootstrap { feature_level: 6, ..bootstrap(1) }).expect("the first bootstrap");
    let rejected = SetShardMetricsError::FeatureLevel { cluster: 6, needed: 7 };
    assert_eq!(world.apply(enable(uid, BYTES, 1)), Err(rejected));

    let mut world = World::bootstrapped();
    assert_eq!(world.apply(enable(uid, BYTES, 1)), Err(SetShardMetricsError::NoStream { uid }));
    let uid = world.create("s", 1, START);
    let rejected = |status| Err(SetShardMetricsError::Status { status });
    assert_eq!(world.apply(enable(uid, BYTES, 1)), rejected(StreamStatus::Creating));
    world.apply(ActivateStream { uid }).expect("created");
    change(&mut world, enable(uid, BYTES, 1));
    world.apply(BeginDeleteStream { account: ACCOUNT, name: stream_name("s") }).expect("exists");
    assert_eq!(world.apply(enable(uid, RECORDS, 2)), rejected(StreamStatus::Deleting));
}

#[test]
fn metrics_survive_a_reload_and_are_deleted_with_their_stream() {
    let mut world = World::bootstrapped();
    let uid = world.active("s", 1, START);
    change(&mut world, enable(uid, ShardMetrics::ALL, 1));
    let loaded = Catalog::load(world.stored.clone().into_iter()).expect("what apply wrote");
    assert_eq!(loaded, world.catalog);
    world.delete("s");
    assert!(!world.stored.contains_key(&RowKey::Monitoring(uid).encode()));
    let recreated = world.active("s", 1, START);
    assert_eq!(metrics_of(&world, recreated), ShardMetrics::NONE);
}
