//! Encryption settings and data keys.

use super::world::*;
use crate::limits::{DATA_KEYS_MAX, ENCRYPTION_SWITCHES_PER_DAY, RECENT_ENCRYPTION_CALLS_MAX};
use crate::rows::RowKey;
use crate::*;
use anabranch_types::*;
use std::time::Duration;

const DAY: Duration = Duration::from_secs(24 * 3600);

fn key_id(text: &str) -> KmsKeyId {
    KmsKeyId::new(text).expect("valid")
}

fn wrapped(byte: u8) -> WrappedKey {
    WrappedKey { master: key_id("m-1"), bytes: vec![byte; 61] }
}

fn start(uid: StreamUid, request: u128, now: Timestamp) -> StartStreamEncryption {
    let (master, wrapped) = (key_id("alias/orders"), wrapped(request as u8));
    StartStreamEncryption { uid, master, wrapped, now, request: RequestId(request) }
}

fn stop(uid: StreamUid, request: u128, now: Timestamp) -> StopStreamEncryption {
    StopStreamEncryption { uid, now, request: RequestId(request) }
}

fn rotate(uid: StreamUid, replaced: u32, byte: u8) -> RotateDataKey {
    RotateDataKey { uid, replaced: DataKeyId(replaced), wrapped: wrapped(byte), now: START }
}

/// A cluster in which the stream stays active when its encryption starts.
fn without_fence() -> World {
    let mut world = World::default();
    world.apply(Bootstrap { feature_level: 9, ..bootstrap(2) }).expect("the first bootstrap");
    world
}

/// The active data key's id, and the first byte of every data key.
fn keys(world: &World, uid: StreamUid) -> (Option<u32>, Vec<u8>) {
    let map = world.catalog.shard_map();
    let stream = map.stream(uid).expect("a stream of this world");
    let active_key = stream.active_key().map(|active_key| active_key.key.0);
    (active_key, stream.data_keys().map(|key| key.wrapped.bytes[0]).collect())
}

#[test]
fn each_start_adds_a_data_key_and_none_is_removed() {
    let mut world = without_fence();
    let uid = world.active("s", 2, START);
    assert_eq!(keys(&world, uid), (None, vec![]));
    world.apply(start(uid, 1, START)).expect("active");
    assert_eq!(keys(&world, uid), (Some(1), vec![1]));
    assert_eq!(world.catalog.shard_map().stream(uid).expect("there").stream.status, StreamStatus::Active);
    world.apply(stop(uid, 2, START)).expect("active");
    assert_eq!(keys(&world, uid), (None, vec![1]));
    world.apply(start(uid, 3, START)).expect("active");
    world.apply(start(uid, 4, START)).expect("a stream that is encrypted gets another key");
    assert_eq!(keys(&world, uid), (Some(3), vec![1, 3, 4]));
    let loaded = Catalog::load(world.stored.clone().into_iter()).expect("what apply wrote");
    assert_eq!(loaded, world.catalog);
    let map = world.catalog.shard_map();
    let stream = map.stream(uid).expect("there");
    assert_eq!(stream.active_key().map(|active_key| active_key.master.as_str()), Some("alias/orders"));
    assert_eq!(stream.data_key(DataKeyId(2)).map(|key| (key.created, key.wrapped.clone())), Some((START, wrapped(3))));
    assert_eq!(stream.data_key(DataKeyId(4)), None);
}

#[test]
fn a_retry_does_not_undo_later_calls() {
    let mut world = without_fence();
    let uid = world.active("s", 1, START);
    world.apply(stop(uid, 1, START)).expect("it is not encrypted, and stays so");
    world.apply(start(uid, 2, START)).expect("active");
    world.apply(stop(uid, 1, START)).expect("known");
    assert!(world.mutations.is_empty(), "{:?}", world.mutations);
    assert_eq!(keys(&world, uid), (Some(1), vec![2]));
    world.apply(stop(uid, 3, START)).expect("active");
    world.apply(start(uid, 2, START)).expect("known");
    assert!(world.mutations.is_empty(), "{:?}", world.mutations);
    assert_eq!(keys(&world, uid), (None, vec![2]));
    for request in 100..100 + RECENT_ENCRYPTION_CALLS_MAX as u128 {
        world.apply(stop(uid, request, START)).expect("active");
    }
    world.apply(start(uid, 2, START)).expect("forgotten");
    assert_eq!(keys(&world, uid), (Some(2), vec![2, 2]));
}

#[test]
fn encryption_changes_twenty_five_times_a_day() {
    let mut world = without_fence();
    let uid = world.active("s", 1, START);
    let at = |minute: u64| START.plus(Duration::from_secs(60 * minute));
    for call in 0..ENCRYPTION_SWITCHES_PER_DAY as u64 {
        let request = u128::from(call);
        match call % 2 {
            0 => world.apply(start(uid, request, at(call))).map(drop).expect("active"),
            _ => world.apply(stop(uid, request, at(call))).map(drop).expect("active"),
        }
    }
    let until = START.plus(DAY);
    let before = until.minus(Duration::from_millis(1));
    assert_eq!(world.apply(start(uid, 90, before)), Err(StartStreamEncryptionError::TooOften { until }));
    assert_eq!(world.apply(stop(uid, 90, before)), Err(StopStreamEncryptionError::TooOften { until }));
    world.apply(stop(uid, 90, until)).expect("the first is a day old");
    let until = at(1).plus(DAY);
    assert_eq!(world.apply(start(uid, 91, START)), Err(StartStreamEncryptionError::TooOften { until }));
    world.apply(stop(uid, 92, START)).expect("it is not encrypted: nothing changes");
}

#[test]
fn a_change_of_encryption_by_a_clock_that_is_a_month_ahead_counts_for_a_day() {
    let mut world = without_fence();
    let uid = world.active("s", 1, START);
    world.apply(start(uid, 0, START.plus(30 * DAY))).expect("active");
    for call in 1..ENCRYPTION_SWITCHES_PER_DAY as u128 {
        world.apply(start(uid, call, START)).expect("active");
    }
    let until = START.plus(DAY);
    assert_eq!(world.apply(start(uid, 90, START)), Err(StartStreamEncryptionError::TooOften { until }));
    world.apply(start(uid, 90, until)).expect("a day after all");
}

#[test]
fn the_active_key_is_rotated_only_once() {
    let mut world = without_fence();
    let uid = world.active("s", 1, START);
    let key = DataKeyId(1);
    assert_eq!(world.apply(rotate(uid, 1, 7)), Err(RotateDataKeyError::NotActiveKey { key }));
    world.apply(start(uid, 1, START)).expect("active");
    world.apply(rotate(uid, 1, 7)).expect("it is the active key");
    assert_eq!(world.apply(rotate(uid, 1, 8)), Err(RotateDataKeyError::NotActiveKey { key }));
    assert_eq!(keys(&world, uid), (Some(2), vec![1, 7]));
    world.apply(stop(uid, 2, START)).expect("active");
    let key = DataKeyId(2);
    assert_eq!(world.apply(rotate(uid, 2, 9)), Err(RotateDataKeyError::NotActiveKey { key }));
}

#[test]
fn a_stream_has_a_thousand_data_keys_at_most() {
    let mut world = without_fence();
    let uid = world.active("s", 1, START);
    world.apply(start(uid, 1, START)).expect("active");
    for replaced in 1..DATA_KEYS_MAX {
        world.apply(rotate(uid, replaced, 0)).expect("it is the active key");
    }
    let limit = DATA_KEYS_MAX;
    assert_eq!(world.apply(rotate(uid, limit, 0)), Err(RotateDataKeyError::KeyLimit { limit }));
    assert_eq!(world.apply(start(uid, 2, START)), Err(StartStreamEncryptionError::KeyLimit { limit }));
    world.apply(stop(uid, 3, START)).expect("it takes no key");
}

#[test]
fn only_an_active_stream_is_switched_and_its_keys_go_with_it() {
    let mut world = without_fence();
    let uid = world.create("s", 1, START);
    let status = StreamStatus::Creating;
    assert_eq!(world.apply(start(uid, 1, START)), Err(StartStreamEncryptionError::Status { status }));
    assert_eq!(world.apply(stop(uid, 1, START)), Err(StopStreamEncryptionError::Status { status }));
    world.apply(ActivateStream { uid }).expect("created");
    world.apply(start(uid, 1, START)).expect("active");
    let rows = [RowKey::Encryption(uid).encode(), RowKey::DataKey(uid, DataKeyId(1)).encode()];
    assert!(rows.iter().all(|row| world.stored.contains_key(row)));
    world.delete("s");
    assert!(!rows.iter().any(|row| world.stored.contains_key(row)));
    assert_eq!(world.apply(start(uid, 2, START)), Err(StartStreamEncryptionError::NoStream { uid }));
    assert_eq!(world.apply(stop(uid, 2, START)), Err(StopStreamEncryptionError::NoStream { uid }));
    assert_eq!(world.apply(rotate(uid, 1, 0)), Err(RotateDataKeyError::NoStream { uid }));
}

#[test]
fn encryption_needs_a_cluster_of_its_level() {
    let mut world = World::default();
    let uid = StreamUid(1);
    assert_eq!(world.apply(start(uid, 1, START)), Err(StartStreamEncryptionError::NotBootstrapped));
    assert_eq!(world.apply(stop(uid, 1, START)), Err(StopStreamEncryptionError::NotBootstrapped));
    assert_eq!(world.apply(rotate(uid, 1, 0)), Err(RotateDataKeyError::NotBootstrapped));
    world.apply(Bootstrap { feature_level: 6, ..bootstrap(1) }).expect("the first bootstrap");
    let uid = world.active("s", 1, START);
    let (cluster, needed) = (6, 7);
    let rejected = world.apply(start(uid, 1, START));
    assert_eq!(rejected, Err(StartStreamEncryptionError::FeatureLevel { cluster, needed }));
    assert_eq!(world.apply(stop(uid, 1, START)), Err(StopStreamEncryptionError::FeatureLevel { cluster, needed }));
    assert_eq!(world.apply(rotate(uid, 1, 0)), Err(RotateDataKeyError::FeatureLevel { cluster, needed }));
}

#[test]
fn a_stream_is_updating_until_its_groups_know_that_encryption_has_started() {
    let mut world = World::bootstrapped();
    let uid = world.active("s", 2, START);
    let header = |world: &World| world.catalog.shard_map().stream(uid).expect("there").stream.clone();
    let retention = header(&world).retention;
    let change = world.apply(start(uid, 1, START)).expect("active").version;
    assert_eq!(keys(&world, uid), (Some(1), vec![1]));
    assert_eq!((header(&world).status, header(&world).retention_changes.last), (StreamStatus::Updating, change));
    assert!(matches!(world.catalog.unfinished()[..], [Unfinished::Retain(_)]));
    world.apply(start(uid, 1, START)).expect("a retry");
    let status = StreamStatus::Updating;
    assert_eq!(world.apply(stop(uid, 2, START)), Err(StopStreamEncryptionError::Status { status }));
    world.apply(FinishRetention { uid, change }).expect("pending");
    assert_eq!((header(&world).status, header(&world).retention), (StreamStatus::Active, retention));
    world.apply(start(uid, 3, START)).expect("active");
    assert_eq!(header(&world).status, StreamStatus::Active, "a new key needs no fence");
}
