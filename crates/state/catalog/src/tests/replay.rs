//! Replaying a log must give the outcomes and rows that it gave when it was written (D15).
//!
//! The logs come from fixed seeds, and their hashes are recorded here. A different hash means that replicas of two
//! builds would diverge, so a changed rule needs a new feature level. A new kind of command gets new logs, which keeps
//! the existing hashes unchanged.

use super::world::*;
use crate::*;
use anabranch_types::*;
use bytes::Bytes;
use std::collections::BTreeSet;
use std::num::NonZeroU32;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

mod group_splits;

const LOGS: usize = 64;
const ENTRIES: usize = 300;

/// For each kind of command, ordered by its byte: the hash of its results, and its number of error variants, all of
/// which occur.
const RECORDED_BELOW_LEVEL_FIVE: [(CommandKind, u64, u8); 18] = [
    (CommandKind::Bootstrap, 0x1243_0c04_57e5_a3a8, 3),
    (CommandKind::RegisterNode, 0xd849_7d9a_52a0_9e15, 4),
    (CommandKind::UpdateNode, 0x6401_ddf8_d41b_85b0, 4),
    (CommandKind::CreateStream, 0x035f_a7cf_af01_5641, 5),
    (CommandKind::ActivateStream, 0x1058_909d_f6f6_b731, 2),
    (CommandKind::BeginDeleteStream, 0x9fea_eb46_94bb_008d, 1),
    (CommandKind::FinishDeleteStream, 0xb701_7f53_772c_3eb6, 2),
    (CommandKind::RotateTokenKey, 0x406c_9959_2892_18dc, 2),
    (CommandKind::AddReplica, 0x023b_48d8_6112_9e72, 7),
    (CommandKind::PromoteReplica, 0x6601_afb6_7af4_007b, 7),
    (CommandKind::ReplicaJoined, 0xef49_be98_ecfc_3baf, 5),
    (CommandKind::RemoveReplica, 0x3647_1965_b731_fde5, 7),
    (CommandKind::ReplicaLeft, 0xd3f6_bc54_0fee_8798, 5),
    (CommandKind::ForgetReplica, 0x4c7c_b7a8_ce59_a75d, 5),
    (CommandKind::SetNodeState, 0x8662_dfa8_acfb_31e9, 6),
    (CommandKind::DescribeNode, 0x4b0e_f523_0896_2922, 4),
    (CommandKind::RemoveNode, 0x8c94_d8a1_9ddb_6aee, 5),
    (CommandKind::CreateGroup, 0xe663_3d5b_d69b_b2de, 5),
];

/// The same for commands that split and merge.
const RECORDED_RESHARDS: [(CommandKind, u64, u8); 8] = [
    (CommandKind::BeginReshard, 0xe123_0e6f_87d3_bef5, 6),
    (CommandKind::UpdateShardCount, 0xd343_c94d_ce70_f905, 10),
    (CommandKind::ContinueScaling, 0x3ea3_85d5_2bc2_f3d3, 6),
    (CommandKind::SealParents, 0x301b_8c66_75c9_803e, 4),
    (CommandKind::CommitReshard, 0x46d7_efbd_9fdb_e9d6, 8),
    (CommandKind::AbortReshard, 0x127f_27f0_7154_37eb, 5),
    (CommandKind::FinishScaling, 0xc7ee_4e8e_4dd0_7707, 6),
    (CommandKind::RemoveShards, 0x9c5a_821f_4575_4053, 6),
];

/// The same for commands that change settings.
const RECORDED_SETTINGS: [(CommandKind, u64, u8); 3] = [
    (CommandKind::SetRetention, 0x5796_1535_e702_64df, 7),
    (CommandKind::FinishRetention, 0xef7a_342a_f5fd_f3d0, 4),
    (CommandKind::UpdateMaxRecordSize, 0x1add_55aa_6723_2044, 5),
];

/// The same for commands about consumers.
const RECORDED_CONSUMERS: [(CommandKind, u64, u8); 2] = [
    (CommandKind::RegisterConsumer, 0xb230_112b_2df6_b5fa, 6),
    (CommandKind::DeregisterConsumer, 0x5ed9_ff75_5840_6979, 4),
];
/// The same for commands about tags of consumers.
const RECORDED_CONSUMER_TAGS: [(CommandKind, u64, u8); 2] = [
    (CommandKind::RegisterTaggedConsumer, 0x2e45_876e_44c6_18b1, 7),
    (CommandKind::TagConsumer, 0x2b60_9030_c155_94f6, 6),
];
/// The same for commands about tags.
const RECORDED_TAGS: [(CommandKind, u64, u8); 2] =
    [(CommandKind::TagStream, 0xade0_aad4_a1e8_cace, 5), (CommandKind::UntagStream, 0x1bc7_ded0_1dd2_0001, 4)];

/// The same for commands about modes.
const RECORDED_MODES: [(CommandKind, u64, u8); 3] = [
    (CommandKind::CreateOnDemandStream, 0x8786_f37f_f3a2_4302, 5),
    (CommandKind::UpdateStreamMode, 0x2188_ab73_64f0_47f3, 7),
    (CommandKind::UpdateWarmThroughput, 0x9067_6314_833f_9db3, 6),
];

/// The same for commands about metrics of shards and about accounts.
const RECORDED_MONITORING: [(CommandKind, u64, u8); 2] = [
    (CommandKind::SetShardMetrics, 0x5e92_b906_ba71_3145, 4),
    (CommandKind::UpdateAccountSettings, 0x8441_f0d2_127a_6e9d, 2),
];

/// The same for UpdateShardCount with another quota.
const RECORDED_SCALING: [(CommandKind, u64, u8); 1] = [(CommandKind::ScaleStream, 0x6f06_f1df_78db_8715, 10)];
/// The same for commands about policies.
const RECORDED_POLICIES: [(CommandKind, u64, u8); 2] =
    [(CommandKind::SetPolicy, 0x8061_06a3_5528_0507, 6), (CommandKind::RemovePolicy, 0x35cc_bf06_9446_3fe2, 5)];

/// The same for commands about encryption, but for the limit of data keys, which no short log reaches.
const RECORDED_ENCRYPTION: [(CommandKind, u64, u8); 3] = [
    (CommandKind::StartStreamEncryption, 0x547d_d112_fe8f_eec6, 5),
    (CommandKind::StopStreamEncryption, 0xb44a_b24c_a363_3ec1, 5),
    (CommandKind::RotateDataKey, 0xf1a5_1160_e4af_750f, 4),
];

/// The same for replica moves, and for the rule that the last active node stays active.
const RECORDED_MOVES: [(CommandKind, u64, u8); 2] =
    [(CommandKind::SetNodeState, 0x341c_aeb0_7de1_ceea, 7), (CommandKind::MoveReplica, 0x06dc_4181_d2e7_e9fe, 10)];

/// The same for restores of chosen streams, their cancellation and the time of the last backup, with their outcomes.
const RECORDED_RESTORES: [(CommandKind, u64, &[u8]); 5] = [
    (CommandKind::FinishRestore, 0xad0a_a4d8_2b70_de1c, &[0, 1, 4, 5]),
    (CommandKind::BeginStreamRestore, 0xcc08_0e6d_e7d5_de20, &[0, 1, 2, 4, 5, 6]),
    (CommandKind::AdoptStream, 0xe50c_b82a_8467_9adc, &[0, 1, 2, 5]),
    (CommandKind::CancelRestore, 0xfa82_010a_5c21_d8af, &[0, 1, 2, 5]),
    (CommandKind::RecordBackup, 0xd04d_765f_f742_9216, &[0, 1, 2]),
];

/// Node states to choose from, repeated by weight.
const NODE_STATES: [NodeState; 5] =
    [NodeState::Active, NodeState::Active, NodeState::Draining, NodeState::Decommissioning, NodeState::Lost];

/// The commands that create and delete the streams that other commands use.
const LIVES_OF_STREAMS: [CommandKind; 5] = [
    CommandKind::Bootstrap,
    CommandKind::CreateStream,
    CommandKind::ActivateStream,
    CommandKind::BeginDeleteStream,
    CommandKind::FinishDeleteStream,
];

/// Generates commands over few names and ids, so that most refer to something that exists.
struct Writer {
    /// xorshift64.
    chance: u64,
    /// Feature levels for bootstraps and joining nodes, repeated by weight.
    first_levels: &'static [u16],
    levels: &'static [u16],
}

impl Writer {
    fn below(&mut self, count: u32) -> u32 {
        self.chance ^= self.chance << 13;
        self.chance ^= self.chance >> 7;
        self.chance ^= self.chance << 17;
        (self.chance % u64::from(count)) as u32
    }

    fn id(&mut self, count: u32) -> u64 {
        u64::from(self.below(count))
    }

    fn one_of<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len() as u32) as usize]
    }

    fn incarnation(&mut self) -> Incarnation {
        Incarnation(u128::from(self.below(12)) + 10)
    }

    /// A member's id and incarnation, occasionally invalid.
    fn directory(&mut self, map: &ShardMap) -> (NodeId, Incarnation) {
        let members: Vec<_> = map.nodes().map(|node| (node.id, node.incarnation)).collect();
        match self.below(10) {
            0 => (NodeId(self.id(20)), self.incarnation()),
            _ if members.is_empty() => (NodeId(1), self.incarnation()),
            1 => (self.one_of(&members).0, self.incarnation()),
            _ => self.one_of(&members),
        }
    }

    /// A replica and its group, occasionally invalid.
    fn replica(&mut self, map: &ShardMap) -> (GroupId, ReplicaId) {
        let of = |group: &Group| group.replicas.iter().map(|own| (group.id, own.id)).collect::<Vec<_>>();
        let replicas: Vec<_> = map.groups().flat_map(of).collect();
        if replicas.is_empty() || self.below(10) == 0 {
            return (GroupId(self.below(6)), ReplicaId(self.id(60)));
        }
        self.one_of(&replicas)
    }

    fn addresses(&mut self) -> NodeAddresses {
        let peer = self.one_of(&["", "a:1", "b:1", "c:1", "d:1", "e:1", "f:1", "g:1", "h:1"]);
        NodeAddresses::new(peer, "").expect("valid")
    }

    /// A level that most builds in the log support.
    fn feature_level(&mut self) -> u16 {
        self.one_of(self.levels)
    }

    fn now(&mut self) -> Timestamp {
        START.plus(Duration::from_secs(self.id(3_000)))
    }

    fn entry(&mut self, kind: CommandKind, map: &ShardMap) -> Bytes {
        let (node, incarnation) = self.directory(map);
        let (group, replica) = self.replica(map);
        let (uid, account) = (StreamUid(self.id(12)), ACCOUNT);
        let name = stream_name(self.one_of(&["a", "b", "c"]));
        match kind {
            CommandKind::Bootstrap => {
                let (node, feature_level) = (NodeId(self.id(5)), self.one_of(self.first_levels));
                Bootstrap { node, feature_level, ..bootstrap(self.below(4)) }.encode()
            }
            CommandKind::RegisterNode => {
                let (incarnation, addresses) = (self.incarnation(), self.addresses());
                RegisterNode { incarnation, addresses, feature_level: self.feature_level(), now: self.now() }.encode()
            }
            CommandKind::UpdateNode => {
                let (addresses, feature_level) = (self.addresses(), self.feature_level());
                UpdateNode { node, incarnation, addresses, feature_level }.encode()
            }
            CommandKind::CreateStream => self.create(name).encode(),
            CommandKind::ActivateStream => ActivateStream { uid }.encode(),
            CommandKind::BeginDeleteStream => BeginDeleteStream { account, name }.encode(),
            CommandKind::BeginDeleteStreamByUid => BeginDeleteStreamByUid { uid }.encode(),
            CommandKind::FinishDeleteStream => FinishDeleteStream { uid }.encode(),
            CommandKind::RotateTokenKey => {
                RotateTokenKey { secret: TokenSecret::new([self.below(6) as u8; 32]), now: self.now() }.encode()
            }
            CommandKind::AddReplica => AddReplica { group, node }.encode(),
            CommandKind::PromoteReplica => PromoteReplica { group, replica }.encode(),
            CommandKind::ReplicaJoined => ReplicaJoined { group, replica }.encode(),
            CommandKind::RemoveReplica => RemoveReplica { group, replica }.encode(),
            CommandKind::ReplicaLeft => ReplicaLeft { group, replica }.encode(),
            CommandKind::ForgetReplica => ForgetReplica { group, replica }.encode(),
            CommandKind::CreateCoordinationGroup => CreateCoordinationGroup { node }.encode(),
            CommandKind::MoveReplica => MoveReplica { group, replica, node }.encode(),
            CommandKind::RebalanceStream => {
                let moves = vec![ShardMove { shard: ShardId(self.below(4)), group }];
                RebalanceStream { uid, moves, request: RequestId(self.chance.into()) }.encode()
            }
            CommandKind::SetBusyGroups => SetBusyGroups { groups: BTreeSet::from([group]) }.encode(),
            CommandKind::SetNodeState => {
                let state = self.one_of(&NODE_STATES);
                SetNodeState { node, incarnation, state }.encode()
            }
            CommandKind::DescribeNode => {
                let zone = Zone::new(self.one_of(&["", "x", "y"])).expect("valid");
                DescribeNode { node, incarnation, zone }.encode()
            }
            CommandKind::RemoveNode => RemoveNode { node }.encode(),
            CommandKind::CreateGroup => {
                let there = map.groups().count() as u32;
                CreateGroup { node, known: there.saturating_sub(1 + self.below(2)) }.encode()
            }
            _ => self.stream_change(kind, map),
        }
    }

    fn stream_change(&mut self, kind: CommandKind, map: &ShardMap) -> Bytes {
        match kind {
            CommandKind::BeginReshard
            | CommandKind::UpdateShardCount
            | CommandKind::ContinueScaling
            | CommandKind::SealParents
            | CommandKind::CommitReshard
            | CommandKind::AbortReshard
            | CommandKind::FinishScaling
            | CommandKind::RemoveShards => self.reshard(kind, map),
            CommandKind::SetRetention | CommandKind::FinishRetention | CommandKind::UpdateMaxRecordSize => {
                self.setting(kind, map)
            }
            CommandKind::RegisterConsumer | CommandKind::DeregisterConsumer => self.consumer(kind, map),
            CommandKind::RegisterTaggedConsumer | CommandKind::TagConsumer => self.consumer(kind, map),
            CommandKind::TagStream | CommandKind::UntagStream => self.tag(kind, map),
            CommandKind::CreateOnDemandStream | CommandKind::UpdateStreamMode | CommandKind::UpdateWarmThroughput => {
                self.capacity(kind, map)
            }
            CommandKind::SetPolicy | CommandKind::RemovePolicy => self.policy(kind, map),
            CommandKind::StartStreamEncryption | CommandKind::StopStreamEncryption | CommandKind::RotateDataKey => {
                self.encryption(kind, map)
            }
            CommandKind::SetShardMetrics | CommandKind::UpdateAccountSettings | CommandKind::ScaleStream => {
                self.control_plane(kind, map)
            }
            _ => self.restore(kind, map),
        }
    }

    /// A command of a restore, usually of the latest one.
    fn restore(&mut self, kind: CommandKind, map: &ShardMap) -> Bytes {
        let (backup, name) = (self.one_of(&["x", "x", "y"]).to_owned(), self.one_of(&["a", "b", "c"]));
        let generation = map.restore().map_or(0, |restore| restore.generation);
        match kind {
            CommandKind::BeginStreamRestore => {
                let streams = BTreeSet::from([(ACCOUNT, stream_name(name))]);
                BeginStreamRestore { backup, generation: generation + self.one_of(&[0, 1, 1]), streams }.encode()
            }
            CommandKind::AdoptStream => {
                let mut source = World::bootstrapped();
                let uid = source.active(name, 1 + self.below(3), self.now());
                AdoptStream { image: Image::of_stream(&source.stream(uid)), retention_min: Duration::ZERO }.encode()
            }
            CommandKind::FinishRestore => FinishRestore { backup }.encode(),
            CommandKind::CancelRestore => {
                let stage = self.one_of(&[RestoreStage::Cancelling, RestoreStage::Cancelled, RestoreStage::Finished]);
                CancelRestore { generation, stage }.encode()
            }
            CommandKind::RecordBackup => RecordBackup { began: self.now() }.encode(),
            _ => self.group_change(kind, map),
        }
    }

    fn control_plane(&mut self, kind: CommandKind, map: &ShardMap) -> Bytes {
        match kind {
            CommandKind::ScaleStream => {
                let call = self.reshard(CommandKind::UpdateShardCount, map);
                let calls_per_day = self.one_of(&[0, 0, 0, 1, 2]);
                // Double, half and 10,000.
                let rules: [u8; 16] = [0, 0, 0, calls_per_day, 0, 0, 0, 2, 0, 0, 0, 2, 0, 0, 0x27, 0x10];
                [&[1, kind as u8], &call[2..], &rules].concat().into()
            }
            CommandKind::UpdateAccountSettings => {
                let commitment =
                    self.one_of(&[CommitmentChange::Begin, CommitmentChange::Begin, CommitmentChange::End]);
                let account = self.one_of(&[ACCOUNT, AccountId::parse("000000000042").expect("twelve digits")]);
                let now = self.now().plus(Duration::from_secs(self.one_of(&[0, 90_000])));
                let request = RequestId(u128::from(self.below(200)));
                UpdateAccountSettings { account, commitment, now, request }.encode()
            }
            _ => self.metrics(map),
        }
    }

    /// A metrics command for one of a few streams.
    fn metrics(&mut self, map: &ShardMap) -> Bytes {
        let streams: Vec<_> = map.streams().map(|stream| stream.stream.uid).collect();
        let uid =
            if streams.is_empty() || self.below(10) == 0 { StreamUid(self.id(40)) } else { self.one_of(&streams) };
        let metrics = ShardMetrics::from_bits(self.below(128) as u8).expect("seven bits");
        let direction = self.one_of(&[MetricsChange::Enable, MetricsChange::Disable]);
        SetShardMetrics { uid, metrics, direction, request: RequestId(u128::from(self.below(200))) }.encode()
    }

    /// A reshard command for one of a few streams, usually its valid next step.
    fn reshard(&mut self, kind: CommandKind, map: &ShardMap) -> Bytes {
        let streams: Vec<_> = map.streams().cloned().collect();
        let stream =
            if streams.is_empty() { None } else { Some(streams[self.below(streams.len() as u32) as usize].clone()) };
        let known = stream.as_ref().filter(|_| self.below(20) > 0);
        let uid = known.map_or_else(|| StreamUid(self.id(40)), |stream| stream.stream.uid);
        let round = known.and_then(|stream| stream.round()).filter(|_| self.below(10) > 0);
        let (id, request) = round
            .map_or((MapVersion(self.id(9)), RequestId(u128::from(self.below(30)))), |round| (round.id, round.request));
        let request = known
            .and_then(|stream| stream.scaling())
            .filter(|_| self.below(10) > 0)
            .map_or(request, |scaling| scaling.request);
        let (now, shard_limit) = (self.now(), self.one_of(&[9, 40, 40]));
        match kind {
            CommandKind::BeginReshard => {
                let request = RequestId(self.chance.into());
                BeginReshard { uid, steps: self.steps(known), now, shard_limit, request }.encode()
            }
            CommandKind::UpdateShardCount => {
                let request = RequestId(self.chance.into());
                let open = known.map_or(4, |stream| stream.open_count());
                let target =
                    self.one_of(&[open, open * 2, open.div_ceil(2), open + 1, open * 2 + 1, open / 3 + 1, 10_001]);
                let target = NonZeroU32::new(target).expect("from 1");
                UpdateShardCount { uid, target, now, shard_limit, request }.encode()
            }
            CommandKind::ContinueScaling => {
                let target =
                    known.and_then(|stream| stream.scaling()).and_then(|scaling| NonZeroU32::new(scaling.target));
                let planned = known.zip(target).map(|(stream, target)| scaling_steps(stream.open_shards(), target));
                let steps = planned.filter(|_| self.below(10) > 0).unwrap_or_else(|| self.steps(known));
                ContinueScaling { uid, request, steps, now }.encode()
            }
            CommandKind::SealParents => SealParents { uid, round: id }.encode(),
            CommandKind::CommitReshard => self.commit(uid, id, known, now).encode(),
            CommandKind::AbortReshard => AbortReshard { uid, request }.encode(),
            CommandKind::FinishScaling => FinishScaling { uid, request }.encode(),
            _ => {
                let now = now.plus(Duration::from_secs(self.one_of(&[0, 90_000])));
                let all = known.map_or(0, |stream| stream.stream.next_shard.0) + 1;
                let shards = known.map(|stream| stream.expired_shards(now)).filter(|_| self.below(3) > 0);
                let shards = shards.unwrap_or_else(|| vec![ShardId(self.below(all)), ShardId(self.below(all))]);
                RemoveShards { uid, shards, now }.encode()
            }
        }
    }

    /// A settings command for one of a few streams, usually a valid one.
    fn setting(&mut self, kind: CommandKind, map: &ShardMap) -> Bytes {
        let streams: Vec<_> = map.streams().map(|stream| stream.stream.clone()).collect();
        let known = streams.get(self.below(streams.len() as u32 + 1) as usize);
        let uid = known.map_or_else(|| StreamUid(self.id(40)), |stream| stream.uid);
        if kind == CommandKind::FinishRetention {
            let last = known.map_or(MapVersion(self.id(9)), |stream| stream.retention_changes.last);
            return FinishRetention { uid, change: MapVersion(last.0 + self.one_of(&[0, 0, 0, 1])) }.encode();
        }
        if kind == CommandKind::UpdateMaxRecordSize {
            let kib = self.one_of(&[1_023, 1_024, 2_048, 10_240, 10_241]);
            let request = RequestId(u128::from(self.below(200)));
            return UpdateMaxRecordSize { uid, max_record_bytes: kib << 10, request }.encode();
        }
        let hours = self.one_of(&[23, 24, 25, 48, 48, 8_760, 8_761]);
        let direction =
            self.one_of(&[RetentionDirection::Increase, RetentionDirection::Increase, RetentionDirection::Decrease]);
        let request = RequestId(u128::from(self.below(200)));
        SetRetention { uid, retention: Duration::from_secs(hours * 3_600), direction, request }.encode()
    }

    /// A consumer command over a few streams and names.
    fn consumer(&mut self, kind: CommandKind, map: &ShardMap) -> Bytes {
        let streams: Vec<_> = map.streams().cloned().collect();
        let stream = if streams.is_empty() { None } else { streams.get(self.below(streams.len() as u32) as usize) };
        let stream = stream.filter(|_| self.below(20) > 0);
        let uid = stream.map_or_else(|| StreamUid(self.id(40)), |stream| stream.stream.uid);
        let name = ConsumerName::new(self.one_of(&["a", "b", "c", "d"])).expect("valid");
        let (request, now) = (RequestId(self.below(400).into()), self.now());
        if kind == CommandKind::RegisterConsumer {
            return RegisterConsumer { uid, name, now, consumer_limit: 3, request }.encode();
        }
        if kind == CommandKind::RegisterTaggedConsumer {
            let consumer = RegisterConsumer { uid, name, now, consumer_limit: 3, request };
            return RegisterTaggedConsumer { consumer, tags: tags(0..self.one_of(&[0, 1, 9, 50, 51])) }.encode();
        }
        let known = stream.and_then(|stream| stream.consumer(&name)).filter(|_| self.below(5) > 0);
        let id = known.map_or_else(|| MapVersion(self.id(9)), |consumer| consumer.id);
        if kind == CommandKind::TagConsumer {
            let tags = tags(self.tag_numbers());
            let adds = self.one_of(&[true, true, false]);
            let change =
                if adds { TagChange::Add { tags } } else { TagChange::Remove { keys: tags.into_keys().collect() } };
            return TagConsumer { uid, name, id, change, request }.encode();
        }
        DeregisterConsumer { uid, name, id, request }.encode()
    }

    /// Usually few tags, occasionally enough to exceed the limit.
    fn tag_numbers(&mut self) -> Range<u32> {
        let first = self.below(60);
        first..first + self.one_of(&[0, 1, 2, 9, 40])
    }

    /// An encryption command, frequent enough to hit the daily limit.
    fn encryption(&mut self, kind: CommandKind, map: &ShardMap) -> Bytes {
        let streams: Vec<_> = map.streams().cloned().collect();
        let known = streams.get(self.below(streams.len() as u32 + 1) as usize);
        let uid = known.map_or_else(|| StreamUid(self.id(40)), |stream| stream.stream.uid);
        let master = KmsKeyId::new(self.one_of(&["alias/a", "b"])).expect("valid");
        let wrapped = WrappedKey { master: master.clone(), bytes: vec![self.below(256) as u8; 3] };
        let (now, request) = (self.now(), RequestId(u128::from(self.below(400))));
        match kind {
            CommandKind::StartStreamEncryption => StartStreamEncryption { uid, master, wrapped, now, request }.encode(),
            CommandKind::StopStreamEncryption => StopStreamEncryption { uid, now, request }.encode(),
            _ => {
                let sealing = known.and_then(|stream| stream.active_key()).map_or(DataKeyId(1), |sealing| sealing.key);
                let replaced = DataKeyId(sealing.0 + self.one_of(&[0, 0, 0, 1]));
                RotateDataKey { uid, replaced, wrapped, now }.encode()
            }
        }
    }

    /// A tag command, with enough keys to hit the limit.
    fn tag(&mut self, kind: CommandKind, map: &ShardMap) -> Bytes {
        let streams: Vec<_> = map.streams().map(|stream| stream.stream.uid).collect();
        let uid =
            if streams.is_empty() || self.below(10) == 0 { StreamUid(self.id(40)) } else { self.one_of(&streams) };
        let request = RequestId(u128::from(self.below(200)));
        let numbers = self.tag_numbers();
        match kind {
            CommandKind::TagStream => TagStream { uid, tags: tags(numbers), request }.encode(),
            _ => UntagStream { uid, keys: tags(numbers).into_keys().collect(), request }.encode(),
        }
    }

    /// A policy command for a stream, or for a current or deregistered consumer.
    fn policy(&mut self, kind: CommandKind, map: &ShardMap) -> Bytes {
        let streams: Vec<_> = map.streams().cloned().collect();
        let place = self.below(streams.len().max(1) as u32) as usize;
        let stream = streams.get(place).filter(|_| self.below(10) > 0);
        let uid = stream.map_or_else(|| StreamUid(self.id(40)), |stream| stream.stream.uid);
        let consumer = stream.and_then(|stream| stream.consumers().next()).map(|consumer| consumer.id);
        let other = Some(MapVersion(self.id(90)));
        let consumer = self.one_of(&[None, None, consumer, consumer, other]);
        let request = RequestId(u128::from(self.below(200)));
        let bytes = self.one_of(&[0, 1, 40, 40, 20_001]);
        match kind {
            CommandKind::SetPolicy => SetPolicy { uid, consumer, text: "x".repeat(bytes), request }.encode(),
            _ => RemovePolicy { uid, consumer, request }.encode(),
        }
    }

    /// A capacity command, over enough streams to hit the on-demand limit.
    fn capacity(&mut self, kind: CommandKind, map: &ShardMap) -> Bytes {
        let streams: Vec<_> = map.streams().map(|stream| stream.stream.uid).collect();
        let uid =
            if streams.is_empty() || self.below(10) == 0 { StreamUid(self.id(40)) } else { self.one_of(&streams) };
        let (request, warm_mibps) = (RequestId(self.below(400).into()), self.one_of(&[0, 5, 9, 10_240, 10_241]));
        match kind {
            CommandKind::CreateOnDemandStream => {
                let name = stream_name(self.one_of(&["a", "b", "c", "d", "e"]));
                let stream = CreateStream { shard_limit: 40, ..self.create(name) };
                CreateOnDemandStream { stream, warm_mibps, stream_limit: 2 }.encode()
            }
            CommandKind::UpdateStreamMode => {
                let mode = self.one_of(&StreamMode::ALL);
                let (warm_mibps, now) = ((self.below(3) == 0).then_some(warm_mibps), self.now());
                let (stream_limit, changes_per_day) = (2, 2);
                UpdateStreamMode { uid, mode, warm_mibps, now, stream_limit, changes_per_day, request }.encode()
            }
            _ => UpdateWarmThroughput { uid, warm_mibps, request }.encode(),
        }
    }

    /// Steps that usually name open, adjacent shards.
    fn steps(&mut self, stream: Option<&Arc<StreamMap>>) -> Vec<ReshardStep> {
        let open: Vec<Shard> = stream.map_or_else(Vec::new, |stream| stream.open_shards().copied().collect());
        let wild = ShardId(self.below(30));
        let mut steps = Vec::new();
        for _ in 0..self.one_of(&[0, 1, 1, 1, 1, 2]) {
            let place = self.below(open.len().max(1) as u32) as usize;
            let near = place.saturating_sub(1 + self.below(8) as usize / 7);
            let id = |place: usize| open.get(place).map_or(wild, |shard| shard.id);
            let parent = if self.below(12) == 0 { wild } else { id(place) };
            let middle = open.get(place).map_or(0, |shard| shard.range.start().0 / 2 + shard.range.end().0 / 2);
            steps.push(match self.below(3) {
                0 => ReshardStep::Merge { parent, adjacent: id(near) },
                1 => ReshardStep::Split { parent, at: HashKey(middle) },
                _ => ReshardStep::Split { parent, at: HashKey(self.one_of(&[1, middle, middle, u128::MAX])) },
            });
        }
        steps
    }

    fn commit(
        &mut self,
        uid: StreamUid,
        round: MapVersion,
        stream: Option<&Arc<StreamMap>>,
        now: Timestamp,
    ) -> CommitReshard {
        let parents = stream.and_then(|stream| stream.round()).map(|round| round.parents()).unwrap_or_default();
        let shard = |id| stream.and_then(|stream| stream.shard(id));
        let closed = now.plus(Duration::from_millis(self.id(3_000)));
        let endings = parents.into_iter().filter_map(shard).map(|parent| Ending { epoch: parent.epoch(), closed });
        let mut endings: Vec<Ending> = endings.collect();
        match self.below(12) {
            0 => drop(endings.pop()),
            1 => endings.extend(endings.first().copied()),
            _ => {}
        }
        let now = if self.below(12) == 0 { Timestamp::from_millis(u64::MAX) } else { now };
        CommitReshard { uid, round, endings, now }
    }

    fn create(&mut self, name: StreamName) -> CreateStream {
        let shards = self.one_of(&[1, 2, 3, 4, 20_001]);
        let now = if self.below(12) == 0 { Timestamp::from_millis(u64::MAX) } else { self.now() };
        let request = RequestId(u128::from(self.below(3)));
        CreateStream { name, shard_limit: 9, request, ..create("x", shards, now) }
    }
}

/// FNV-1a, continued from `hash`.
fn add(hash: &mut u64, bytes: &[u8]) {
    for byte in (bytes.len() as u64).to_be_bytes().iter().chain(bytes) {
        *hash = (*hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    }
}

type ReplayResult = Vec<(CommandKind, u64, BTreeSet<u8>)>;

/// Hashes the results of each kind in generated logs. `kinds` is repeated by weight.
fn given(mut writer: Writer, kinds: &[CommandKind], entries: usize) -> ReplayResult {
    let mut given: ReplayResult =
        CommandKind::ALL.into_iter().map(|kind| (kind, 0xcbf2_9ce4_8422_2325, BTreeSet::new())).collect();
    for _ in 0..LOGS {
        let mut world = World::default();
        for _ in 0..entries {
            let kind = writer.one_of(kinds);
            let entry = writer.entry(kind, &world.catalog.shard_map());
            let outcome = world.apply_bytes(&entry).expect("a command of this build");
            let of_kind = given.iter_mut().find(|(of, ..)| *of == kind);
            let (_, hash, outcomes) = of_kind.expect("every kind has an entry");
            add(hash, &outcome);
            for mutation in &world.mutations {
                match mutation {
                    RowMutation::Put { key, value } => [key, value].map(|bytes| add(hash, bytes)),
                    RowMutation::Delete { key } => [key, &Bytes::new()].map(|bytes| add(hash, bytes)),
                };
            }
            outcomes.insert(if outcome[2] == 0 { 0 } else { outcome[3] });
        }
    }
    given
}

fn compare(given: &[(CommandKind, u64, BTreeSet<u8>)], recorded: &[(CommandKind, u64, u8)]) {
    let differing: Vec<String> = given
        .iter()
        .zip(recorded)
        .filter(|((kind, hash, outcomes), (recorded, hash_recorded, error_count))| {
            (kind, hash) != (recorded, hash_recorded) || !outcomes.iter().copied().eq(0..=*error_count)
        })
        .map(|((kind, hash, outcomes), _)| format!("{kind:?} gave {hash:#018x} and errors {outcomes:?}"))
        .collect();
    assert!(differing.is_empty(), "{differing:#?}");
    assert_eq!(given.len(), recorded.len());
}

#[test]
fn a_log_replays_to_its_recorded_results() {
    let writer = Writer { chance: 0x9e37_79b9_7f4a_7c15, first_levels: &[1, 1, 2, 3], levels: &[1, 2, 3, 3, 3, 4] };
    let kinds = &CommandKind::ALL[..RECORDED_BELOW_LEVEL_FIVE.len()];
    compare(&given(writer, kinds, ENTRIES)[..kinds.len()], &RECORDED_BELOW_LEVEL_FIVE);
}

#[test]
fn a_log_of_reshards_replays_to_its_recorded_results() {
    let writer = Writer { chance: 0x2545_f491_4f6c_dd1d, first_levels: &[4, 5, 5, 5, 5], levels: &[5] };
    let first = RECORDED_BELOW_LEVEL_FIVE.len();
    let reshards = &CommandKind::ALL[first..first + RECORDED_RESHARDS.len()];
    let others = [
        CommandKind::Bootstrap,
        CommandKind::RegisterNode,
        CommandKind::UpdateNode,
        CommandKind::CreateGroup,
        CommandKind::AddReplica,
        CommandKind::ReplicaJoined,
        CommandKind::CreateStream,
        CommandKind::ActivateStream,
        CommandKind::BeginDeleteStream,
        CommandKind::FinishDeleteStream,
    ];
    let kinds = [&others[..], &reshards.repeat(12)].concat();
    compare(&given(writer, &kinds, 5 * ENTRIES)[first..first + reshards.len()], &RECORDED_RESHARDS);
}

#[test]
fn a_log_of_settings_replays_to_its_recorded_results() {
    let writer = Writer { chance: 0x6a09_e667_f3bc_c909, first_levels: &[5, 6, 6, 6], levels: &[6] };
    let settings = RECORDED_SETTINGS.map(|(kind, ..)| kind);
    let others = [
        CommandKind::Bootstrap,
        CommandKind::CreateStream,
        CommandKind::ActivateStream,
        CommandKind::BeginDeleteStream,
        CommandKind::FinishDeleteStream,
        CommandKind::BeginReshard,
        CommandKind::SealParents,
        CommandKind::CommitReshard,
    ];
    let kinds = [&others[..], &settings.repeat(4)].concat();
    let mut given = given(writer, &kinds, ENTRIES);
    given.retain(|(kind, ..)| settings.contains(kind));
    compare(&given, &RECORDED_SETTINGS);
}

#[test]
fn a_log_of_consumers_replays_to_its_recorded_results() {
    let writer = Writer { chance: 0x6a09_e667_f3bc_c909, first_levels: &[5, 6, 6, 6, 6], levels: &[6] };
    let consumers = RECORDED_CONSUMERS.map(|(kind, ..)| kind);
    let others = [
        CommandKind::Bootstrap,
        CommandKind::CreateStream,
        CommandKind::ActivateStream,
        CommandKind::BeginDeleteStream,
        CommandKind::FinishDeleteStream,
    ];
    let kinds = [&others[..], &consumers.repeat(12)].concat();
    let mut given = given(writer, &kinds, ENTRIES);
    given.retain(|(kind, ..)| consumers.contains(kind));
    compare(&given, &RECORDED_CONSUMERS);
}

#[test]
fn a_log_of_tagged_consumers_replays_to_its_recorded_results() {
    let writer = Writer { chance: 0x6a09_e667_f3bc_c909, first_levels: &[6, 7, 7, 7, 7], levels: &[7] };
    let tagging = RECORDED_CONSUMER_TAGS.map(|(kind, ..)| kind);
    let others = [CommandKind::ActivateStream, CommandKind::DeregisterConsumer];
    let kinds = [&LIVES_OF_STREAMS[..], &others, &tagging.repeat(8)].concat();
    let mut given = given(writer, &kinds, ENTRIES);
    given.retain(|(kind, ..)| tagging.contains(kind));
    compare(&given, &RECORDED_CONSUMER_TAGS);
}

#[test]
fn a_log_of_tags_replays_to_its_recorded_results() {
    let writer = Writer { chance: 0x9e37_79b9_7f4a_7c15, first_levels: &[5, 6, 6, 6, 6], levels: &[6] };
    let tagging = RECORDED_TAGS.map(|(kind, ..)| kind);
    let others = [
        CommandKind::Bootstrap,
        CommandKind::RegisterNode,
        CommandKind::UpdateNode,
        CommandKind::CreateStream,
        CommandKind::ActivateStream,
        CommandKind::BeginDeleteStream,
        CommandKind::FinishDeleteStream,
    ];
    let kinds = [&others[..], &tagging.repeat(8)].concat();
    let gave = given(writer, &kinds, ENTRIES);
    let of_tags: Vec<_> = gave.into_iter().filter(|(kind, ..)| tagging.contains(kind)).collect();
    compare(&of_tags, &RECORDED_TAGS);
}

#[test]
fn a_log_of_metrics_and_accounts_replays_to_its_recorded_results() {
    let writer = Writer { chance: 0xbb67_ae85_84ca_a73b, first_levels: &[6, 7, 7, 7, 7], levels: &[7] };
    let monitoring = RECORDED_MONITORING.map(|(kind, ..)| kind);
    let kinds = [&LIVES_OF_STREAMS[..], &monitoring.repeat(8)].concat();
    let mut given = given(writer, &kinds, ENTRIES);
    given.retain(|(kind, ..)| monitoring.contains(kind));
    compare(&given, &RECORDED_MONITORING);
}

#[test]
fn a_log_of_scalings_replays_to_its_recorded_results() {
    let writer = Writer { chance: 0x3c6e_f372_fe94_f82b, first_levels: &[6, 7, 7, 7, 7], levels: &[7] };
    let reshards = [
        CommandKind::ScaleStream,
        CommandKind::ContinueScaling,
        CommandKind::SealParents,
        CommandKind::CommitReshard,
        CommandKind::AbortReshard,
        CommandKind::FinishScaling,
    ];
    let kinds = [&LIVES_OF_STREAMS[..], &reshards.repeat(8)].concat();
    let mut given = given(writer, &kinds, 5 * ENTRIES);
    given.retain(|(kind, ..)| *kind == CommandKind::ScaleStream);
    compare(&given, &RECORDED_SCALING);
}

#[test]
fn a_log_of_policies_replays_to_its_recorded_results() {
    let writer = Writer { chance: 0x3c6e_f372_fe94_f82b, first_levels: &[6, 7, 7, 7, 7], levels: &[7] };
    let policies = RECORDED_POLICIES.map(|(kind, ..)| kind);
    let consumers = [CommandKind::RegisterConsumer, CommandKind::RegisterConsumer, CommandKind::DeregisterConsumer];
    let kinds = [&LIVES_OF_STREAMS[..], &consumers, &policies.repeat(8)].concat();
    let mut given = given(writer, &kinds, ENTRIES);
    given.retain(|(kind, ..)| policies.contains(kind));
    compare(&given, &RECORDED_POLICIES);
}

#[test]
fn a_log_of_encryption_replays_to_its_recorded_results() {
    let writer = Writer { chance: 0x9e37_79b9_7f4a_7c15, first_levels: &[6, 7, 7, 7, 7], levels: &[7] };
    let encryption = RECORDED_ENCRYPTION.map(|(kind, ..)| kind);
    let kinds = [&LIVES_OF_STREAMS[..], &encryption.repeat(12)].concat();
    let mut given = given(writer, &kinds, ENTRIES);
    given.retain(|(kind, ..)| encryption.contains(kind));
    compare(&given, &RECORDED_ENCRYPTION);
}

#[test]
fn a_log_of_modes_replays_to_its_recorded_results() {
    let writer = Writer { chance: 0x6a09_e667_f3bc_c909, first_levels: &[6, 7, 7, 7, 7], levels: &[7] };
    let modes = RECORDED_MODES.map(|(kind, ..)| kind);
    let kinds = [&LIVES_OF_STREAMS[..], &[CommandKind::ActivateStream], &modes.repeat(4)].concat();
    let mut given = given(writer, &kinds, ENTRIES);
    given.retain(|(kind, ..)| modes.contains(kind));
    compare(&given, &RECORDED_MODES);
}

#[test]
fn a_log_of_moves_replays_to_its_recorded_results() {
    let writer = Writer { chance: 0x3c6e_f372_fe94_f82b, first_levels: &[1, 7, 8, 8, 8, 8], levels: &[8] };
    let moves = RECORDED_MOVES.map(|(kind, ..)| kind);
    let others = [
        CommandKind::Bootstrap,
        CommandKind::RegisterNode,
        CommandKind::AddReplica,
        CommandKind::ReplicaJoined,
        CommandKind::RemoveReplica,
        CommandKind::ReplicaLeft,
        CommandKind::ForgetReplica,
    ];
    let kinds = [&others[..], &moves.repeat(2)].concat();
    let mut given = given(writer, &kinds, ENTRIES);
    given.retain(|(kind, ..)| moves.contains(kind));
    compare(&given, &RECORDED_MOVES);
}

#[test]
fn a_log_of_restores_replays_to_its_recorded_results() {
    let writer = Writer { chance: 0x510e_527f_ade6_82d1, first_levels: &[12, 13, 13, 13, 13], levels: &[13] };
    let restores = RECORDED_RESTORES.map(|(kind, ..)| kind);
    // Clients cannot delete a hidden stream, because gateways do not find its uid.
    let others = [CommandKind::Bootstrap, CommandKind::CreateStream, CommandKind::FinishDeleteStream];
    let kinds = [&others[..], &restores, &[CommandKind::AdoptStream]].concat();
    let given = given(writer, &kinds, ENTRIES).into_iter().filter(|(kind, ..)| restores.contains(kind));
    let given: Vec<_> = given.map(|(kind, hash, outcomes)| (kind, hash, Vec::from_iter(outcomes))).collect();
    let recorded = RECORDED_RESTORES.map(|(kind, hash, outcomes)| (kind, hash, outcomes.to_vec()));
    assert!(given == recorded, "{given:x?}");
}
