//! Late retries of CreateStream and DeleteStream (I12).

use super::world::*;
use crate::limits::{DELETED_STREAMS_MAX, FLOORS_MAX};
use crate::rows::{CreatedFloor, RowKey, encode_value};
use crate::*;
use anabranch_types::*;

fn call(request: u128) -> CreateStream {
    CreateStream { request: RequestId(request), ..create("s", 1, START) }
}

fn named(world: &World) -> Option<StreamUid> {
    world.catalog.shard_map().stream_named(ACCOUNT, &stream_name("s")).map(|map| map.stream.uid)
}

#[test]
fn a_retried_creation_succeeds_without_effect_at_every_stage_of_a_deletion() {
    let on_demand = CreateOnDemandStream { stream: call(1), warm_mibps: 0, stream_limit: 1 };
    let mut world = World::bootstrapped();
    let uid = world.apply(on_demand.clone()).expect("a new stream").uid;
    let retry = |world: &mut World| {
        assert_eq!(world.apply(call(1)).map(|created| created.uid), Ok(uid));
        assert_eq!(world.mutations, []);
        assert_eq!(world.apply(on_demand.clone()).map(|created| created.uid), Ok(uid));
        assert_eq!(world.mutations, []);
    };
    world.apply(BeginDeleteStreamByUid { uid }).expect("it exists");
    retry(&mut world);
    world.apply(FinishDeleteStream { uid }).expect("its deletion began");
    retry(&mut world);
    world.apply(call(2)).expect("the name is free");
    world.catalog = Catalog::load(world.stored.clone().into_iter()).expect("valid rows");
    retry(&mut world);
}

#[test]
fn a_retried_deletion_spares_a_new_stream_of_the_same_name() {
    let mut world = World::bootstrapped();
    let uid = world.apply(call(1)).expect("a new stream").uid;
    let deleting = world.apply(BeginDeleteStreamByUid { uid }).expect("it exists");
    assert_eq!(world.apply(BeginDeleteStreamByUid { uid }), Ok(deleting));
    world.apply(FinishDeleteStream { uid }).expect("its deletion began");
    let successor = world.apply(call(2)).expect("the name is free").uid;
    assert_eq!(world.apply(BeginDeleteStreamByUid { uid }), Err(BeginDeleteStreamByUidError::NoStream { uid }));
    assert_eq!(named(&world), Some(successor));
}

#[test]
fn only_the_newest_deleted_streams_are_recorded() {
    let mut catalog = World::bootstrapped().catalog;
    let (mut index, mut rows) = (1, Vec::new());
    for number in 1..=DELETED_STREAMS_MAX as u64 + 1 {
        let uid = StreamUid(number);
        for command in
            [call(number.into()).encode(), BeginDeleteStreamByUid { uid }.encode(), FinishDeleteStream { uid }.encode()]
        {
            index += 1;
            catalog.apply(index, &command, &mut rows).expect("a known command");
        }
    }
    let created_by = |request| catalog.shard_map().created_by(ACCOUNT, &stream_name("s"), RequestId(request));
    assert_eq!([created_by(1), created_by(2)], [None, Some(StreamUid(2))]);
    assert!(rows.contains(&RowMutation::Delete { key: RowKey::DeletedStream(StreamUid(1)).encode() }));
}

#[test]
fn the_command_and_the_row_have_their_documented_layout() {
    let mut world = World::bootstrapped();
    let uid = world.apply(call(0xabc)).expect("a new stream").uid;
    assert_eq!(BeginDeleteStreamByUid { uid }.encode()[..], [1, 57, 0, 0, 0, 0, 0, 0, 0, 1]);
    world.delete("s");
    let value = [&b"\x01000000000000\x00\x01s"[..], &0xabc_u128.to_be_bytes()].concat();
    assert_eq!(world.stored[&[96_u8, 0, 0, 0, 0, 0, 0, 0, 1][..]], value);
}

#[test]
fn a_cluster_below_level_ten_keeps_the_rules_of_older_builds() {
    let mut world = World::default();
    world.apply(Bootstrap { feature_level: 9, ..bootstrap(1) }).expect("the first bootstrap");
    let uid = world.apply(call(1)).expect("a new stream").uid;
    let too_new = BeginDeleteStreamByUidError::FeatureLevel { cluster: 9, needed: 10 };
    assert_eq!(world.apply(BeginDeleteStreamByUid { uid }), Err(too_new));
    world.delete("s");
    assert!(!world.stored.contains_key(&RowKey::DeletedStream(uid).encode()));
    assert!(world.apply(call(1)).expect("the call is forgotten").uid > uid);
}

#[test]
fn from_level_23_old_names_are_forgotten_and_still_get_higher_sequence_numbers() {
    for (feature_level, kept) in [(22, FLOORS_MAX + 3), (23, FLOORS_MAX)] {
        let mut world = World::default();
        world.apply(Bootstrap { feature_level, ..bootstrap(2) }).expect("the first bootstrap");
        world.active("s", 1, START);
        for nth in 0..FLOORS_MAX as u64 + 2 {
            let key = RowKey::CreatedFloor(ACCOUNT, stream_name(&format!("n{nth}")));
            world.stored.insert(key.encode(), encode_value(&CreatedFloor { created_s: START.as_secs() + 10 + nth }));
        }
        world.catalog = Catalog::load(world.stored.clone().into_iter()).expect("valid rows");
        world.delete("s");
        assert_eq!(world.catalog.floors.len(), kept);

        // The clock is now behind the deleted stream of this name.
        let uid = world.active("n1", 1, START);
        assert!(world.stream(uid).shards()[0].created_s > START.as_secs() + 11);
    }
}
