use super::world::*;
use crate::limits::{POLICY_BYTES_MAX, RECENT_POLICY_CALLS_MAX};
use crate::rows::{RowKey, decode_value, encode_value};
use crate::stream::policy::PolicyRow;
use crate::*;
use anabranch_types::*;

fn set(uid: StreamUid, consumer: Option<MapVersion>, text: &str, request: u128) -> SetPolicy {
    SetPolicy { uid, consumer, text: text.to_owned(), request: RequestId(request) }
}

fn remove(uid: StreamUid, consumer: Option<MapVersion>, request: u128) -> RemovePolicy {
    RemovePolicy { uid, consumer, request: RequestId(request) }
}

fn policy(world: &World, uid: StreamUid, consumer: Option<MapVersion>) -> Option<String> {
    let map = world.catalog.shard_map();
    map.stream(uid).expect("a stream of this world").policy(consumer).map(|policy| policy.text.clone())
}

fn register(world: &mut World, uid: StreamUid, name: &str) -> MapVersion {
    let name = ConsumerName::new(name).expect("valid");
    let request = RequestId(u128::from(world.index) + 1_000);
    world.apply(RegisterConsumer { uid, name, now: START, consumer_limit: 20, request }).expect("a new name").version
}

fn deregister(world: &mut World, uid: StreamUid, name: &str, id: MapVersion) {
    let (name, request) = (ConsumerName::new(name).expect("valid"), RequestId(u128::from(world.index) + 1_000));
    world.apply(DeregisterConsumer { uid, name, id, request }).expect("registered");
}

#[test]
fn a_stream_and_its_consumers_have_a_policy_each() {
    let mut world = World::bootstrapped();
    let uid = world.active("s", 1, START);
    let audit = Some(register(&mut world, uid, "audit"));
    assert_eq!((policy(&world, uid, None), policy(&world, uid, audit)), (None, None));
    world.apply(set(uid, None, "of the stream", 1)).expect("active");
    world.apply(set(uid, audit, "of the consumer", 2)).expect("registered");
    world.apply(set(uid, None, "another", 3)).expect("active");
    assert_eq!(policy(&world, uid, None).as_deref(), Some("another"));
    assert_eq!(policy(&world, uid, audit).as_deref(), Some("of the consumer"));
    let loaded = Catalog::load(world.stored.clone().into_iter()).expect("what apply wrote");
    assert_eq!(loaded, world.catalog);

    world.apply(remove(uid, None, 4)).expect("it has one");
    assert_eq!(policy(&world, uid, None), None);
    assert_eq!(world.apply(remove(uid, None, 5)), Err(RemovePolicyError::NoPolicy { consumer: None }));
    assert_eq!(policy(&world, uid, audit).as_deref(), Some("of the consumer"));
}

#[test]
fn a_policy_is_deleted_with_its_resource() {
    let mut world = World::bootstrapped();
    let uid = world.active("s", 1, START);
    let audit = register(&mut world, uid, "audit");
    let billing = register(&mut world, uid, "billing");
    for (consumer, request) in [(None, 1), (Some(audit), 2), (Some(billing), 3)] {
        world.apply(set(uid, consumer, "text", request)).expect("active");
    }
    deregister(&mut world, uid, "audit", audit);
    assert!(!world.stored.contains_key(&RowKey::Policy(uid, Some(audit)).encode()));
    assert_eq!(world.apply(set(uid, Some(audit), "text", 4)), Err(SetPolicyError::NoConsumer { id: audit }));
    let again = register(&mut world, uid, "audit");
    assert_eq!(policy(&world, uid, Some(again)), None);
    assert_eq!(policy(&world, uid, Some(billing)).as_deref(), Some("text"));

    world.apply(BeginDeleteStream { account: ACCOUNT, name: stream_name("s") }).expect("exists");
    assert_eq!(world.apply(set(uid, None, "other", 5)), Err(SetPolicyError::Deleting { uid }));
    assert_eq!(world.apply(remove(uid, None, 6)), Err(RemovePolicyError::Deleting { uid }));
    world.apply(FinishDeleteStream { uid }).expect("deleting");
    assert!(!world.stored.keys().any(|key| key[0] == 34));
    let uid = world.active("s", 1, START);
    assert_eq!(policy(&world, uid, None), None);
}

#[test]
fn a_retry_does_not_undo_later_calls() {
    let mut world = World::bootstrapped();
    let uid = world.active("s", 1, START);
    world.apply(set(uid, None, "first", 1)).expect("active");
    world.apply(remove(uid, None, 2)).expect("it has one");
    world.apply(set(uid, None, "first", 1)).expect("known");
    assert!(world.mutations.is_empty() && policy(&world, uid, None).is_none());
    world.apply(set(uid, None, "second", 3)).expect("active");
    world.apply(remove(uid, None, 2)).expect("known");
    assert_eq!(policy(&world, uid, None).as_deref(), Some("second"));
    for request in 4..4 + RECENT_POLICY_CALLS_MAX as u128 {
        world.apply(set(uid, None, "later", request)).expect("active");
    }
    world.apply(set(uid, None, "forgotten", 3)).expect("active");
    assert_eq!(policy(&world, uid, None).as_deref(), Some("forgotten"));
}

#[test]
fn every_policy_has_an_id_of_its_own() {
    let mut world = World::bootstrapped();
    let uid = world.active("s", 1, START);
    let mut seen = std::collections::BTreeSet::new();
    for request in 0..3 {
        let recorded = world.apply(set(uid, None, "the same", request)).expect("active");
        let map = world.catalog.shard_map();
        let id = map.stream(uid).and_then(|stream| stream.policy(None)).expect("just written").id;
        assert!(id == recorded.version && seen.insert(id));
    }
}

#[test]
fn a_policy_has_twenty_thousand_bytes_at_most() {
    let mut world = World::bootstrapped();
    let uid = world.active("s", 1, START);
    let longest = "x".repeat(POLICY_BYTES_MAX);
    world.apply(set(uid, None, &longest, 1)).expect("as long as it may be");
    let rejected = SetPolicyError::Size { bytes: 20_001, limit: 20_000 };
    assert_eq!(world.apply(set(uid, None, &format!("{longest}x"), 2)), Err(rejected));
    assert_eq!(policy(&world, uid, None), Some(longest));
}

#[test]
fn rows_of_policies_that_no_catalog_wrote_are_rejected() {
    let mut world = World::bootstrapped();
    let uid = world.active("s", 1, START);
    world.apply(set(uid, None, "text", 1)).expect("active");
    let rows = world.stored;
    let key = RowKey::Policy(uid, None).encode();
    let broken = |consumer, edit: fn(&mut PolicyRow)| {
        let mut rows = rows.clone();
        let mut row: PolicyRow = decode_value(&rows[&key]).expect("written by the catalog");
        edit(&mut row);
        rows.insert(RowKey::Policy(uid, consumer).encode(), encode_value(&row));
        match Catalog::load(rows.into_iter()) {
            Err(LoadError::Broken(violation)) => violation.rule,
            other => panic!("expected a broken invariant, not {other:?}"),
        }
    };
    assert_eq!(broken(Some(MapVersion(1)), |_| {}), "a policy belongs to the stream or one of its consumers");
    let bounded = "policies and their recent calls are bounded";
    assert_eq!(broken(None, |row| row.recent = (0..65).map(RequestId).collect()), bounded);
    let long = |row: &mut PolicyRow| row.policy.as_mut().expect("written").text = "x".repeat(20_001);
    assert_eq!(broken(None, long), bounded);
    let newer = |row: &mut PolicyRow| row.policy.as_mut().expect("written").id = MapVersion(999);
    assert_eq!(broken(None, newer), "a policy's id is at most the stream's version");

    let mut orphans = rows;
    orphans.retain(|key, _| ![7, 8].contains(&key[0]));
    assert_eq!(Catalog::load(orphans.into_iter()), Err(LoadError::Orphans { uid }));
}

#[test]
fn policies_have_the_documented_bytes() {
    let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    let mut world = World::bootstrapped();
    let uid = world.active("s", 1, START);
    let command = set(uid, None, "{}", 0xabc);
    let request = "00000000000000000000000000000abc";
    assert_eq!(hex(&command.encode()), ["01", "22", "0000000000000001", "00", "00027b7d", request].concat());
    let id = world.apply(command).expect("active").version;
    let row = RowKey::Policy(uid, None).encode();
    assert_eq!(hex(&row), "220000000000000001");
    let policy = ["01", &format!("{:016x}", id.0), "00027b7d"].concat();
    assert_eq!(hex(&world.stored[&row]), ["01", &policy, "00000001", request].concat());

    let consumer = Some(MapVersion(7));
    assert_eq!(hex(&RowKey::Policy(uid, consumer).encode()), "2200000000000000010000000000000007");
    let documented = ["01", "23", "0000000000000001", "01", "0000000000000007", request].concat();
    assert_eq!(hex(&remove(uid, consumer, 0xabc).encode()), documented);
}

#[test]
fn policies_need_a_cluster_of_their_level() {
    let mut world = World::default();
    let uid = StreamUid(1);
    assert_eq!(world.apply(set(uid, None, "", 1)), Err(SetPolicyError::NotBootstrapped));
    world.apply(Bootstrap { feature_level: 6, ..bootstrap(1) }).expect("the first bootstrap");
    let uid = world.active("s", 1, START);
    let (cluster, needed) = (6, 7);
    assert_eq!(world.apply(set(uid, None, "", 1)), Err(SetPolicyError::FeatureLevel { cluster, needed }));
    assert_eq!(world.apply(remove(uid, None, 1)), Err(RemovePolicyError::FeatureLevel { cluster, needed }));
}
