//! A stream's record distribution.

use super::world::*;
use crate::*;
use anabranch_types::RecordDistribution::{Auto, UserPartitionKey};
use anabranch_types::*;
use std::time::Duration;

fn set(uid: StreamUid, strategy: RecordDistribution, call: u64) -> SetDistribution {
    SetDistribution { uid, strategy, now: Timestamp::from_millis(call), request: RequestId(call.into()) }
}

fn on_demand() -> (World, StreamUid) {
    let mut world = World::bootstrapped();
    let uid = world.active("s", 1, START);
    let (mode, request) = (StreamMode::OnDemand, RequestId(99));
    let change =
        UpdateStreamMode { uid, mode, warm_mibps: None, now: START, stream_limit: 1, changes_per_day: 0, request };
    world.apply(change).expect("an active stream");
    (world, uid)
}

#[test]
fn only_a_real_change_is_dated_and_a_late_retry_changes_nothing() {
    let (mut world, uid) = on_demand();
    let key = [&[42][..], &uid.0.to_be_bytes()].concat();
    for (call, strategy, changed, version) in [
        (1, UserPartitionKey, None, 1),
        (2, Auto, Some(2), 2),
        (3, Auto, Some(2), 2),
        (4, UserPartitionKey, Some(4), 2),
    ] {
        world.apply(set(uid, strategy, call)).expect("an on-demand stream");
        world.apply(set(uid, UserPartitionKey, 1)).expect("a retry");
        let expected = Distribution { strategy, changed: changed.map(Timestamp::from_millis) };
        assert_eq!((world.stream(uid).distribution(), world.stored[&key[..]][0]), (expected, version));
        assert_eq!(Catalog::load(world.stored.clone().into_iter()).as_ref(), Ok(&world.catalog));
    }
    assert!(world.stored[&key[..]].ends_with(&[1, 1, 0, 0, 0, 0, 0, 0, 0, 4]));
}

#[test]
fn the_command_keeps_its_layout() {
    let expected = [&[1, 92][..], &7_u64.to_be_bytes(), &[2], &9_u64.to_be_bytes(), &9_u128.to_be_bytes()].concat();
    assert_eq!(set(StreamUid(7), Auto, 9).encode(), expected);
}

#[test]
fn an_older_cluster_restores_no_stream_that_may_have_records_without_keys() {
    let (mut source, uid) = on_demand();
    source.apply(set(uid, Auto, 1)).expect("an on-demand stream");
    source.apply(set(uid, UserPartitionKey, 2)).expect("an on-demand stream");

    let mut world = World::default();
    world.apply(Bootstrap { feature_level: 15, ..bootstrap(2) }).expect("the first bootstrap");
    assert_eq!(world.apply(set(uid, Auto, 1)), Err(SetDistributionError::FeatureLevel { cluster: 15, needed: 16 }));
    world.apply(BeginRestore { backup: "b".to_owned(), generation: 1, accounts: Image::default() }).expect("empty");
    let restore = RestoreStream { image: Image::of_stream(&source.stream(uid)), retention_min: Duration::ZERO };
    let reason = "stream s needs feature level 16: upgrade all nodes, then run `anabranch upgrade finish`".to_owned();
    assert_eq!(world.apply(restore), Err(RestoreError::Invalid { reason }));
}
