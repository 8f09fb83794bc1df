//! The encoding of the commands and the row of group splits.

use super::*;
use crate::group_changes::GroupChanges;
use proptest::collection::btree_set;

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn commands_rows_and_outcomes_of_group_splits_read_back(
        row in group(), number in any::<u32>(), recovered_in in any::<u8>(), is_paused in any::<bool>(), now in time(),
        reason in "\\PC{0,40}", shards in btree_set((any::<u64>().prop_map(StreamUid), shard_id()), 0..4),
    ) {
        let parent = GroupId(number);
        let child = row.id;
        command_reads_back(&BeginSplit { parent, shards: shards.clone() });
        command_reads_back(&CommitSplit { child, recovered_in });
        command_reads_back(&CancelSplit { child, recovered_in, reason: reason.clone(), now });
        command_reads_back(&RetireGroup { group: parent });
        command_reads_back(&SetBalancing { is_paused });
        outcome_reads_back::<BeginSplit>(&Err(SplitError::Invalid { group: parent, reason: reason.clone() }));
        outcome_reads_back::<CommitSplit>(&Err(SplitError::NotInProgress { child }));
        outcome_reads_back::<RetireGroup>(&Err(RetireGroupError::Needed { group: parent }));
        outcome_reads_back::<AddReplica>(&Err(AddReplicaError::Splitting { group: parent }));
        row_reads_back(&GroupChanges {
            is_paused,
            splits: [(parent, GroupSplit { parent, child: row.clone(), shards, recovered_in })].into(),
            cancelled: [(parent, CancelledSplits { count: number, at: now, reason })].into(),
            retired: [(child, row)].into(),
        });
    }
}
