//! The state of group splits, of retired groups and of the switch that pauses balancing.
//!
//! Neither the child of a pending split nor a retired group is among [`ShardMap::groups`]. Nothing is routed to them,
//! placed in them or expected of them.

use crate::cluster::group::{Group, Replica, ReplicaState};
use crate::codec::fields;
use crate::rows::{RowKey, encode_value};
use crate::shard_map::ShardMap;
use anabranch_types::{GroupId, ShardId, StreamUid, Timestamp};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The wait after a cancelled split. It doubles with each further one, because every attempt can pause writes.
const BACKOFF_MIN: Duration = Duration::from_secs(5);
const BACKOFF_MAX: Duration = Duration::from_secs(600);
/// An older cancellation is neither reported nor counted.
const CANCELLATION_AGE_MAX: Duration = Duration::from_secs(1_800);

/// The default has no row.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct GroupChanges {
    pub is_paused: bool,
    /// By parent.
    pub splits: BTreeMap<GroupId, GroupSplit>,
    /// By parent.
    pub cancelled: BTreeMap<GroupId, CancelledSplits>,
    pub retired: BTreeMap<GroupId, Group>,
}
fields!(GroupChanges { is_paused, splits, cancelled, retired });

/// A split whose verdict the catalog has not recorded yet. The parent's log decides it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupSplit {
    pub parent: GroupId,
    /// The future group, with a member on each node of the parent.
    pub child: Group,
    /// The shards that go to the child. The set never changes, so it can name shards that were deleted since.
    pub shards: BTreeSet<(StreamUid, ShardId)>,
    /// The generation of the parent's latest recovery during this split, or 0.
    pub recovered_in: u8,
}
fields!(GroupSplit { parent, child, shards, recovered_in });

/// The splits of one group that were cancelled in a row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CancelledSplits {
    pub count: u32,
    /// The time of the latest one.
    pub at: Timestamp,
    /// The cause of the latest one.
    pub reason: String,
}
fields!(CancelledSplits { count, at, reason });

impl CancelledSplits {
    pub fn is_recent(&self, now: Timestamp) -> bool {
        self.age(now) < CANCELLATION_AGE_MAX
    }

    /// A date from a clock that was far ahead must not delay splits until then.
    fn age(&self, now: Timestamp) -> Duration {
        Duration::from_millis(now.as_millis().abs_diff(self.at.as_millis()))
    }

    fn backoff(&self) -> Duration {
        BACKOFF_MIN.saturating_mul(2_u32.saturating_pow(self.count.saturating_sub(1))).min(BACKOFF_MAX)
    }
}

impl GroupChanges {
    /// Lets the nodes of `group` delete their replicas.
    pub fn retire(&mut self, group: &Group) {
        let retired = |replica: &Replica| Replica { state: ReplicaState::Retired, ..*replica };
        let replicas: Vec<Replica> = group.replicas.iter().map(retired).collect();
        if !replicas.is_empty() {
            self.retired.insert(group.id, Group { id: group.id, replicas, replacement: None });
        }
    }

    /// Forgets replicas of retired groups, and each group with its last replica.
    pub fn forget_retired(&mut self, is_gone: impl Fn(GroupId, &Replica) -> bool) {
        self.retired.retain(|id, group| {
            group.replicas.retain(|replica| !is_gone(*id, replica));
            !group.replicas.is_empty()
        });
    }
}

impl ShardMap {
    /// The pending splits, by parent.
    pub fn splits(&self) -> impl Iterator<Item = &GroupSplit> {
        self.group_changes.splits.values()
    }

    pub fn split_of(&self, parent: GroupId) -> Option<&GroupSplit> {
        self.group_changes.splits.get(&parent)
    }

    /// Whether a pending split names a shard of the stream.
    pub fn is_splitting(&self, uid: StreamUid) -> bool {
        self.splits().any(|split| split.shards.range((uid, ShardId(0))..).next().is_some_and(|shard| shard.0 == uid))
    }

    /// `None` once a split of the group has succeeded.
    pub fn cancelled_splits(&self, parent: GroupId) -> Option<&CancelledSplits> {
        self.group_changes.cancelled.get(&parent)
    }

    /// Whether the cluster must wait before it tries again to split the group. An operator need not.
    pub fn is_split_delayed(&self, parent: GroupId, now: Timestamp) -> bool {
        self.cancelled_splits(parent).is_some_and(|cancelled| cancelled.age(now) < cancelled.backoff())
    }

    /// The retired groups and the children of cancelled splits, with the replicas that nodes have yet to delete.
    pub fn retired_groups(&self) -> impl Iterator<Item = &Group> {
        self.group_changes.retired.values()
    }

    pub fn is_balancing_paused(&self) -> bool {
        self.group_changes.is_paused
    }

    pub(crate) fn group_changes_row(&self) -> Option<(Bytes, Bytes)> {
        let changes = &*self.group_changes;
        (*changes != GroupChanges::default()).then(|| (RowKey::GroupChanges.encode(), encode_value(changes)))
    }
}
