//! Images of streams, and their restore into another catalog or their own.

use super::resharding::{at, split};
use super::world::*;
use crate::*;
use anabranch_types::*;
use std::time::Duration;

fn begin(backup: &str, generation: u8) -> BeginRestore {
    BeginRestore { backup: backup.to_owned(), generation, accounts: Image::default() }
}

fn add(image: &Image) -> RestoreStream {
    RestoreStream { image: image.clone(), retention_min: Duration::ZERO }
}

fn finish(backup: &str) -> FinishRestore {
    FinishRestore { backup: backup.to_owned() }
}

/// A cluster of five groups whose stream has tags, a consumer with a policy, and a reshard in progress.
fn source() -> (World, StreamUid) {
    let mut world = World::of_nodes_and_groups(1, 5);
    let uid = world.active("orders", 20, START);
    world.apply(TagStream { uid, tags: tags(0..3), request: RequestId(1) }).expect("few tags");
    let name = ConsumerName::new("audit").expect("valid");
    let register = RegisterConsumer { uid, name: name.clone(), now: START, consumer_limit: 3, request: RequestId(2) };
    world.apply(register).expect("a new consumer");
    let consumer = world.stream(uid).consumer(&name).map(|consumer| consumer.id);
    world.apply(SetPolicy { uid, consumer, text: "{}".to_owned(), request: RequestId(3) }).expect("a short policy");
    world.begin(uid, 4, &[split(0, HashKey(5))], at(1)).expect("an open shard");
    (world, uid)
}

#[test]
fn a_salvaged_stream_has_finished_its_reshard() {
    let (mut source, uid) = source();
    let (image, mut world) = (Image::of_resharded(&source.stream(uid), at(9)), World::bootstrapped());
    world.apply(begin("b", 1)).expect("an empty cluster");
    world.apply(add(&image)).expect("a valid image");
    source.seal(uid).expect("it is preparing");
    source.commit(uid, at(9)).expect("it is sealing");
    let lineage = |shard: &Shard| (shard.epoch(), shard.range, shard.parents, shard.is_open());
    assert!(world.stream(uid).shards().iter().map(lineage).eq(source.stream(uid).shards().iter().map(lineage)));
    assert!(source.catalog.shard_map().has_had(uid) && !source.catalog.shard_map().has_had(StreamUid(uid.0 + 1)));
}

#[test]
fn a_restored_stream_is_hidden_until_the_restore_finishes() {
    let (source, uid) = source();
    let (old, mut world) = (source.stream(uid), World::bootstrapped());
    // The deleted stream had the same name and uid, and a later creation second.
    assert_eq!(world.active("orders", 1, at(900)), uid);
    assert_eq!(world.apply(begin("b", 1)), Err(RestoreError::NotEmpty { streams: 1 }));
    world.delete("orders");
    let image = Image::decode(&Image::of_stream(&old).encode()).expect("an image");
    for _ in 0..2 {
        world.apply(begin("b", 1)).expect("an empty cluster");
        world.apply(add(&image)).expect("a valid image");
    }
    assert_eq!(world.apply(begin("c", 2)), Err(RestoreError::OtherBackup { backup: "b".to_owned() }));
    assert_eq!(world.apply(create("other", 1, START)), Err(CreateStreamError::Restoring));
    let published = world.catalog.published_map();
    assert!(published.streams().next().is_none() && published.hidden_stream(uid).is_some());
    assert_eq!(Catalog::load(world.stored.clone().into_iter()).as_ref(), Ok(&world.catalog));

    world.apply(finish("b")).expect("it has begun");
    world.apply(finish("b")).expect("a retry");
    let new = world.catalog.published_map().stream(uid).cloned().expect("published");
    assert_eq!((new.stream.status, new.round(), new.stream.created), (StreamStatus::Active, None, old.stream.created));
    assert!(new.shards().iter().map(Shard::starting).eq(old.shards().iter().map(Shard::starting)));
    assert!(new.tags() == old.tags() && new.consumers().eq(old.consumers()));
    let consumer = old.consumers().next().map(|consumer| consumer.id);
    assert_eq!(new.policy(consumer).map(|policy| policy.text.as_str()), Some("{}"));
    assert!(world.create("other", 1, START) > uid);
    assert!(matches!(world.apply(add(&image)), Err(RestoreError::Invalid { .. })));
}

#[test]
fn an_image_takes_the_data_keys_of_a_later_one() {
    let mut world = World::bootstrapped();
    let uid = world.active("orders", 1, START);
    let before = Image::of_stream(&world.stream(uid));
    let master = KmsKeyId::new("m-1").expect("valid");
    let wrapped = WrappedKey { master: master.clone(), bytes: vec![1; 61] };
    world.apply(StartStreamEncryption { uid, master, wrapped, now: START, request: RequestId(1) }).expect("active");
    let image = before.with_keys_of(Image::of_stream(&world.stream(uid)));
    let mut restored = World::bootstrapped();
    restored.apply(begin("b", 1)).expect("an empty cluster");
    let retention_min = Duration::from_secs(100 * 3_600);
    restored.apply(RestoreStream { image, retention_min }).expect("a valid image");
    assert!(restored.stream(uid).data_keys().eq(world.stream(uid).data_keys()));
    assert_eq!(restored.stream(uid).stream.retention, retention_min);
}

#[test]
fn a_corrupt_image_is_rejected_or_keeps_the_invariants() {
    let mut source = World::bootstrapped();
    let uid = source.active("orders", 2, START);
    let (bytes, mut rejected) = (Image::of_stream(&source.stream(uid)).encode(), 0);
    for place in 0..bytes.len() {
        let mut corrupt = bytes.clone();
        corrupt[place] ^= 0x81;
        let Ok(image) = Image::decode(&corrupt) else { continue };
        let mut world = World::bootstrapped();
        world.apply(begin("b", 1)).expect("an empty cluster");
        rejected += usize::from(world.apply(add(&image)).is_err());
    }
    assert!(rejected > 50, "{rejected}");
}

fn begin_streams(backup: &str, generation: u8, names: &[&str]) -> BeginStreamRestore {
    let streams = names.iter().map(|name| (ACCOUNT, stream_name(name))).collect();
    BeginStreamRestore { backup: backup.to_owned(), generation, streams }
}

fn adopt(image: &Image) -> AdoptStream {
    AdoptStream { image: image.clone(), retention_min: Duration::ZERO }
}

fn cancel(world: &mut World, generation: u8) {
    for stage in [RestoreStage::Cancelling, RestoreStage::Cancelled] {
        world.apply(CancelRestore { generation, stage }).expect("an unfinished restore");
    }
}

fn published(world: &World) -> Vec<(String, StreamStatus)> {
    let map = world.catalog.published_map();
    map.streams().map(|map| (map.stream.name.to_string(), map.stream.status)).collect()
}

fn encrypt(world: &mut World, uid: StreamUid, request: u128) {
    let master = KmsKeyId::new(&format!("m-{request}")).expect("valid");
    let wrapped = WrappedKey { master: master.clone(), bytes: vec![1; 61] };
    let start = StartStreamEncryption { uid, master, wrapped, now: START, request: RequestId(request) };
    world.apply(start).expect("an active stream");
}

#[test]
fn a_deleted_stream_returns_under_a_new_uid_while_the_others_are_served() {
    let (mut world, old) = source();
    let (image, live) = (Image::of_stream(&world.stream(old)), world.active("live", 1, START));
    let exists = Err(RestoreError::Exists { name: stream_name("orders") });
    assert_eq!(world.apply(begin_streams("b", 1, &["orders"])), exists);
    world.apply(BeginDeleteStreamByUid { uid: old }).expect("it exists");
    assert_eq!(world.apply(begin_streams("b", 1, &["orders"])), exists);
    world.apply(FinishDeleteStream { uid: old }).expect("its deletion began");
    for _ in 0..2 {
        world.apply(begin_streams("b", 1, &["orders"])).expect("a free name");
        world.apply(adopt(&image)).expect("a chosen stream");
    }
    let other = Err(RestoreError::OtherBackup { backup: "b".to_owned() });
    assert_eq!(world.apply(begin_streams("b", 2, &["more"])), other);
    assert_eq!(world.apply(begin("b", 2)), other);
    assert!(world.apply(adopt(&Image::of_stream(&world.stream(live)))).is_err());
    assert_eq!(world.apply(create("orders", 1, at(5))), Err(CreateStreamError::Restoring));
    world.active("new", 1, START);
    let served = ["live", "new"].map(|name| (name.to_owned(), StreamStatus::Active));
    assert!(published(&world) == served && !world.catalog.published_map().is_restoring());
    assert_eq!(Catalog::load(world.stored.clone().into_iter()).as_ref(), Ok(&world.catalog));

    world.apply(finish("b")).expect("it has begun");
    assert!(world.apply(BeginDeleteStreamByUid { uid: old }).is_err(), "a late retry of the deletion");
    let map = world.catalog.published_map();
    let new = map.stream_named(ACCOUNT, &stream_name("orders")).expect("published");
    assert!(new.stream.uid > live && new.stream.status == StreamStatus::Active && new.consumer_count() == 1);
    assert!(world.apply(CancelRestore { generation: 1, stage: RestoreStage::Cancelling }).is_err());
}

#[test]
fn data_keys_stay_bound_to_the_uid_that_they_were_generated_for() {
    let mut world = World::bootstrapped();
    let mut uids = vec![world.active("orders", 1, START)];
    for generation in 1..=2 {
        let uid = uids[uids.len() - 1];
        let mut copy = World { catalog: world.catalog.clone(), stored: world.stored.clone(), ..World::default() };
        copy.index = world.index;
        encrypt(&mut copy, uid, generation.into());
        world.delete("orders");
        world.apply(begin_streams("b", generation, &["orders"])).expect("a free name");
        world.apply(adopt(&Image::of_stream(&copy.stream(uid)))).expect("a chosen stream");
        world.apply(finish("b")).expect("it has begun");
        uids.extend(world.catalog.shard_map().streams().map(|map| map.stream.uid));
    }
    let stream = world.stream(uids[2]);
    assert_eq!(stream.data_keys().map(|key| key.bound_to(uids[2])).collect::<Vec<_>>(), uids[..2]);
    assert_eq!(Catalog::load(world.stored.clone().into_iter()).as_ref(), Ok(&world.catalog));

    let mut older = World::default();
    older.apply(Bootstrap { feature_level: STREAM_RESTORE_LEVEL - 1, ..bootstrap(2) }).expect("the first bootstrap");
    assert!(matches!(older.apply(begin_streams("b", 1, &["orders"])), Err(RestoreError::FeatureLevel { .. })));
    older.apply(begin("b", 1)).expect("an empty cluster");
    assert!(older.apply(add(&Image::of_stream(&stream))).is_err(), "an older build could not read the keys");
}

#[test]
fn a_cancellation_deletes_only_the_restored_streams_and_frees_the_cluster() {
    let (source, uid) = source();
    let (image, mut world) = (Image::of_stream(&source.stream(uid)), World::bootstrapped());
    world.apply(begin("b", 1)).expect("an empty cluster");
    world.apply(adopt(&image)).expect("a valid image");
    assert!(world.apply(CancelRestore { generation: 1, stage: RestoreStage::Cancelled }).is_err());
    world.apply(CancelRestore { generation: 1, stage: RestoreStage::Cancelling }).expect("it is pending");
    assert!(world.apply(finish("b")).is_err() && world.apply(begin("b", 2)).is_err());
    assert!(world.apply(adopt(&image)).is_err() && published(&world).is_empty());
    cancel(&mut world, 1);
    assert_eq!(published(&world), [("orders".to_owned(), StreamStatus::Deleting)]);
    world.apply(FinishDeleteStream { uid }).expect("its deletion began");

    world.active("live", 1, START);
    assert!(world.apply(begin_streams("b", 1, &["orders"])).is_err(), "its generation is used");
    world.apply(begin_streams("b", 2, &["orders", "never-added"])).expect("free names");
    world.apply(adopt(&image)).expect("a chosen stream");
    assert!(world.apply(CancelRestore { generation: 1, stage: RestoreStage::Cancelling }).is_err());
    cancel(&mut world, 2);
    cancel(&mut world, 2);
    let left = [("live".to_owned(), StreamStatus::Active), ("orders".to_owned(), StreamStatus::Deleting)];
    assert_eq!(published(&world), left);
    world.active("never-added", 1, START);
}

#[test]
fn the_time_of_the_last_backup_is_stored_and_can_go_back() {
    let mut world = World::bootstrapped();
    assert_eq!(world.catalog.shard_map().last_backup(), None);
    for began in [at(900), at(900), at(1)] {
        world.apply(RecordBackup { began }).expect("a current cluster");
        let loaded = Catalog::load(world.stored.clone().into_iter()).expect("valid rows");
        assert_eq!(loaded.shard_map().last_backup(), Some(began));
    }
}

#[test]
fn the_interval_of_backups_is_stored_and_can_be_cleared() {
    let mut world = World::bootstrapped();
    for interval in [0, 5, 5, 60, 0].map(Duration::from_secs) {
        world.apply(SetBackupInterval { interval }).expect("a current cluster");
        let loaded = Catalog::load(world.stored.clone().into_iter()).expect("valid rows");
        assert_eq!(loaded.shard_map().backup_interval(), interval);
    }
}

#[test]
fn a_stream_that_is_resharded_after_it_was_found_empty_is_not_deleted() {
    let mut world = World::bootstrapped();
    let uid = world.active("orders", 1, START);
    let delete = |world: &mut World, version| {
        world.apply(BeginDeleteUnchangedStream { uid, version }).expect("an unprotected stream");
        world.stream(uid).stream.status
    };
    let checked = world.stream(uid).stream.version;
    world.begin(uid, 4, &[split(0, HashKey(5))], at(1)).expect("an open shard");
    assert_eq!(delete(&mut world, checked), StreamStatus::Updating);
    world.seal(uid).expect("it is preparing");
    world.commit(uid, at(9)).expect("it is sealing");
    assert_eq!(delete(&mut world, checked), StreamStatus::Active);

    let checked = world.stream(uid).stream.version;
    assert_eq!(delete(&mut world, checked), StreamStatus::Deleting);
    assert_eq!(delete(&mut world, checked), StreamStatus::Deleting);
}
