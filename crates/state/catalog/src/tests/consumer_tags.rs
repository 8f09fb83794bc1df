//! Tags of consumers.

use super::world::*;
use crate::rows::{RowKey, decode_value, encode_value};
use crate::*;
use anabranch_types::*;
use std::ops::Range;

fn name() -> ConsumerName {
    ConsumerName::new("audit").expect("valid")
}

fn register(uid: StreamUid, numbers: Range<u32>, request: u128) -> RegisterTaggedConsumer {
    let consumer = RegisterConsumer { uid, name: name(), now: START, consumer_limit: 20, request: RequestId(request) };
    RegisterTaggedConsumer { consumer, tags: tags(numbers) }
}

fn tag(uid: StreamUid, id: MapVersion, numbers: Range<u32>, request: u128) -> TagConsumer {
    TagConsumer { uid, name: name(), id, change: TagChange::Add { tags: tags(numbers) }, request: RequestId(request) }
}

fn untag(uid: StreamUid, id: MapVersion, numbers: Range<u32>, request: u128) -> TagConsumer {
    let keys = tags(numbers).into_keys().collect();
    TagConsumer { change: TagChange::Remove { keys }, ..tag(uid, id, 0..0, request) }
}

/// A world with a consumer that has three tags.
fn world() -> (World, StreamUid, MapVersion) {
    let mut world = World::bootstrapped();
    let uid = world.active("s", 1, START);
    let id = world.apply(register(uid, 0..3, 1)).expect("a new name").version;
    (world, uid, id)
}

fn tags_of(world: &World, uid: StreamUid) -> Tags {
    world.stream(uid).consumer(&name()).expect("registered").tags.clone()
}

#[test]
fn a_consumer_has_the_tags_it_was_registered_with_and_those_it_got_since() {
    let (mut world, uid, id) = world();
    assert_eq!(tags_of(&world, uid), tags(0..3));
    assert_eq!(world.stream(uid).tags(), &Tags::new(), "they are not its stream's");
    world.apply(tag(uid, id, 2..5, 2)).expect("registered");
    assert_eq!(tags_of(&world, uid), tags(0..5));
    world.apply(untag(uid, id, 1..9, 3)).expect("unknown keys are ignored");
    assert_eq!(tags_of(&world, uid), tags(0..1));
    let loaded = Catalog::load(world.stored.clone().into_iter()).expect("what apply wrote");
    assert_eq!(loaded, world.catalog);
    world.apply(untag(uid, id, 0..1, 4)).expect("the last one");
    assert_eq!(tags_of(&world, uid), Tags::new());
}

#[test]
fn tags_go_with_their_consumer() {
    let (mut world, uid, id) = world();
    let request = RequestId(2);
    world.apply(DeregisterConsumer { uid, name: name(), id, request }).expect("registered");
    assert_eq!(world.apply(tag(uid, id, 0..1, 3)), Err(TagConsumerError::NoConsumer { id }));
    let again = world.apply(register(uid, 0..0, 4)).expect("the name is free").version;
    assert_eq!(tags_of(&world, uid), Tags::new());
    assert_eq!(world.apply(tag(uid, id, 0..1, 5)), Err(TagConsumerError::NoConsumer { id }), "its namesake is meant");
    world.apply(tag(uid, again, 0..1, 6)).expect("registered");

    world.apply(BeginDeleteStream { account: ACCOUNT, name: stream_name("s") }).expect("exists");
    assert_eq!(world.apply(tag(uid, again, 1..2, 7)), Err(TagConsumerError::Deleting { uid }));
    world.apply(FinishDeleteStream { uid }).expect("deleting");
    assert_eq!(world.apply(tag(uid, again, 1..2, 7)), Err(TagConsumerError::NoStream { uid }));
}

#[test]
fn a_consumer_has_fifty_tags_at_most() {
    let (mut world, uid, id) = world();
    assert_eq!(world.apply(tag(uid, id, 3..51, 2)), Err(TagConsumerError::TagLimit { requested: 51, limit: 50 }));
    assert_eq!(tags_of(&world, uid), tags(0..3), "all or none");
    world.apply(tag(uid, id, 0..50, 2)).expect("a rejected call is not deduplicated");
    world.apply(DeregisterConsumer { uid, name: name(), id, request: RequestId(3) }).expect("registered");
    let rejected = RegisterConsumerError::TagLimit { requested: 51, limit: 50 };
    assert_eq!(world.apply(register(uid, 0..51, 4)), Err(rejected));
    assert_eq!(world.stream(uid).consumer_count(), 0);
    world.apply(register(uid, 0..50, 5)).expect("exactly the limit");
}

#[test]
fn a_retry_does_not_undo_later_calls() {
    let (mut world, uid, id) = world();
    world.apply(untag(uid, id, 0..3, 2)).expect("registered");
    world.apply(register(uid, 0..3, 1)).expect("known");
    assert!(world.mutations.is_empty());
    world.apply(tag(uid, id, 5..7, 3)).expect("registered");
    world.apply(untag(uid, id, 0..9, 2)).expect("known");
    assert_eq!(tags_of(&world, uid), tags(5..7));
}

#[test]
fn consumer_rows_with_invalid_tags_are_rejected() {
    let (world, uid, _) = world();
    let key = RowKey::Consumer(uid, name()).encode();
    let mut consumer: Consumer = decode_value(&world.stored[&key]).expect("written by the catalog");
    consumer.tags = tags(0..51);
    let mut rows = world.stored.clone();
    rows.insert(key.clone(), encode_value(&consumer));
    let many = Catalog::load(rows.into_iter()).expect_err("too many").to_string();
    assert!(many.contains("a consumer's tags are within the limit"), "{many}");

    consumer.tags = Tags::new();
    let mut bytes = encode_value(&consumer).to_vec();
    bytes[0] = 2;
    bytes.extend([0; 4]);
    let mut rows = world.stored;
    rows.insert(key, bytes.into());
    assert!(matches!(Catalog::load(rows.into_iter()), Err(LoadError::Value { .. })), "version 1 can represent it");
}

#[test]
fn tags_of_consumers_need_a_cluster_of_their_level() {
    let mut world = World::default();
    let (uid, id) = (StreamUid(1), MapVersion(1));
    assert_eq!(world.apply(register(uid, 0..1, 1)), Err(RegisterConsumerError::NotBootstrapped));
    assert_eq!(world.apply(tag(uid, id, 0..1, 1)), Err(TagConsumerError::NotBootstrapped));
    world.apply(Bootstrap { feature_level: 6, ..bootstrap(1) }).expect("the first bootstrap");
    let (cluster, needed) = (6, 7);
    assert_eq!(world.apply(register(uid, 0..1, 1)), Err(RegisterConsumerError::FeatureLevel { cluster, needed }));
    assert_eq!(world.apply(tag(uid, id, 0..1, 1)), Err(TagConsumerError::FeatureLevel { cluster, needed }));
}
