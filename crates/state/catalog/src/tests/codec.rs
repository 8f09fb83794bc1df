//! Every command, outcome and row round-trips, and truncated or extended input is rejected.

use crate::cluster::Counters;
use crate::codec::RowValue;
use crate::command::{decode, encode_outcome, open};
use crate::rows::{CreatedFloor, RowKey, decode_value, encode_value};
use crate::stream::consumer::{ConsumerCall, ConsumerCalls};
use crate::stream::reshard::{ReshardCall, ReshardHistory};
use crate::*;
use anabranch_types::*;
use proptest::prelude::*;
use std::fmt::Debug;
use std::time::Duration;

mod attachments;
mod control_plane;
mod encryption;
mod group_splits;
mod on_demand;
mod policies;
mod tags;

fn name() -> impl Strategy<Value = StreamName> {
    "[a-zA-Z0-9_.-]{1,128}".prop_map(|text| StreamName::new(&text).expect("valid"))
}

fn account() -> impl Strategy<Value = AccountId> {
    "[0-9]{12}".prop_map(|text| AccountId::parse(&text).expect("valid"))
}

fn time() -> impl Strategy<Value = Timestamp> {
    any::<u64>().prop_map(Timestamp::from_millis)
}

fn addresses() -> impl Strategy<Value = NodeAddresses> {
    ("[!-~]{0,260}", "[!-~]{0,40}").prop_map(|(peer, client)| NodeAddresses::new(&peer, &client).expect("valid"))
}

fn secret() -> impl Strategy<Value = TokenSecret> {
    any::<[u8; 32]>().prop_map(TokenSecret::new)
}

fn shard_id() -> impl Strategy<Value = ShardId> {
    (0u32..1 << 31).prop_map(ShardId)
}

fn parents() -> impl Strategy<Value = Parents> {
    prop_oneof![
        Just(Parents::None),
        shard_id().prop_map(|parent| Parents::Split { parent }),
        (shard_id(), shard_id()).prop_map(|(parent, adjacent)| Parents::Merge { parent, adjacent }),
    ]
}

fn closed(epoch: ShardEpoch) -> impl Strategy<Value = Option<Closed>> {
    let ending = (0u64..1 << 63, 0u64..1 << 36, time()).prop_map(move |(counter, arrival_s, at)| Closed {
        ending: SequenceNumber { epoch, counter: Counter::from_bits(counter).expect("63 bits"), arrival_s },
        at,
    });
    proptest::option::of(ending)
}

fn shard() -> impl Strategy<Value = Shard> {
    let ids = (shard_id(), any::<u32>(), 0u64..1 << 36);
    (ids, any::<[u128; 2]>(), parents(), time()).prop_flat_map(|((id, group, created_s), keys, parents, opened)| {
        let (start, end) = (HashKey(keys[0].min(keys[1])), HashKey(keys[0].max(keys[1])));
        let range = HashKeyRange::new(start, end).expect("ordered");
        let group = GroupId(group);
        closed(ShardEpoch { created_s, shard: id }).prop_map(move |closed| Shard {
            id,
            range,
            parents,
            group,
            created_s,
            opened,
            closed,
        })
    })
}

fn step() -> impl Strategy<Value = ReshardStep> {
    prop_oneof![
        (shard_id(), any::<u128>()).prop_map(|(parent, at)| ReshardStep::Split { parent, at: HashKey(at) }),
        (shard_id(), shard_id()).prop_map(|(parent, adjacent)| ReshardStep::Merge { parent, adjacent }),
    ]
}

fn round() -> impl Strategy<Value = Round> {
    let stage = prop_oneof![Just(RoundStage::Preparing), Just(RoundStage::Sealing)];
    (any::<u64>(), any::<u128>(), stage, proptest::collection::vec(shard(), 0..4)).prop_map(
        |(id, request, stage, children)| Round { id: MapVersion(id), request: RequestId(request), stage, children },
    )
}

fn history() -> impl Strategy<Value = ReshardHistory> {
    let recent = proptest::collection::vec((any::<u128>(), any::<u64>(), any::<[u32; 2]>()), 0..4);
    let scaling = proptest::option::of((any::<u128>(), any::<u32>()));
    let moves = proptest::collection::vec(any::<u32>().prop_map(|group| (HashKeyRange::FULL, GroupId(group))), 0..3);
    (recent, proptest::collection::vec(time(), 0..4), scaling, time(), moves).prop_map(
        |(recent, scaled, scaling, removed_until, moves)| {
            let recent = recent.into_iter().map(|(request, version, [before, after])| ReshardCall {
                request: RequestId(request),
                begun: ReshardBegun { version: MapVersion(version), before, after },
            });
            let scaling = scaling.map(|(request, target)| Scaling { request: RequestId(request), target });
            ReshardHistory { recent: recent.collect(), scaled, scaling, removed_until, moves }
        },
    )
}

fn steps_error() -> impl Strategy<Value = StepsError> {
    let rejected = (0u8..10, shard_id(), shard_id(), any::<[u128; 3]>(), any::<[u32; 2]>(), any::<u64>());
    rejected.prop_map(|(which, shard, adjacent, keys, [requested, limit], created_s)| match which {
        0 => StepsError::NoSteps,
        1 => StepsError::NoShard { shard },
        2 => StepsError::Closed { shard },
        3 => StepsError::Repeated { shard },
        4 => {
            let [start, end, at] = keys.map(HashKey);
            StepsError::HashKey { shard, start, end, at }
        }
        5 => StepsError::NotAdjacent { parent: shard, adjacent },
        6 => StepsError::StreamShardLimit { requested, limit },
        7 => StepsError::KeptShardLimit { requested, limit },
        8 => StepsError::ShardIds { next: shard },
        _ => StepsError::Time { created_s },
    })
}

fn status() -> impl Strategy<Value = StreamStatus> {
    prop_oneof![
        Just(StreamStatus::Creating),
        Just(StreamStatus::Active),
        Just(StreamStatus::Updating),
        Just(StreamStatus::Deleting),
    ]
}

fn span() -> impl Strategy<Value = Duration> {
    any::<u64>().prop_map(Duration::from_millis)
}

fn retention_changes() -> impl Strategy<Value = RetentionChanges> {
    let changed = (any::<u64>(), proptest::option::of(span()), proptest::collection::vec(any::<u128>(), 0..4));
    let changed = changed.prop_map(|(last, pending, calls)| RetentionChanges {
        last: MapVersion(last),
        pending,
        calls: calls.into_iter().map(RequestId).collect(),
    });
    prop_oneof![Just(RetentionChanges::default()), changed]
}

fn stream() -> impl Strategy<Value = Stream> {
    let names = (any::<u64>(), account(), name(), time(), status());
    let calls = proptest::collection::vec(any::<u128>(), 0..2);
    (names, any::<[u64; 3]>(), any::<u128>(), shard_id(), retention_changes(), calls).prop_map(
        |(
            (uid, account, name, created, status),
            [retention, bytes, version],
            request,
            next_shard,
            retention_changes,
            calls,
        )| Stream {
            uid: StreamUid(uid),
            account,
            name,
            created,
            status,
            retention: Duration::from_millis(retention),
            max_record_bytes: bytes,
            limits: StreamLimits::Default,
            request: RequestId(request),
            next_shard,
            version: MapVersion(version),
            retention_changes,
            cap: calls.first().map_or(StreamCap::Default, |call| {
                std::num::NonZeroU64::new(*call as u64 % 3).map_or(StreamCap::Off, |bytes| StreamCap::Custom { bytes })
            }),
            is_protected: calls.len() % 2 == 1,
            cuts: Default::default(),
            tiering: match calls.len() {
                2 => Tiering::Stopped,
                3 => Tiering::After { local_retention: Duration::from_millis(retention / 2) },
                _ => Tiering::Never,
            },
            setting_calls: calls.into_iter().map(RequestId).collect(),
        },
    )
}

fn token_key() -> impl Strategy<Value = TokenKey> {
    (any::<u32>(), secret(), time()).prop_map(|(id, secret, made)| TokenKey { id, secret, created: made })
}

fn zone() -> impl Strategy<Value = Zone> {
    prop_oneof![Just(String::new()), "[!-~]{0,64}"].prop_map(|name| Zone::new(&name).expect("valid"))
}

fn node_state() -> impl Strategy<Value = NodeState> {
    prop_oneof![
        3 => Just(NodeState::Active),
        1 => Just(NodeState::Draining),
        1 => Just(NodeState::Decommissioning),
        1 => Just(NodeState::Lost),
        1 => any::<bool>().prop_map(|was_draining| NodeState::ScalingIn { was_draining }),
    ]
}

fn replica_state() -> impl Strategy<Value = ReplicaState> {
    prop_oneof![
        Just(ReplicaState::Observer),
        Just(ReplicaState::Joining),
        Just(ReplicaState::Member),
        Just(ReplicaState::Leaving),
        Just(ReplicaState::Retired),
    ]
}

fn node() -> impl Strategy<Value = Node> {
    let labels = prop_oneof![Just((7, String::new())), (1..8u8, "[!-~]{0,253}")];
    (any::<u64>(), any::<u128>(), addresses(), any::<u16>(), time(), node_state(), zone(), labels).prop_map(
        |(id, incarnation, addresses, feature_level, registered, state, zone, (roles, name))| Node {
            roles: NodeRoles::from_bits(roles).expect("in range"),
            name: name.parse().expect("valid"),
            id: NodeId(id),
            incarnation: Incarnation(incarnation),
            addresses,
            feature_level,
            registered,
            state,
            zone,
        },
    )
}

fn group_of(state: impl Strategy<Value = ReplicaState>) -> impl Strategy<Value = Group> {
    (any::<u32>(), proptest::collection::vec((any::<[u64; 2]>(), state), 0..6)).prop_map(|(id, replicas)| {
        let replica =
            |([id, node], state): ([u64; 2], ReplicaState)| Replica { id: ReplicaId(id), node: NodeId(node), state };
        Group { id: GroupId(id), replicas: replicas.into_iter().map(replica).collect(), replacement: None }
    })
}

/// A group that version 1 can represent.
fn settled_group() -> impl Strategy<Value = Group> {
    group_of(Just(ReplicaState::Member))
}

fn group() -> impl Strategy<Value = Group> {
    let moving = (group_of(replica_state()), any::<[u64; 2]>()).prop_map(|(group, [old, new])| {
        let replacement = Some(Replacement { old: ReplicaId(old), new: ReplicaId(new) });
        Group { replacement, ..group }
    });
    prop_oneof![settled_group(), group_of(replica_state()), moving]
}

/// Asserts that `read` rejects every proper prefix and every extension of `bytes`.
fn assert_exact_length<T: Debug, E: Debug>(bytes: &[u8], read: impl Fn(&[u8]) -> Result<T, E>) {
    for length in 0..bytes.len() {
        assert!(read(&bytes[..length]).is_err(), "{length} of {} bytes were accepted", bytes.len());
    }
    let longer = [bytes, &[0]].concat();
    assert!(read(&longer).is_err(), "a trailing byte was accepted");
}

fn row_reads_back<V: RowValue + PartialEq + Debug>(value: &V) {
    let bytes = encode_value(value);
    assert_eq!(decode_value::<V>(&bytes).as_ref(), Ok(value));
    assert_exact_length(&bytes, decode_value::<V>);
    let newer = [&[V::VERSION + 1], &bytes[1..]].concat();
    let (what, found, known) = (V::WHAT, V::VERSION + 1, V::VERSION);
    assert_eq!(decode_value::<V>(&newer), Err(DecodeError::Version { what, found, known }));
}

fn command_reads_back<C: Command + PartialEq + Debug>(command: &C) {
    let bytes = command.encode();
    let read = |bytes: &[u8]| {
        let (kind, fields) = open(bytes)?;
        assert_eq!(kind, C::KIND);
        decode::<C>(fields)
    };
    assert_eq!(read(&bytes).as_ref(), Ok(command));
    assert_exact_length(&bytes, read);
}

fn outcome_reads_back<C>(outcome: &Result<C::Output, C::Error>)
where
    C: Command,
    C::Output: PartialEq + Debug,
    C::Error: PartialEq + Debug,
{
    let bytes = encode_outcome::<C>(outcome);
    assert_eq!(C::decode_outcome(&bytes).as_ref(), Ok(outcome));
    assert_exact_length(&bytes, C::decode_outcome);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn every_row_value_reads_back(stream in stream(), shard in shard(), node in node(), group in group(),
                                  current in token_key(), previous in proptest::option::of(token_key()),
                                  numbers in any::<[u64; 5]>(), level in any::<u16>(), id in any::<u128>()) {
        row_reads_back(&stream);
        row_reads_back(&shard);
        row_reads_back(&node);
        row_reads_back(&group);
        row_reads_back(&TokenKeys { current, previous });
        row_reads_back(&CreatedFloor { created_s: numbers[0] });
        let bootstrapped = Timestamp::from_millis(numbers[1]);
        row_reads_back(&Cluster { id: ClusterId(id), bootstrapped, feature_level: level });
        row_reads_back(&Counters {
            map_version: MapVersion(numbers[0]),
            changed_at: numbers[1],
            next_node: NodeId(numbers[2]),
            next_group: GroupId(numbers[3] as u32),
            next_replica: ReplicaId(numbers[3]),
            next_stream: StreamUid(numbers[4]),
        });
    }

    #[test]
    fn every_row_key_reads_back(number in any::<u64>(), account in account(), name in name(), shard in shard_id()) {
        let uid = StreamUid(number);
        for key in [RowKey::Cluster, RowKey::Counters, RowKey::TokenKeys, RowKey::Node(NodeId(number)),
                    RowKey::Group(GroupId(number as u32)), RowKey::Stream(uid), RowKey::Shard(uid, shard),
                    RowKey::ReshardHistory(uid), RowKey::Round(uid), RowKey::Tagging(uid), RowKey::Monitoring(uid),
                    RowKey::Account(account), RowKey::Capacity(uid), RowKey::Encryption(uid), RowKey::BusyGroups,
                    RowKey::AgedGroups, RowKey::UnwrittenGroup,
                    RowKey::DataKey(uid, DataKeyId(number as u32)), RowKey::LimitedNodes] {
            let bytes = key.encode();
            prop_assert_eq!(RowKey::decode(&bytes), Ok(key));
            assert_exact_length(&bytes, RowKey::decode);
        }
        // In a floor row, the name runs to the end of the key, so a shorter key is another name.
        let key = RowKey::CreatedFloor(account, name);
        let bytes = key.encode();
        prop_assert_eq!(RowKey::decode(&bytes), Ok(key));
        for length in 0..=13 {
            prop_assert!(RowKey::decode(&bytes[..length]).is_err());
        }
    }

    #[test]
    fn every_command_reads_back(node in node(), secret in secret(), count in 1u32.., numbers in any::<[u32; 2]>(),
                                account in account(), name in name(), now in time(), wide in any::<u128>()) {
        let uid = StreamUid(node.id.0);
        command_reads_back(&Bootstrap {
            cluster: ClusterId(wide),
            node: node.id,
            incarnation: node.incarnation,
            addresses: node.addresses.clone(),
            feature_level: node.feature_level,
            data_groups: numbers[0],
            token_secret: secret.clone(),
            now,
        });
        let (incarnation, feature_level, addresses) = (node.incarnation, node.feature_level, node.addresses);
        command_reads_back(&RegisterNode { incarnation, addresses: addresses.clone(), feature_level, now });
        command_reads_back(&UpdateNode { node: node.id, incarnation, addresses, feature_level });
        command_reads_back(&CreateStream {
            account,
            name: name.clone(),
            shard_count: count.try_into().expect("from 1"),
            now,
            shard_limit: numbers[1],
            request: RequestId(wide),
        });
        command_reads_back(&ActivateStream { uid });
        command_reads_back(&BeginDeleteStream { account, name });
        command_reads_back(&FinishDeleteStream { uid });
        command_reads_back(&RotateTokenKey { secret, now });
    }

    #[test]
    fn every_outcome_reads_back(groups in proptest::collection::vec(settled_group(), 0..4), numbers in any::<[u32; 3]>(),
                                levels in any::<[u16; 2]>(), id in any::<u64>(), wide in any::<u128>(),
                                status in status(), until in time()) {
        let ([requested, limit, current], [cluster, node_level]) = (numbers, levels);
        let (node, uid, version) = (NodeId(id), StreamUid(id), MapVersion(id));
        outcome_reads_back::<Bootstrap>(&Ok(Bootstrapped { groups: groups.clone() }));
        for rejected in [BootstrapError::AlreadyBootstrapped { cluster: ClusterId(wide) },
                        BootstrapError::GroupCount { requested, max: limit },
                        BootstrapError::Node { node, feature_level: node_level }] {
            outcome_reads_back::<Bootstrap>(&Err(rejected));
        }
        outcome_reads_back::<RegisterNode>(&Ok(NodeRegistered { node }));
        for rejected in [RegisterNodeError::NotBootstrapped,
                        RegisterNodeError::ClusterLevel { cluster, needed: node_level },
                        RegisterNodeError::AddressTaken { node },
                        RegisterNodeError::FeatureLevel { cluster, node: node_level }] {
            outcome_reads_back::<RegisterNode>(&Err(rejected));
        }
        outcome_reads_back::<UpdateNode>(&Ok(NodeUpdated { feature_level: cluster }));
        for rejected in [UpdateNodeError::NotBootstrapped, UpdateNodeError::Unknown { node },
                        UpdateNodeError::Incarnation { node, registered: Incarnation(wide) },
                        UpdateNodeError::FeatureLevel { cluster, node: node_level }] {
            outcome_reads_back::<UpdateNode>(&Err(rejected));
        }
        outcome_reads_back::<CreateStream>(&Ok(StreamCreated { uid, version }));
        for rejected in [CreateStreamError::NotBootstrapped, CreateStreamError::Exists { status },
                        CreateStreamError::ShardLimit { current, limit, requested },
                        CreateStreamError::StreamShardLimit { requested, limit },
                        CreateStreamError::Time { created_s: id }] {
            outcome_reads_back::<CreateStream>(&Err(rejected));
        }
        outcome_reads_back::<ActivateStream>(&Ok(StreamActivated { version }));
        for rejected in [ActivateStreamError::NotFound { uid }, ActivateStreamError::Deleting { uid }] {
            outcome_reads_back::<ActivateStream>(&Err(rejected));
        }
        let groups = groups.iter().map(|group| group.id).collect();
        outcome_reads_back::<BeginDeleteStream>(&Ok(StreamDeleting { uid, groups, version }));
        outcome_reads_back::<BeginDeleteStream>(&Err(BeginDeleteStreamError::NotFound));
        outcome_reads_back::<FinishDeleteStream>(&Ok(StreamDeleted { version }));
        for rejected in [FinishDeleteStreamError::NotDeleting { uid, status },
                        FinishDeleteStreamError::NeverExisted { uid }] {
            outcome_reads_back::<FinishDeleteStream>(&Err(rejected));
        }
        outcome_reads_back::<RotateTokenKey>(&Ok(TokenKeyRotated { id: requested }));
        for rejected in [RotateTokenKeyError::NotBootstrapped, RotateTokenKeyError::TooSoon { until }] {
            outcome_reads_back::<RotateTokenKey>(&Err(rejected));
        }
    }

    #[test]
    fn every_membership_command_reads_back(ids in any::<[u64; 2]>(), id in any::<u32>(), wide in any::<u128>(),
                                           state in node_state(), zone in zone()) {
        let (node, replica, group, incarnation) = (NodeId(ids[0]), ReplicaId(ids[1]), GroupId(id), Incarnation(wide));
        command_reads_back(&AddReplica { group, node });
        command_reads_back(&PromoteReplica { group, replica });
        command_reads_back(&ReplicaJoined { group, replica });
        command_reads_back(&RemoveReplica { group, replica });
        command_reads_back(&ReplicaLeft { group, replica });
        command_reads_back(&ForgetReplica { group, replica });
        command_reads_back(&SetNodeState { node, incarnation, state });
        command_reads_back(&DescribeNode { node, incarnation, zone });
        command_reads_back(&RemoveNode { node });
        command_reads_back(&CreateGroup { node, known: id });
        command_reads_back(&MoveReplica { group, replica, node });
    }

    #[test]
    fn every_outcome_of_membership_reads_back(ids in any::<[u64; 3]>(), id in any::<u32>(), wide in any::<u128>(),
                                              state in replica_state(), node_state in node_state(),
                                              levels in any::<[u16; 2]>()) {
        let ([node, replica, version], group) = (ids, GroupId(id));
        let (node, replica, registered) = (NodeId(node), ReplicaId(replica), Incarnation(wide));
        let (recorded, [cluster, needed]) = (Recorded { version: MapVersion(version) }, levels);
        outcome_reads_back::<AddReplica>(&Ok(ReplicaAdded { replica }));
        for rejected in [AddReplicaError::NotBootstrapped, AddReplicaError::FeatureLevel { cluster, needed },
                        AddReplicaError::NoGroup { group }, AddReplicaError::NoNode { node },
                        AddReplicaError::NodeState { node, state: node_state },
                        AddReplicaError::AlreadyThere { node, replica, state },
                        AddReplicaError::Changing { replica }] {
            outcome_reads_back::<AddReplica>(&Err(rejected));
        }
        outcome_reads_back::<MoveReplica>(&Ok(ReplicaAdded { replica }));
        for rejected in [MoveReplicaError::NotBootstrapped, MoveReplicaError::FeatureLevel { cluster, needed },
                        MoveReplicaError::NoGroup { group }, MoveReplicaError::NoReplica { group, replica },
                        MoveReplicaError::State { replica, state }, MoveReplicaError::NoNode { node },
                        MoveReplicaError::NodeState { node, state: node_state },
                        MoveReplicaError::AlreadyThere { node, there: replica },
                        MoveReplicaError::Changing { replica }, MoveReplicaError::Even { members: id }] {
            outcome_reads_back::<MoveReplica>(&Err(rejected));
        }
        outcome_reads_back::<PromoteReplica>(&Ok(recorded));
        for rejected in [PromoteReplicaError::NotBootstrapped, PromoteReplicaError::FeatureLevel { cluster, needed },
                        PromoteReplicaError::NoGroup { group }, PromoteReplicaError::NoReplica { group, replica },
                        PromoteReplicaError::State { replica, state },
                        PromoteReplicaError::NodeState { node, state: node_state },
                        PromoteReplicaError::Changing { replica }] {
            outcome_reads_back::<PromoteReplica>(&Err(rejected));
        }
        outcome_reads_back::<ReplicaJoined>(&Ok(recorded));
        for rejected in [ReplicaJoinedError::NotBootstrapped, ReplicaJoinedError::FeatureLevel { cluster, needed },
                        ReplicaJoinedError::NoGroup { group }, ReplicaJoinedError::NoReplica { group, replica },
                        ReplicaJoinedError::State { replica, state }] {
            outcome_reads_back::<ReplicaJoined>(&Err(rejected));
        }
        outcome_reads_back::<RemoveReplica>(&Ok(recorded));
        for rejected in [RemoveReplicaError::NotBootstrapped, RemoveReplicaError::FeatureLevel { cluster, needed },
                        RemoveReplicaError::NoGroup { group }, RemoveReplicaError::NoReplica { group, replica },
                        RemoveReplicaError::LastMember { group, replica },
                        RemoveReplicaError::Observing { node, replica },
                        RemoveReplicaError::Changing { replica }] {
            outcome_reads_back::<RemoveReplica>(&Err(rejected));
        }
        outcome_reads_back::<ReplicaLeft>(&Ok(recorded));
        for rejected in [ReplicaLeftError::NotBootstrapped, ReplicaLeftError::FeatureLevel { cluster, needed },
                        ReplicaLeftError::NoGroup { group }, ReplicaLeftError::NoReplica { group, replica },
                        ReplicaLeftError::State { replica, state }] {
            outcome_reads_back::<ReplicaLeft>(&Err(rejected));
        }
        outcome_reads_back::<ForgetReplica>(&Ok(recorded));
        for rejected in [ForgetReplicaError::NotBootstrapped, ForgetReplicaError::FeatureLevel { cluster, needed },
                        ForgetReplicaError::NoGroup { group }, ForgetReplicaError::NoReplica { group, replica },
                        ForgetReplicaError::State { replica, state }] {
            outcome_reads_back::<ForgetReplica>(&Err(rejected));
        }
        outcome_reads_back::<SetNodeState>(&Ok(recorded));
        for rejected in [SetNodeStateError::NotBootstrapped, SetNodeStateError::FeatureLevel { cluster, needed },
                        SetNodeStateError::NoNode { node }, SetNodeStateError::Incarnation { node, registered },
                        SetNodeStateError::Lost { node }, SetNodeStateError::TooLate { node },
                        SetNodeStateError::LastActive { node }] {
            outcome_reads_back::<SetNodeState>(&Err(rejected));
        }
        outcome_reads_back::<DescribeNode>(&Ok(recorded));
        for rejected in [DescribeNodeError::NotBootstrapped, DescribeNodeError::FeatureLevel { cluster, needed },
                        DescribeNodeError::NoNode { node }, DescribeNodeError::Incarnation { node, registered }] {
            outcome_reads_back::<DescribeNode>(&Err(rejected));
        }
        outcome_reads_back::<RemoveNode>(&Ok(recorded));
        for rejected in [RemoveNodeError::NotBootstrapped, RemoveNodeError::FeatureLevel { cluster, needed },
                        RemoveNodeError::NoNode { node }, RemoveNodeError::NodeState { node, state: node_state },
                        RemoveNodeError::Holds { node, group, replica }] {
            outcome_reads_back::<RemoveNode>(&Err(rejected));
        }
        outcome_reads_back::<CreateGroup>(&Ok(GroupCreated { group }));
        for rejected in [CreateGroupError::NotBootstrapped, CreateGroupError::FeatureLevel { cluster, needed },
                        CreateGroupError::NoNode { node }, CreateGroupError::NodeState { node, state: node_state },
                        CreateGroupError::Count { known: id, there: id }] {
            outcome_reads_back::<CreateGroup>(&Err(rejected));
        }
    }

    #[test]
    fn rows_of_reshards_read_back(history in history(), round in round()) {
        row_reads_back(&history);
        row_reads_back(&round);
    }

    #[test]
    fn every_command_of_reshards_reads_back(steps in proptest::collection::vec(step(), 0..4), ids in any::<[u64; 2]>(),
                                            shards in proptest::collection::vec((shard_id(), 0u64..1 << 36), 0..4),
                                            count in 1u32.., limit in any::<u32>(), now in time(), wide in any::<u128>()) {
        let (uid, round, request) = (StreamUid(ids[0]), MapVersion(ids[1]), RequestId(wide));
        command_reads_back(&BeginReshard { uid, steps: steps.clone(), now, shard_limit: limit, request });
        let target = count.try_into().expect("from 1");
        command_reads_back(&UpdateShardCount { uid, target, now, shard_limit: limit, request });
        command_reads_back(&ContinueScaling { uid, request, steps, now });
        command_reads_back(&SealParents { uid, round });
        let ending = |(shard, created_s): &(ShardId, u64)| {
            Ending { epoch: ShardEpoch { created_s: *created_s, shard: *shard }, closed: now }
        };
        command_reads_back(&CommitReshard { uid, round, endings: shards.iter().map(ending).collect(), now });
        command_reads_back(&AbortReshard { uid, request });
        command_reads_back(&FinishScaling { uid, request });
        command_reads_back(&RemoveShards { uid, shards: shards.into_iter().map(|(shard, _)| shard).collect(), now });
    }

    #[test]
    fn every_outcome_of_calls_that_reshard_reads_back(ids in any::<[u64; 2]>(), levels in any::<[u16; 2]>(),
                                                      numbers in any::<[u32; 3]>(), status in status(), until in time(),
                                                      reason in steps_error(), wide in any::<u128>()) {
        let ([cluster, needed], uid, request) = (levels, StreamUid(ids[0]), RequestId(wide));
        let [current, limit, requested] = numbers;
        let (round, target) = (MapVersion(ids[1]), requested);
        outcome_reads_back::<BeginReshard>(&Ok(ReshardBegun { version: round, before: current, after: requested }));
        for rejected in [BeginReshardError::NotBootstrapped, BeginReshardError::FeatureLevel { cluster, needed },
                        BeginReshardError::NoStream { uid }, BeginReshardError::Status { status },
                        BeginReshardError::ShardLimit { current, limit, requested },
                        BeginReshardError::Steps { reason: reason.clone() }] {
            outcome_reads_back::<BeginReshard>(&Err(rejected));
        }
        for rejected in [UpdateShardCountError::NotBootstrapped,
                        UpdateShardCountError::FeatureLevel { cluster, needed },
                        UpdateShardCountError::NoStream { uid }, UpdateShardCountError::Status { status },
                        UpdateShardCountError::Same { current },
                        UpdateShardCountError::Growth { current, target },
                        UpdateShardCountError::Shrinking { current, target },
                        UpdateShardCountError::TargetLimit { target, limit },
                        UpdateShardCountError::ShardLimit { current, limit, requested },
                        UpdateShardCountError::TooOften { until }] {
            outcome_reads_back::<UpdateShardCount>(&Err(rejected));
        }
        outcome_reads_back::<ContinueScaling>(&Ok(RoundBegun { round }));
        for rejected in [ContinueScalingError::NotBootstrapped,
                        ContinueScalingError::FeatureLevel { cluster, needed },
                        ContinueScalingError::NoStream { uid }, ContinueScalingError::NotInProgress { request },
                        ContinueScalingError::Round { round }, ContinueScalingError::Steps { reason }] {
            outcome_reads_back::<ContinueScaling>(&Err(rejected));
        }
    }

    #[test]
    fn every_outcome_of_carrying_out_reshards_reads_back(ids in any::<[u64; 2]>(), levels in any::<[u16; 2]>(),
                                                         numbers in any::<[u32; 2]>(), shard in shard_id(),
                                                         until in time(), wide in any::<u128>()) {
        let ([cluster, needed], uid, request) = (levels, StreamUid(ids[0]), RequestId(wide));
        let ([open, target], round) = (numbers, MapVersion(ids[1]));
        let recorded = Recorded { version: round };
        outcome_reads_back::<SealParents>(&Ok(recorded));
        for rejected in [SealParentsError::NotBootstrapped, SealParentsError::FeatureLevel { cluster, needed },
                        SealParentsError::NoStream { uid }, SealParentsError::NotInProgress { round }] {
            outcome_reads_back::<SealParents>(&Err(rejected));
        }
        outcome_reads_back::<CommitReshard>(&Ok(recorded));
        for rejected in [CommitReshardError::NotBootstrapped, CommitReshardError::FeatureLevel { cluster, needed },
                        CommitReshardError::NoStream { uid }, CommitReshardError::NotInProgress { round },
                        CommitReshardError::Preparing { round }, CommitReshardError::Missing { shard },
                        CommitReshardError::NotAParent { shard }, CommitReshardError::Time { at: until }] {
            outcome_reads_back::<CommitReshard>(&Err(rejected));
        }
        outcome_reads_back::<AbortReshard>(&Ok(recorded));
        for rejected in [AbortReshardError::NotBootstrapped, AbortReshardError::FeatureLevel { cluster, needed },
                        AbortReshardError::NoStream { uid }, AbortReshardError::NotInProgress { request },
                        AbortReshardError::Sealing { round }] {
            outcome_reads_back::<AbortReshard>(&Err(rejected));
        }
        outcome_reads_back::<FinishScaling>(&Ok(recorded));
        for rejected in [FinishScalingError::NotBootstrapped, FinishScalingError::FeatureLevel { cluster, needed },
                        FinishScalingError::NoStream { uid }, FinishScalingError::NotInProgress { request },
                        FinishScalingError::Round { round }, FinishScalingError::TargetNotReached { open, target }] {
            outcome_reads_back::<FinishScaling>(&Err(rejected));
        }
        outcome_reads_back::<RemoveShards>(&Ok(recorded));
        for rejected in [RemoveShardsError::NotBootstrapped, RemoveShardsError::FeatureLevel { cluster, needed },
                        RemoveShardsError::NoStream { uid }, RemoveShardsError::NoShard { shard },
                        RemoveShardsError::NotClosed { shard }, RemoveShardsError::Kept { shard, until }] {
            outcome_reads_back::<RemoveShards>(&Err(rejected));
        }
    }

    #[test]
    fn commands_of_retentions_and_their_outcomes_read_back(ids in any::<[u64; 3]>(), levels in any::<[u16; 2]>(),
                                                           spans in any::<[u64; 2]>(), status in status(),
                                                           raises in any::<bool>(), wide in any::<u128>()) {
        let (uid, change, recorded) = (StreamUid(ids[0]), MapVersion(ids[1]), Recorded { version: MapVersion(ids[2]) });
        let [cluster, needed] = levels;
        let [least, most] = spans.map(Duration::from_millis);
        let direction = if raises { RetentionDirection::Increase } else { RetentionDirection::Decrease };
        command_reads_back(&SetRetention { uid, retention: least, direction, request: RequestId(wide) });
        command_reads_back(&FinishRetention { uid, change });
        outcome_reads_back::<SetRetention>(&Ok(recorded));
        for rejected in [SetRetentionError::NotBootstrapped, SetRetentionError::FeatureLevel { cluster, needed },
                        SetRetentionError::NoStream { uid }, SetRetentionError::Status { status },
                        SetRetentionError::Bounds { min: least, max: most },
                        SetRetentionError::BelowCurrent { current: most },
                        SetRetentionError::AboveCurrent { current: least }] {
            outcome_reads_back::<SetRetention>(&Err(rejected));
        }
        command_reads_back(&UpdateMaxRecordSize { uid, max_record_bytes: ids[2], request: RequestId(wide) });
        outcome_reads_back::<UpdateMaxRecordSize>(&Ok(recorded));
        for rejected in [UpdateMaxRecordSizeError::NotBootstrapped,
                        UpdateMaxRecordSizeError::FeatureLevel { cluster, needed },
                        UpdateMaxRecordSizeError::NoStream { uid }, UpdateMaxRecordSizeError::Status { status },
                        UpdateMaxRecordSizeError::Bounds { min: ids[0], max: ids[1] }] {
            outcome_reads_back::<UpdateMaxRecordSize>(&Err(rejected));
        }
        outcome_reads_back::<FinishRetention>(&Ok(recorded));
        for rejected in [FinishRetentionError::NotBootstrapped,
                        FinishRetentionError::FeatureLevel { cluster, needed },
                        FinishRetentionError::NoStream { uid }, FinishRetentionError::NotInProgress { change }] {
            outcome_reads_back::<FinishRetention>(&Err(rejected));
        }
    }

    #[test]
    fn consumer_commands_rows_and_outcomes_read_back(ids in any::<[u64; 3]>(), numbers in any::<[u32; 2]>(), wide in any::<u128>(),
                                                    name in name(), now in time(), status in status(),
                                                    levels in any::<[u16; 2]>(), calls in 0usize..4) {
        let ([cluster, needed], [current, limit], request) = (levels, numbers, RequestId(wide));
        let (uid, id, name) = (StreamUid(ids[0]), MapVersion(ids[1]), ConsumerName::new(name.as_str()).expect("valid"));
        let changed = ConsumerChanged { version: MapVersion(ids[2]), created: now };
        row_reads_back(&Consumer { id, name: name.clone(), created: now, tags: Tags::new() });
        row_reads_back(&ConsumerCalls { recent: vec![ConsumerCall { request, changed }; calls] });
        command_reads_back(&RegisterConsumer { uid, name: name.clone(), now, consumer_limit: limit, request });
        command_reads_back(&DeregisterConsumer { uid, name, id, request });
        outcome_reads_back::<RegisterConsumer>(&Ok(changed));
        for rejected in [RegisterConsumerError::NotBootstrapped,
                        RegisterConsumerError::FeatureLevel { cluster, needed },
                        RegisterConsumerError::NoStream { uid }, RegisterConsumerError::Status { status },
                        RegisterConsumerError::Exists { created: now },
                        RegisterConsumerError::Limit { current, limit }] {
            outcome_reads_back::<RegisterConsumer>(&Err(rejected));
        }
        outcome_reads_back::<DeregisterConsumer>(&Ok(changed));
        for rejected in [DeregisterConsumerError::NotBootstrapped,
                        DeregisterConsumerError::FeatureLevel { cluster, needed },
                        DeregisterConsumerError::NoStream { uid }, DeregisterConsumerError::NoConsumer { id }] {
            outcome_reads_back::<DeregisterConsumer>(&Err(rejected));
        }
    }

    #[test]
    fn any_bytes_are_read_or_rejected_without_panic(bytes in proptest::collection::vec(any::<u8>(), 0..80),
                                                   kind in 1u8..=64) {
        let framed: bytes::Bytes = [&[COMMAND_VERSION, kind], &bytes[..]].concat().into();
        let mut catalog = Catalog::default();
        let _ = catalog.apply(1, &framed, &mut Vec::new());
        let _ = Catalog::load([(bytes.clone().into(), framed)].into_iter());
        let key: bytes::Bytes = [&[kind], &bytes[..]].concat().into();
        let _ = Catalog::load([(key, bytes.into())].into_iter());
    }
}

#[test]
fn the_outcome_of_another_command_is_rejected() {
    let outcome = encode_outcome::<ActivateStream>(&Ok(StreamActivated { version: MapVersion(1) }));
    assert_eq!(
        FinishDeleteStream::decode_outcome(&outcome),
        Err(DecodeError::Invalid { what: "outcome of this command" })
    );
}

#[test]
fn a_command_of_another_version_or_kind_stops_the_node_and_changes_nothing() {
    let mut world = super::world::World::bootstrapped();
    let before = world.catalog.clone();
    let version = UnknownCommand::Version { found: 2, known: 1 };
    assert_eq!(version.to_string(), "catalog command has version 2, this build knows version 1: upgrade this node");
    assert_eq!(world.apply_bytes(&vec![2, 1].into()), Err(version));
    let known = CommandKind::ALL.map(|kind| kind as u8);
    assert!(known.is_sorted_by(|one, next| one < next), "every kind has a byte of its own: {known:?}");
    let kind = UnknownCommand::Kind { version: 1, found: 99, known: known[known.len() - 1] };
    assert_eq!(world.apply_bytes(&vec![1, 99, 0].into()), Err(kind));
    assert_eq!(world.apply_bytes(&vec![1].into()), Err(UnknownCommand::Short { bytes: 1, known: 1 }));
    let (kind, reason) = (CommandKind::ActivateStream, DecodeError::Truncated { missing: 7 });
    assert_eq!(world.apply_bytes(&vec![1, 5, 0].into()), Err(UnknownCommand::Malformed { version: 1, kind, reason }));
    assert_eq!(world.catalog, before);
}
