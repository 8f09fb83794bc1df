use super::*;
use anabranch_catalog::{
    ActivateStream, BeginDeleteStream, Bootstrap, Command, CreateStream, FEATURE_LEVEL, FinishDeleteStream,
    NodeAddresses, TokenSecret,
};
use anabranch_cluster::ReplicaFacts;
use anabranch_types::{AccountId, ClusterId, DataKeyId, Incarnation, ReplicaId, RequestId, StreamName, Timestamp};
use std::num::NonZeroU32;

const NOW: Timestamp = Timestamp::from_millis(1_742_000_000_000);
const ACTIVE: StreamUid = StreamUid(1);
const CREATING: StreamUid = StreamUid(2);
const DELETED: StreamUid = StreamUid(3);
const FIRST: ShardId = ShardId(0);

fn apply<C: Command>(catalog: &mut Catalog, command: C) {
    let outcome = catalog.apply(catalog.changed_at() + 1, &command.encode(), &mut Vec::new()).unwrap();
    assert!(C::decode_outcome(&outcome).unwrap().is_ok());
}

/// Each stream has one shard, in group 1.
fn catalog() -> Catalog {
    let mut catalog = Catalog::default();
    let bootstrap = Bootstrap {
        cluster: ClusterId(7),
        node: NodeId(1),
        incarnation: Incarnation(1),
        addresses: NodeAddresses::new("n1:1", "").unwrap(),
        feature_level: FEATURE_LEVEL,
        data_groups: 1,
        token_secret: TokenSecret::new([1; 32]),
        now: NOW,
    };
    apply(&mut catalog, bootstrap);

    let account = AccountId::DEFAULT;
    let shard_count = NonZeroU32::MIN;
    for name in ["active", "creating", "deleted"].map(|name| StreamName::new(name).unwrap()) {
        apply(
            &mut catalog,
            CreateStream { account, name, shard_count, now: NOW, shard_limit: 9, request: RequestId(1) },
        );
    }
    apply(&mut catalog, ActivateStream { uid: ACTIVE });
    apply(&mut catalog, ActivateStream { uid: DELETED });
    apply(&mut catalog, BeginDeleteStream { account, name: StreamName::new("deleted").unwrap() });
    apply(&mut catalog, FinishDeleteStream { uid: DELETED });
    catalog
}

fn survivor(group: u32, facts: &[Fact]) -> Survivor {
    let replica = ReplicaFacts { newest_arrival: None, facts: facts.iter().copied().collect() };
    Survivor { replicas: [(GroupId(group), replica)].into(), ..Survivor::default() }
}

#[test]
fn each_later_decision_rejects_the_catalog_and_names_the_salvage() {
    let catalog = catalog();
    for (fact, what) in [
        (Fact::Shard(StreamUid(4), FIRST), "a stream,"),
        (Fact::Shard(ACTIVE, ShardId(1)), "a shard of stream active"),
        (Fact::Closed(ACTIVE, FIRST), "a reshard of stream active"),
        (Fact::Moved(ACTIVE, FIRST), "a group split"),
        (Fact::Forgotten(ACTIVE, FIRST), "the expiry"),
        (Fact::HasRecords(CREATING), "the activation"),
        (Fact::Dropped(ACTIVE), "the deletion"),
        (Fact::DataKey(ACTIVE, DataKeyId(1)), "a data key"),
        (Fact::Version(catalog.shard_map().version().0 + 1), "a stream's setting"),
        (Fact::Generation(1), "a restore"),
        (Fact::Group(GroupId(2)), "a group,"),
        (Fact::Replica(ReplicaId(3)), "a replica"),
        (Fact::ShardCreated(NOW.as_secs() + 60), "the shard of a checkpoint"),
    ] {
        let survivors = [(NodeId(1), Survivor::default()), (NodeId(2), survivor(1, &[fact]))].into();
        let text = check(&catalog, &survivors).unwrap_err().to_string();
        assert!([what, "node 2", "anabranch backup salvage"].iter().all(|part| text.contains(part)), "{text}");
    }
}

#[test]
fn other_entries_with_the_same_versions_and_ids_hide_no_later_decision() {
    let catalog = catalog();
    let map = catalog.shard_map();
    let active = map.stream(ACTIVE).unwrap();
    let passes = |fact| check(&catalog, &[(NodeId(1), survivor(1, &[fact]))].into()).is_ok();

    let version = active.stream.version.0;
    let retention = active.stream.retention;
    assert!(passes(Fact::Version(version + 1)));
    assert!(!passes(Fact::Retention(ACTIVE, version + 1, retention)));
    assert!(!passes(Fact::Retention(ACTIVE, version, retention * 2)));
    assert!(passes(Fact::Retention(ACTIVE, version, retention)));

    let mut epoch = active.shards()[0].epoch();
    assert!(passes(Fact::Epoch(ACTIVE, epoch)));
    epoch.created_s += 1;
    assert!(!passes(Fact::Epoch(ACTIVE, epoch)));
}

#[test]
fn a_replica_that_is_current_or_behind_passes() {
    let catalog = catalog();
    let facts = [
        Fact::Shard(ACTIVE, FIRST),
        Fact::HasRecords(ACTIVE),
        Fact::Shard(CREATING, FIRST),
        Fact::Shard(DELETED, ShardId(5)),
        Fact::Closed(DELETED, FIRST),
        Fact::DataKey(DELETED, DataKeyId(1)),
        Fact::Dropped(DELETED),
        Fact::Version(catalog.shard_map().version().0),
        Fact::Generation(0),
        Fact::Group(GroupId(1)),
        Fact::Replica(ReplicaId(2)),
        Fact::ShardCreated(catalog.shard_map().stream(ACTIVE).unwrap().shards()[0].epoch().created_s),
    ];
    assert_eq!(check(&catalog, &[(NodeId(1), survivor(1, &facts))].into()), Ok(()));
}

#[test]
fn a_restored_group_releases_a_shard_only_if_its_new_group_has_a_copy() {
    let facts = [Fact::Shard(ACTIVE, FIRST), Fact::HasRecords(ACTIVE)];
    let mut survivors = BTreeMap::from([(NodeId(1), Survivor { mark: Some(1), ..survivor(2, &facts) })]);
    assert!(check(&catalog(), &survivors).is_err());
    survivors.insert(NodeId(2), survivor(1, &facts));
    assert_eq!(check(&catalog(), &survivors), Ok(()));
}
