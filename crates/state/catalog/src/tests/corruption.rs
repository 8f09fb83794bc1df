//! Loading rejects corrupt rows and names the cause, with one test per kind of corruption.

use super::resharding::*;
use super::world::*;
use crate::rows::{RowKey, decode_value, encode_value};
use crate::stream::capacity::Capacity;
use crate::stream::encryption::EncryptionSetting;
use crate::stream::reshard::ReshardHistory;
use crate::stream::tagging::Tagging;
use crate::*;
use anabranch_types::*;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::time::Duration;

type Rows = BTreeMap<Bytes, Bytes>;

/// One active stream (uid 1) of four shards, and the floor of a deleted one.
fn rows() -> Rows {
    let mut world = World::bootstrapped();
    world.active("s", 4, START);
    world.active("gone", 1, START);
    world.delete("gone");
    world.stored
}

fn load(rows: Rows) -> Result<Catalog, LoadError> {
    Catalog::load(rows.into_iter())
}

fn broken_rule(rows: Rows) -> &'static str {
    match load(rows) {
        Err(LoadError::Broken(violation)) => violation.rule,
        other => panic!("expected a broken invariant, not {other:?}"),
    }
}

fn change<V: crate::codec::RowValue>(rows: &mut Rows, key: &RowKey, edit: impl Fn(&mut V)) {
    let stored = rows.get_mut(&key.encode()).expect("a row of the catalog");
    let mut value: V = decode_value(stored).expect("written by the catalog");
    edit(&mut value);
    *stored = encode_value(&value);
}

fn change_shard(id: u32, edit: impl Fn(&mut Shard)) -> Rows {
    let mut rows = rows();
    change(&mut rows, &RowKey::Shard(StreamUid(1), ShardId(id)), edit);
    rows
}

#[test]
fn a_missing_or_narrowed_shard_breaks_the_tiling() {
    for id in 0..4 {
        let mut rows = rows();
        rows.remove(&RowKey::Shard(StreamUid(1), ShardId(id)).encode());
        assert_eq!(broken_rule(rows), "I6: open ranges tile the hash key space");
    }
    let narrowed = change_shard(2, |shard| {
        shard.range = HashKeyRange::new(HashKey(shard.range.start().0 + 1), shard.range.end()).expect("wide enough");
    });
    assert_eq!(broken_rule(narrowed), "I6: open ranges tile the hash key space");
    let doubled = change_shard(3, |shard| shard.range = HashKeyRange::FULL);
    assert_eq!(broken_rule(doubled), "I6: open ranges tile the hash key space");
}

#[test]
fn a_closed_shard_without_children_breaks_the_tiling() {
    let rows = change_shard(1, |shard| {
        let at = shard.opened.plus(Duration::from_secs(1));
        shard.closed = Some(Closed { ending: SequenceNumber::ending(shard.epoch(), at), at });
    });
    assert_eq!(broken_rule(rows), "I6: open ranges tile the hash key space");
}

#[test]
fn shards_outside_data_groups_are_rejected() {
    for group in [0, 3] {
        let rows = change_shard(0, |shard| shard.group = GroupId(group));
        assert_eq!(broken_rule(rows), "a shard lives in a data group");
    }
}

#[test]
fn ids_that_were_never_assigned_are_rejected() {
    let rules: Vec<&str> = (0..4)
        .map(|which| {
            let mut rows = rows();
            change(&mut rows, &RowKey::Counters, |counters: &mut crate::cluster::Counters| match which {
                0 => counters.next_node = NodeId(1),
                1 => counters.next_group = GroupId(2),
                2 => counters.next_replica = ReplicaId(3),
                _ => counters.next_stream = StreamUid(1),
            });
            broken_rule(rows)
        })
        .collect();
    assert_eq!(
        rules,
        [
            "node ids are below their counter",
            "group ids are below their counter",
            "replica ids are unique and below their counter",
            "stream uids are below their counter",
        ]
    );
    let mut rows = rows();
    change(&mut rows, &RowKey::Stream(StreamUid(1)), |stream: &mut Stream| stream.next_shard = ShardId(3));
    assert_eq!(broken_rule(rows), "shard ids are below their counter");
}

#[test]
fn a_shard_below_its_deleted_predecessor_is_rejected() {
    let mut rows = rows();
    let floor = crate::rows::CreatedFloor { created_s: START.as_secs() };
    rows.insert(RowKey::CreatedFloor(ACCOUNT, stream_name("s")).encode(), encode_value(&floor));
    assert_eq!(broken_rule(rows), "creation seconds exceed those of deleted streams");
}

#[test]
fn nodes_and_groups_that_contradict_each_other_are_rejected() {
    let mut two_alike = rows();
    change(&mut two_alike, &RowKey::Counters, |counters: &mut crate::cluster::Counters| counters.next_node.0 = 9);
    let mut node: Node = decode_value(&two_alike[&RowKey::Node(NodeId(1)).encode()]).expect("written");
    node.id = NodeId(2);
    two_alike.insert(RowKey::Node(node.id).encode(), encode_value(&node));
    assert_eq!(broken_rule(two_alike), "each node has its own incarnation (D14)");

    let mut too_old = rows();
    change(&mut too_old, &RowKey::Cluster, |cluster: &mut Cluster| cluster.feature_level = FEATURE_LEVEL + 1);
    assert_eq!(broken_rule(too_old), "every node supports the cluster's feature level (D15)");

    let group = RowKey::Group(GroupId(1));
    let mut empty = rows();
    change(&mut empty, &group, |group: &mut Group| group.replicas.clear());
    assert_eq!(broken_rule(empty), "a group has a member");

    let mut shared = rows();
    change(&mut shared, &group, |group: &mut Group| group.replicas[0].id = ReplicaId(1));
    assert_eq!(broken_rule(shared), "replica ids are unique and below their counter");

    let mut lost = rows();
    change(&mut lost, &group, |group: &mut Group| group.replicas[0].node = NodeId(5));
    assert_eq!(broken_rule(lost), "a group's replicas are on different nodes of the cluster");

    let mut observed = rows();
    change(&mut observed, &group, |group: &mut Group| {
        group.replicas[0].state = ReplicaState::Observer;
        group.replicas.push(Replica { id: ReplicaId(1), node: NodeId(1), state: ReplicaState::Member });
    });
    change(&mut observed, &RowKey::Group(GroupId::METADATA), |group: &mut Group| group.replicas[0].id = ReplicaId(4));
    change(&mut observed, &RowKey::Counters, |counters: &mut crate::cluster::Counters| counters.next_replica.0 = 9);
    assert_eq!(broken_rule(observed), "only the metadata group has observers");

    let mut restless = rows();
    change(&mut restless, &group, |group: &mut Group| {
        for (id, state) in [(8, ReplicaState::Joining), (9, ReplicaState::Leaving)] {
            group.replicas.push(Replica { id: ReplicaId(id), node: NodeId(id), state });
        }
    });
    assert_eq!(broken_rule(restless), "at most one replica of a group is joining or leaving");

    let mut moved = rows();
    change(&mut moved, &group, |group: &mut Group| {
        group.replacement = Some(Replacement { old: group.replicas[0].id, new: ReplicaId(9) });
    });
    assert_eq!(broken_rule(moved), "a moved replica is a member and has a replacement");

    let mut blind = rows();
    change(&mut blind, &RowKey::Counters, |counters: &mut crate::cluster::Counters| counters.next_node.0 = 9);
    let mut node: Node = decode_value(&blind[&RowKey::Node(NodeId(1)).encode()]).expect("written");
    (node.id, node.incarnation) = (NodeId(2), Incarnation(12));
    blind.insert(RowKey::Node(node.id).encode(), encode_value(&node));
    assert_eq!(broken_rule(blind), "an active or draining node has a replica of the metadata group");

    let mut headless = rows();
    headless.remove(&RowKey::Group(GroupId::METADATA).encode());
    assert_eq!(broken_rule(headless), "a cluster has the metadata group and a data group");
}

#[test]
fn rows_without_their_cluster_are_rejected() {
    let mut rows = rows();
    rows.remove(&RowKey::Cluster.encode());
    assert_eq!(broken_rule(rows), "nothing exists before the bootstrap");
}

#[test]
fn token_keys_out_of_order_are_rejected() {
    let mut missing = rows();
    missing.remove(&RowKey::TokenKeys.encode());
    assert_eq!(broken_rule(missing), "a bootstrapped cluster has a token key");
    let mut turned = rows();
    change(&mut turned, &RowKey::TokenKeys, |keys: &mut TokenKeys| keys.previous = Some(keys.current.clone()));
    assert_eq!(broken_rule(turned), "the current token key follows the previous one");
}

#[test]
fn two_streams_of_one_name_are_rejected() {
    let mut world = World::bootstrapped();
    world.active("s", 1, START);
    world.active("t", 1, START);
    let mut rows = world.stored;
    change(&mut rows, &RowKey::Stream(StreamUid(2)), |stream: &mut Stream| stream.name = stream_name("s"));
    assert_eq!(broken_rule(rows), "a stream is found under its name");
}

#[test]
fn shards_of_no_stream_are_rejected() {
    let mut rows = rows();
    rows.remove(&RowKey::Stream(StreamUid(1)).encode());
    assert_eq!(load(rows), Err(LoadError::Orphans { uid: StreamUid(1) }));
}

#[test]
fn rows_of_reshards_of_no_stream_are_rejected() {
    for key in [RowKey::ReshardHistory(StreamUid(1)), RowKey::Round(StreamUid(1))] {
        let mut rows = resharding();
        let kept = rows[&key.encode()].clone();
        rows.retain(|key, _| !(7..=10).contains(&key[0]));
        rows.insert(key.encode(), kept);
        assert_eq!(load(rows), Err(LoadError::Orphans { uid: StreamUid(1) }));
    }
}

#[test]
fn tags_of_no_stream_are_rejected() {
    let mut rows = tagged();
    let key = RowKey::Tagging(StreamUid(1)).encode();
    let kept = rows[&key].clone();
    rows.retain(|key, _| ![7, 8, 11].contains(&key[0]));
    rows.insert(key, kept);
    assert_eq!(load(rows), Err(LoadError::Orphans { uid: StreamUid(1) }));
}

#[test]
fn more_tags_or_calls_than_a_stream_can_have_are_rejected() {
    let rule = "a stream's tags and their recent calls are bounded";
    let key = RowKey::Tagging(StreamUid(1));
    let mut rows = tagged();
    change(&mut rows, &key, |tagging: &mut Tagging| tagging.tags = tags(0..51));
    assert_eq!(broken_rule(rows), rule);
    let mut rows = tagged();
    change(&mut rows, &key, |tagging: &mut Tagging| tagging.recent = (0..65).map(RequestId).collect());
    assert_eq!(broken_rule(rows), rule);
}

#[test]
fn rows_of_encryption_that_do_not_fit_together_are_rejected() {
    let encrypted = || {
        let mut world = World::bootstrapped();
        let uid = world.active("s", 1, START);
        let master = KmsKeyId::new("m").expect("valid");
        let wrapped = WrappedKey { master: master.clone(), bytes: vec![7] };
        let start = |request| StartStreamEncryption {
            uid,
            master: master.clone(),
            wrapped: wrapped.clone(),
            now: START,
            request: RequestId(request),
        };
        let change = world.apply(start(1)).expect("active").version;
        world.apply(crate::FinishRetention { uid, change }).expect("pending");
        world.apply(start(2)).expect("active");
        world.stored
    };
    let key = |id| RowKey::DataKey(StreamUid(1), DataKeyId(id)).encode();
    assert!(load(encrypted()).is_ok());
    let mut rows = encrypted();
    rows.remove(&key(1));
    assert_eq!(broken_rule(rows), "data keys count from 1 in their stream");
    let mut rows = encrypted();
    rows.remove(&key(2));
    assert_eq!(broken_rule(rows), "the active data key exists");
    let mut rows = encrypted();
    let other = rows[&key(1)].clone();
    rows.insert(key(2), other);
    assert!(matches!(load(rows), Err(LoadError::Value { .. })), "a row under another's key");
    let mut rows = encrypted();
    let kept = rows[&key(1)].clone();
    rows.retain(|key, _| ![7, 8, 38, 39].contains(&key[0]));
    rows.insert(key(1), kept);
    assert_eq!(load(rows), Err(LoadError::Orphans { uid: StreamUid(1) }));
    let mut rows = encrypted();
    let setting = RowKey::Encryption(StreamUid(1));
    change(&mut rows, &setting, |setting: &mut EncryptionSetting| {
        setting.recent = (0..65).map(RequestId).collect();
    });
    assert_eq!(broken_rule(rows), "recent encryption changes are bounded and sorted");
}

/// One stream (uid 1) with a tag.
fn tagged() -> Rows {
    let mut world = World::bootstrapped();
    let uid = world.active("s", 1, START);
    world.apply(TagStream { uid, tags: tags(0..1), request: RequestId(1) }).expect("active");
    world.stored
}

#[test]
fn an_invalid_capacity_row_is_rejected() {
    let mut world = World::bootstrapped();
    let uid = world.active("s", 1, START);
    let (mode, request) = (StreamMode::OnDemand, RequestId(1));
    let (warm_mibps, stream_limit, changes_per_day) = (Some(9), 1, 2);
    let command = UpdateStreamMode { uid, mode, warm_mibps, now: START, stream_limit, changes_per_day, request };
    world.apply(command).expect("active");
    let broken = |edit: fn(&mut Capacity)| {
        let mut rows = world.stored.clone();
        change(&mut rows, &RowKey::Capacity(uid), edit);
        broken_rule(rows)
    };
    let warm = "warm throughput is within its limit, and zero unless on demand";
    assert_eq!(broken(|capacity| capacity.mode = StreamMode::Provisioned), warm);
    assert_eq!(broken(|capacity| capacity.warm_mibps = 10_241), warm);
    let bounded = "recent mode changes are bounded and sorted";
    assert_eq!(broken(|capacity| capacity.changed = vec![START; 3]), bounded);
    assert_eq!(broken(|capacity| capacity.changed = vec![START, Timestamp::EPOCH]), bounded);
    assert_eq!(broken(|capacity| capacity.calls = (0..17).map(RequestId).collect()), bounded);
    let mut rows = world.stored.clone();
    rows.retain(|key, _| ![7, 8].contains(&key[0]));
    assert_eq!(load(rows), Err(LoadError::Orphans { uid }));
}

/// One stream (uid 1) of two shards, the second of which is to be split.
fn resharding() -> Rows {
    let mut world = World::bootstrapped();
    let uid = world.active("s", 2, START);
    world.begin(uid, 1, &[split(1, HashKey(3 << 126))], START).expect("active");
    world.stored
}

fn change_round(edit: impl Fn(&mut Round)) -> &'static str {
    let mut rows = resharding();
    change(&mut rows, &RowKey::Round(StreamUid(1)), edit);
    broken_rule(rows)
}

#[test]
fn a_round_that_could_not_be_committed_is_rejected() {
    assert_eq!(change_round(|round| round.children.truncate(1)), "I6: open ranges tile the hash key space");
    let full = change_round(|round| round.children[0].range = HashKeyRange::FULL);
    assert_eq!(full, "I6: open ranges tile the hash key space");
    let swapped = change_round(|round| {
        let lower = round.children[0].range;
        round.children[0].range = round.children[1].range;
        round.children[1].range = lower;
        round.children[0].parents = Parents::Split { parent: ShardId(0) };
    });
    assert_eq!(swapped, "I6: open ranges tile the hash key space");
    let not_above = change_round(|round| round.children[1].created_s -= 1);
    assert_eq!(not_above, "a child's creation second is above its parents' (D5)");
    assert_eq!(change_round(|round| round.children[1].id = ShardId(9)), "shard ids are below their counter");
    assert_eq!(change_round(|round| round.children[1].id = ShardId(2)), "a stream's shard ids are unique");
    assert_eq!(change_round(|round| round.children[0].group = GroupId(0)), "a shard lives in a data group");
    let parentless = change_round(|round| round.children[0].parents = Parents::None);
    assert_eq!(parentless, "a round has open children with parents and new ids");
    let nothing = change_round(|round| round.children.clear());
    assert_eq!(nothing, "a round has open children with parents and new ids");
    let known = change_round(|round| round.children[0].id = ShardId(1));
    assert_eq!(known, "a round has open children with parents and new ids");
    let absent = change_round(|round| round.children[0].parents = Parents::Split { parent: ShardId(7) });
    assert_eq!(absent, "the parents of a round are open");
    let future = change_round(|round| round.id = MapVersion(99));
    assert_eq!(future, "a round's id is at most the stream's version");
}

#[test]
fn a_status_that_hides_or_pretends_a_reshard_is_rejected() {
    let mut rows = resharding();
    change(&mut rows, &RowKey::Stream(StreamUid(1)), |stream: &mut Stream| stream.status = StreamStatus::Active);
    assert_eq!(broken_rule(rows), "a stream is updating while it is resharded or its retention changed");
    let mut rows = resharding();
    rows.remove(&RowKey::Round(StreamUid(1)).encode());
    assert_eq!(broken_rule(rows), "a stream is updating while it is resharded or its retention changed");
}

#[test]
fn a_history_without_bounds_or_order_is_rejected() {
    let history = |edit: fn(&mut ReshardHistory)| {
        let mut rows = resharding();
        change(&mut rows, &RowKey::ReshardHistory(StreamUid(1)), edit);
        broken_rule(rows)
    };
    let rule = "recent reshards are bounded and sorted";
    assert_eq!(history(|history| history.recent = vec![history.recent[0]; 65]), rule);
    assert_eq!(history(|history| history.scaled = vec![START; 11]), rule);
    assert_eq!(history(|history| history.scaled = vec![START, Timestamp::EPOCH]), rule);
    let nowhere = history(|history| history.scaling = Some(Scaling { request: RequestId(1), target: 0 }));
    assert_eq!(nowhere, "a scaling target is at least one shard");
}

#[test]
fn a_row_under_another_rows_key_is_rejected() {
    let mut rows = rows();
    let moved = rows[&RowKey::Shard(StreamUid(1), ShardId(0)).encode()].clone();
    let key = RowKey::Shard(StreamUid(1), ShardId(1)).encode();
    rows.insert(key.clone(), moved);
    assert_eq!(load(rows), Err(LoadError::Value { key, reason: DecodeError::Invalid { what: "row of this key" } }));
}

#[test]
fn a_newer_row_is_rejected_with_both_versions() {
    let mut rows = rows();
    let row = rows.get_mut(&RowKey::Stream(StreamUid(1)).encode()).expect("a row of the catalog");
    *row = [&[6], &row[1..]].concat().into();
    let message = load(rows).expect_err("version 6").to_string();
    assert!(message.ends_with("stream row has version 6, this build knows version 5"), "{message}");
}

#[test]
fn a_row_of_a_higher_version_than_it_needs_is_rejected() {
    let mut rows = rows();
    let row = rows.get_mut(&RowKey::Node(NodeId(1)).encode()).expect("a row of the catalog");
    // Version 1 can represent an active node without a zone, and equal catalogs must have equal rows.
    *row = [&[2], &row[1..], &[1, 0, 0]].concat().into();
    let message = load(rows).expect_err("version 2").to_string();
    assert!(message.ends_with("not a valid row: a lower version can represent it"), "{message}");
}

#[test]
fn a_row_of_an_unknown_kind_is_rejected() {
    let mut rows = rows();
    let key = Bytes::from_static(&[200, 1]);
    rows.insert(key.clone(), Bytes::new());
    let reason = DecodeError::Invalid { what: "kind of catalog row" };
    assert_eq!(load(rows), Err(LoadError::Key { key, reason }));
}

#[test]
fn a_row_that_comes_twice_is_rejected() {
    let stored = rows();
    for (key, value) in &stored {
        let twice = stored.clone().into_iter().chain([(key.clone(), value.clone())]);
        match Catalog::load(twice) {
            Err(LoadError::Repeated { key: repeated }) => assert_eq!(&repeated, key),
            Err(LoadError::Broken(violation)) => assert_eq!(violation.rule, "a stream's shard ids are unique"),
            other => panic!("{key:02x?} came twice: {other:?}"),
        }
    }
}

#[test]
fn counters_near_overflow_are_rejected() {
    let edits: [fn(&mut crate::cluster::Counters); 6] = [
        |counters| counters.changed_at = u64::MAX,
        |counters| counters.next_node = NodeId(u64::MAX),
        |counters| counters.next_group = GroupId(u32::MAX),
        |counters| counters.next_replica = ReplicaId(u64::MAX),
        |counters| counters.next_stream = StreamUid(u64::MAX),
        |counters| counters.map_version = MapVersion(u64::MAX),
    ];
    for edit in edits {
        let mut rows = rows();
        change(&mut rows, &RowKey::Counters, edit);
        assert_eq!(broken_rule(rows), "no counter is near overflow");
    }
    let mut rows = rows();
    change(&mut rows, &RowKey::TokenKeys, |keys: &mut TokenKeys| keys.current.id = u32::MAX);
    assert_eq!(broken_rule(rows), "no counter is near overflow");
}

#[test]
fn a_counters_row_without_a_log_index_is_rejected() {
    let counters = encode_value(&crate::cluster::Counters::default());
    let rows = Rows::from([(RowKey::Counters.encode(), counters)]);
    assert!(matches!(load(rows), Err(LoadError::Value { .. })));
}

#[test]
fn impossible_token_keys_and_floors_are_rejected() {
    let mut token_rows = rows();
    change(&mut token_rows, &RowKey::TokenKeys, |keys: &mut TokenKeys| keys.current.id = 0);
    assert_eq!(broken_rule(token_rows), "token keys count from 1");
    let mut rows = rows();
    let floor = RowKey::CreatedFloor(ACCOUNT, stream_name("gone"));
    change(&mut rows, &floor, |floor: &mut crate::rows::CreatedFloor| floor.created_s = 1 << 36);
    assert_eq!(broken_rule(rows), "creation seconds of deleted streams fit a sequence number");
}

#[test]
fn a_shard_merged_from_one_shard_is_rejected() {
    let parents = Parents::Merge { parent: ShardId(0), adjacent: ShardId(0) };
    let rows = change_shard(3, |shard| shard.parents = parents);
    assert_eq!(broken_rule(rows), "a merge takes two shards");
}

#[test]
fn impossible_retention_changes_are_rejected() {
    let changed = |change: fn(&mut Stream)| {
        let mut world = World::bootstrapped();
        let uid = world.active("s", 1, START);
        let (retention, direction) = (RETENTION * 2, RetentionDirection::Increase);
        world.apply(SetRetention { uid, retention, direction, request: RequestId(1) }).expect("active");
        let mut rows = world.stored;
        self::change(&mut rows, &RowKey::Stream(uid), change);
        broken_rule(rows)
    };
    let old = "a retention change's id is at most the stream's version";
    assert_eq!(changed(|stream| stream.retention_changes.last.0 += 1), old);
    assert_eq!(changed(|stream| stream.retention_changes.last.0 = 0), old);
    assert_eq!(changed(|stream| stream.retention_changes.calls = vec![RequestId(1); 17]), old);
    let shown = "the reported retention is at most the pending one";
    assert_eq!(changed(|stream| stream.retention = RETENTION * 3), shown);
    assert_eq!(changed(|stream| stream.retention_changes.pending = Some(RETENTION * 366)), shown);
    let status = "a stream is updating while it is resharded or its retention changed";
    assert_eq!(changed(|stream| stream.status = StreamStatus::Active), status);
    assert_eq!(changed(|stream| stream.retention_changes.pending = None), status);
}

#[test]
fn a_row_of_a_stream_in_a_higher_version_than_it_needs_is_rejected() {
    let mut rows = rows();
    let row = rows.get_mut(&RowKey::Stream(StreamUid(1)).encode()).expect("a stream");
    let mut bytes = row.to_vec();
    bytes[0] = 2;
    bytes.extend([0; 8 + 1 + 4 + 4]);
    *row = bytes.into();
    assert!(matches!(load(rows), Err(LoadError::Value { .. })));
}

#[test]
fn impossible_monitoring_and_account_rows_are_rejected() {
    let mut world = World::bootstrapped();
    let uid = world.active("s", 1, START);
    let (metrics, direction, request) = (ShardMetrics::ALL, MetricsChange::Enable, RequestId(1));
    world.apply(SetShardMetrics { uid, metrics, direction, request }).expect("active");
    let (commitment, now) = (CommitmentChange::Begin, START);
    world.apply(UpdateAccountSettings { account: ACCOUNT, commitment, now, request }).expect("bootstrapped");

    let mut others = world.stored.clone();
    change(&mut others, &RowKey::Monitoring(uid), |row: &mut crate::stream::monitoring::Monitoring| {
        row.metrics = ShardMetrics::NONE;
    });
    assert_eq!(broken_rule(others), "recent monitoring calls are bounded and end with the current metrics");
    let mut short = world.stored.clone();
    change(&mut short, &RowKey::Account(ACCOUNT), |row: &mut Account| {
        row.commitment = Some(Commitment { started: START, ends: Some(START) });
    });
    assert_eq!(broken_rule(short), "a commitment lasts for its minimum duration");
    let mut orphan = world.stored;
    orphan.retain(|key, _| ![7, 8].contains(&key[0]));
    assert_eq!(load(orphan), Err(LoadError::Orphans { uid }));
}
