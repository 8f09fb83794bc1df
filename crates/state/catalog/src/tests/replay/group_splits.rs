//! Splits and retirements among all the commands that they meet. Every entry is followed by a check of the invariants.

use super::*;

/// For each kind of command: the hash of its results, and the tags of its outcomes.
const RECORDED: [(CommandKind, u64, &[u8]); 5] = [
    (CommandKind::BeginSplit, 0x7b99_0230_eb13_4362, &[0, 1, 2, 3, 5, 6, 7, 8, 9, 10]),
    (CommandKind::CommitSplit, 0x797d_86e1_4cfa_e983, &[0, 1, 2, 11]),
    (CommandKind::CancelSplit, 0x7b35_0fab_4b71_bf00, &[0, 1, 2, 11]),
    (CommandKind::RetireGroup, 0xb89e_9c0e_7031_e974, &[0, 1, 2, 3, 4, 6]),
    (CommandKind::SetBalancing, 0xbef6_f1a5_8146_cbd9, &[0, 1, 2]),
];

impl Writer {
    pub(super) fn group_change(&mut self, kind: CommandKind, map: &ShardMap) -> Bytes {
        let (group, replica) = self.replica(map);
        let pending = map.splits().map(|split| (split.child.id, split.recovered_in));
        let (child, recovered_in) = self.one_of(&Vec::from_iter(pending.chain([(group, 0)])));
        let generation = map.recovery(group).map_or(0, |recovery| recovery.generation);
        match kind {
            CommandKind::BeginSplit => BeginSplit { parent: group, shards: self.shards_of(group, map) }.encode(),
            CommandKind::CommitSplit => CommitSplit { child, recovered_in }.encode(),
            CommandKind::CancelSplit => {
                CancelSplit { child, recovered_in, reason: "slow".to_owned(), now: self.now() }.encode()
            }
            CommandKind::RetireGroup => RetireGroup { group }.encode(),
            CommandKind::SetBalancing => SetBalancing { is_paused: self.below(2) == 0 }.encode(),
            CommandKind::BeginRecovery => {
                let lost_nodes = [self.directory(map).0].into();
                let groups = [(group, [self.directory(map).0].into())].into();
                BeginRecovery { generation: map.generation() + 1, lost_nodes, groups }.encode()
            }
            CommandKind::SurvivorStopped => {
                SurvivorStopped { group, generation, replica, end: LogEnd::default() }.encode()
            }
            CommandKind::ResumeGroup => ResumeGroup { group, generation, newest_arrival: None }.encode(),
            _ => unreachable!("no recorded log has {kind:?}"),
        }
    }

    /// About half of the group's shards, and occasionally an arbitrary one.
    fn shards_of(&mut self, group: GroupId, map: &ShardMap) -> BTreeSet<(StreamUid, ShardId)> {
        let mut chosen = BTreeSet::new();
        for stream in map.streams() {
            let half = stream.shards().iter().filter(|shard| shard.group == group && self.below(2) == 0);
            chosen.extend(half.map(|shard| (stream.stream.uid, shard.id)));
        }
        if self.below(10) == 0 {
            chosen.insert((StreamUid(self.id(6)), ShardId(self.below(4))));
        }
        chosen
    }
}

#[test]
fn a_log_of_group_splits_replays_to_its_recorded_results() {
    let writer = Writer { chance: 0x9b05_688c_2b3e_6c1f, first_levels: &[18, 19, 19, 19, 19, 19], levels: &[19] };
    let own = RECORDED.map(|(kind, ..)| kind);
    let frequent = [
        CommandKind::Bootstrap,
        CommandKind::ActivateStream,
        CommandKind::BeginSplit,
        CommandKind::ReplicaJoined,
        CommandKind::SurvivorStopped,
        CommandKind::ResumeGroup,
    ];
    let others = [
        CommandKind::MoveReplica,
        CommandKind::SetRetention,
        CommandKind::FinishRetention,
        CommandKind::RebalanceStream,
        CommandKind::SetBusyGroups,
        CommandKind::BeginRecovery,
    ];
    let basic = &CommandKind::ALL[..RECORDED_BELOW_LEVEL_FIVE.len() + RECORDED_RESHARDS.len()];
    let kinds = [basic, &own, &others, &frequent.repeat(5)].concat();
    let given = given(writer, &kinds, 4 * ENTRIES).into_iter().filter(|(kind, ..)| own.contains(kind));
    let given: Vec<_> = given.map(|(kind, hash, outcomes)| (kind, hash, Vec::from_iter(outcomes))).collect();
    let recorded = RECORDED.map(|(kind, hash, outcomes)| (kind, hash, outcomes.to_vec()));
    assert!(given == recorded, "{given:x?}");
}
