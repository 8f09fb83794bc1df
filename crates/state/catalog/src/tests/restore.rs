//! Images of streams, and their restore into another catalog.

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
