//! Removes a data group that holds no shards, or a coordination group that failed before its first write.

use crate::cluster::group::Group;
use crate::commands::checks::{Gated, check_not_splitting, check_settled, find_group};
use crate::commands::declare::{command, command_errors};
use crate::edit::Edit;
use crate::feature_level::DISCARD_LEVEL;
use crate::recorded::Recorded;
use crate::shard_map::{COPIES, ShardMap};
use anabranch_types::GroupId;
use std::collections::BTreeSet;

command! {
    /// Proposed by the placement controller. The group leaves the map at once, and its nodes then delete their
    /// replicas. Idempotent.
    #[derive(Copy)]
    pub struct RetireGroup -> Result<Recorded, RetireGroupError> {
        pub group: GroupId,
    }
}

command_errors! {
    RetireGroupError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoGroup,
        4 => Changing,
        5 => Splitting,
        /// It holds or awaits shards, is being recovered, is the last available data group, or is of another kind.
        #[error("group {group} is still needed")]
        6 => Needed {
            group: GroupId,
        },
    }
}

impl ShardMap {
    /// Whether [`RetireGroup`] would remove the group.
    pub fn may_retire(&self, group: GroupId) -> bool {
        self.unused(group).is_ok()
    }

    /// Whether `group` lacks both replicas and a majority, and holds nothing. It may retire during a membership change,
    /// which it cannot finish. The groups of a fenced node are left to the operator's recovery.
    pub fn may_discard(&self, group: &Group) -> bool {
        !self.is_available(group.id) && self.is_expendable(group)
    }

    /// Whether [`ShardMap::may_discard`] holds once the catalog records `group` as unavailable.
    pub fn is_expendable(&self, group: &Group) -> bool {
        self.is_new_and_empty(group) && (self.unwritten_group == Some(group.id) || self.has_alternative(group.id))
    }

    /// Whether [`ShardMap::is_expendable`] holds once another data group is available.
    pub fn is_new_and_empty(&self, group: &Group) -> bool {
        group.members().count() < COPIES
            && self.nodes().all(|node| node.feature_level >= DISCARD_LEVEL)
            && group.voters().all(|voter| !self.is_fenced(voter.node))
            && self.split_of(group.id).is_none()
            && !self.is_recovering(group.id)
            && (self.unwritten_group == Some(group.id) || !self.has_content(group.id))
    }

    fn unused(&self, id: GroupId) -> Result<&Group, RetireGroupError> {
        let group = find_group(self, id)?;
        if self.may_discard(group) {
            return Ok(group);
        }
        check_not_splitting(self, id)?;
        check_settled(group)?;
        if self.is_needed(id) { Err(RetireGroupError::Needed { group: id }) } else { Ok(group) }
    }

    fn is_needed(&self, id: GroupId) -> bool {
        self.has_content(id) || !self.has_alternative(id)
    }

    fn has_content(&self, id: GroupId) -> bool {
        !self.is_data_group(id)
            || self.holds_shards(id)
            || self.hidden_streams().any(|stream| stream.groups().contains(&id))
            || self.changing_streams().any(|stream| stream.moves().iter().any(|(_, target)| *target == id))
            || self.is_recovering(id)
    }

    fn has_alternative(&self, id: GroupId) -> bool {
        self.data_groups().any(|other| other.id != id && self.is_available(other.id))
    }
}

impl Gated for RetireGroup {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, RetireGroupError> {
        let id = self.group;
        if edit.catalog().has_retired(id) {
            return Ok(edit.recorded());
        }

        let map = edit.catalog().shard_map();
        let group = map.unused(id)?;

        let own = BTreeSet::from([id]);
        if map.is_aged(id) {
            edit.put_aged_groups(&map.aged_groups - &own);
        }
        if map.busy_groups.contains(&id) {
            edit.put_busy_groups(&map.busy_groups - &own);
        }
        if map.unavailable_groups.contains(&id) {
            edit.put_unavailable_groups(&map.unavailable_groups - &own);
        }
        for uid in map.pending_drops.keys() {
            edit.change_pending_drop(*uid, |groups| groups.retain(|other| *other != id));
        }
        if map.recovery(id).is_some() {
            edit.change_recovery(|recovery| drop(recovery.groups.remove(&id)));
        }

        edit.change_groups(|changes| {
            changes.cancelled.remove(&id);
            changes.retire(group);
        });
        edit.remove_group(id);
        Ok(edit.recorded())
    }
}
