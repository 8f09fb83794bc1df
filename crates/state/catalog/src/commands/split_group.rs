//! Moves some shards of a data group to a new group on the same nodes.
//!
//! The parent's log decides whether a split happens. The catalog records first the intent, and then that verdict.

use crate::cluster::group::{Group, Replica};
use crate::commands::GroupCreated;
use crate::commands::checks::{
    Gated, check_active, check_not_splitting, check_settled, check_stream_active, find_group, find_node, find_stream,
};
use crate::commands::declare::{command, command_errors};
use crate::commands::recover::halted_recovery;
use crate::edit::Edit;
use crate::group_changes::{CancelledSplits, GroupSplit};
use crate::recorded::Recorded;
use crate::shard_map::ShardMap;
use crate::stream::shard::Shard;
use crate::stream::{StreamMap, StreamStatus};
use anabranch_types::{GroupId, ShardId, StreamUid, Timestamp};
use std::collections::BTreeSet;

command! {
    /// Proposed by the placement controller, or for an operator. Until the split ends, the parent's members are fixed
    /// and the command is idempotent.
    pub struct BeginSplit -> Result<GroupCreated, SplitError> {
        pub parent: GroupId,
        /// Open or closed shards of active streams. At least one of the parent's shards must stay.
        pub shards: BTreeSet<(StreamUid, ShardId)>,
    }
}

command! {
    /// Proposed by the split controller once the parent has given the shards up. Adds the child, and routes them to it.
    #[derive(Copy)]
    pub struct CommitSplit -> Result<Recorded, SplitError> {
        pub child: GroupId,
        /// [`GroupSplit::recovered_in`] from before the verdict was read. A recovery can lose a verdict.
        pub recovered_in: u8,
    }
}

command! {
    /// Proposed by the split controller once the parent has cancelled the split. Retires the child's replicas.
    pub struct CancelSplit -> Result<Recorded, SplitError> {
        pub child: GroupId,
        /// As in [`CommitSplit`].
        pub recovered_in: u8,
        pub reason: String,
        pub now: Timestamp,
    }
}

command_errors! {
    SplitError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoGroup,
        4 => NoNode,
        /// The child's replicas go to active nodes only.
        5 => NodeState,
        6 => Changing,
        7 => Splitting,
        8 => NoStream,
        9 => Status,
        /// The group's state or the choice of shards forbids the split.
        #[error("cannot split group {group}: {reason}")]
        10 => Invalid {
            group: GroupId,
            reason: String,
        },
        /// The split has ended, perhaps through an earlier attempt, or a recovery has outdated the verdict.
        #[error("no split into group {child} awaits this verdict")]
        11 => NotInProgress {
            child: GroupId,
        },
    }
}

fn require(holds: bool, group: GroupId, reason: &str) -> Result<(), SplitError> {
    if holds { Ok(()) } else { Err(SplitError::Invalid { group, reason: reason.to_owned() }) }
}

impl ShardMap {
    /// Whether the cluster may begin a split of the group by itself.
    pub fn may_split(&self, parent: GroupId, now: Timestamp) -> bool {
        self.splittable(parent).is_ok() && !self.is_split_delayed(parent, now)
    }

    /// # Errors
    /// The rejection of a [`BeginSplit`] of this group, whatever its shards.
    pub fn splittable(&self, parent: GroupId) -> Result<&Group, SplitError> {
        let group = find_group(self, parent)?;
        require(self.is_data_group(parent), parent, "it is not a data group")?;
        check_not_splitting(self, parent)?;
        check_settled(group)?;
        require(group.replacement.is_none(), parent, "a replica is moving: wait until it has moved")?;
        let accepts_writes = self.is_available(parent) && !self.is_recovering(parent);
        require(accepts_writes, parent, "it accepts no writes: see `anabranch health`")?;
        for member in group.members() {
            check_active(find_node(self, member.node)?)?;
        }
        Ok(group)
    }
}

impl Gated for BeginSplit {
    fn change(self, edit: &mut Edit<'_>) -> Result<GroupCreated, SplitError> {
        let BeginSplit { parent, shards } = self;
        let map = edit.catalog().shard_map();
        if let Some(begun) = map.split_of(parent).filter(|split| split.shards == shards) {
            return Ok(GroupCreated { group: begun.child.id });
        }
        let group = map.splittable(parent)?;
        for &(uid, id) in &shards {
            let stream = find_stream(edit.catalog(), uid)?;
            let header = &stream.stream;
            check_stream_active(header)?;
            require(!map.is_reserved(header.account, &header.name), parent, "a stream is being restored")?;
            let is_here = stream.shard(id).is_some_and(|shard| shard.group == parent);
            require(is_here, parent, "a chosen shard is not in the group")?;
        }
        let stays = |uid: StreamUid, shard: &Shard| shard.group == parent && !shards.contains(&(uid, shard.id));
        let keeps_one = map.streams().any(|own| own.shards().iter().any(|shard| stays(own.stream.uid, shard)));
        require(keeps_one && !shards.is_empty(), parent, "each half needs a shard")?;

        let id = edit.take_group_id();
        let replicas = group.members().map(|member| Replica { id: edit.take_replica_id(), ..*member }).collect();
        let split = GroupSplit { parent, child: Group { id, replicas, replacement: None }, shards, recovered_in: 0 };
        edit.change_groups(|changes| drop(changes.splits.insert(parent, split)));
        Ok(GroupCreated { group: id })
    }
}

/// A replica that has not learnt of a halt yet can still report a verdict that the best survivor lacks.
fn awaiting_verdict(map: &ShardMap, child: GroupId, recovered_in: u8) -> Result<&GroupSplit, SplitError> {
    map.splits()
        .find(|split| split.child.id == child && split.recovered_in == recovered_in && !map.is_halted(split.parent))
        .ok_or(SplitError::NotInProgress { child })
}

impl Gated for CommitSplit {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, SplitError> {
        let map = edit.catalog().shard_map();
        let split = awaiting_verdict(&map, self.child, self.recovered_in)?;
        require(!split.child.replicas.is_empty(), split.parent, "all replicas of the new group are lost")?;

        edit.put_group(split.child.clone());
        if split.recovered_in > 0 {
            // The child has lost the same nodes as its parent.
            let recovery = halted_recovery(edit, &split.child, split.recovered_in);
            edit.put_group_recovery(self.child, recovery);
        }

        let uids: BTreeSet<StreamUid> = split.shards.iter().map(|(uid, _)| *uid).collect();
        for uid in uids {
            match map.stream(uid).filter(|stream| stream.stream.status != StreamStatus::Deleting) {
                Some(stream) => edit.replace_stream(stream, after_split(stream, split)),
                // The deletion began without the child, and may have reached the parent after the shards had left.
                None => edit.change_pending_drop(uid, |groups| groups.extend([self.child])),
            }
        }

        edit.change_groups(|changes| {
            changes.splits.remove(&split.parent);
            changes.cancelled.remove(&split.parent);
        });
        Ok(edit.recorded())
    }
}

fn after_split(stream: &StreamMap, split: &GroupSplit) -> StreamMap {
    let mut shards = stream.shards().to_vec();
    for shard in shards.iter_mut().filter(|shard| split.shards.contains(&(stream.stream.uid, shard.id))) {
        shard.group = split.child.id;
    }
    stream.with_shards(shards)
}

impl Gated for CancelSplit {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, SplitError> {
        let map = edit.catalog().shard_map();
        let split = awaiting_verdict(&map, self.child, self.recovered_in)?;
        let earlier = map.cancelled_splits(split.parent).filter(|earlier| earlier.is_recent(self.now));
        let count = earlier.map_or(1, |earlier| earlier.count.saturating_add(1));
        edit.change_groups(|changes| {
            changes.splits.remove(&split.parent);
            changes.cancelled.insert(split.parent, CancelledSplits { count, at: self.now, reason: self.reason });
            changes.retire(&split.child);
        });
        Ok(edit.recorded())
    }
}
