//! Creates the group that holds tables and consumer groups.

use crate::cluster::group::{Group, Replica, ReplicaState};
use crate::commands::checks::{Gated, check_active, find_node};
use crate::commands::declare::command;
use crate::commands::{CreateGroupError, GroupCreated};
use crate::edit::Edit;
use crate::feature_level::DISCARD_LEVEL;
use anabranch_types::NodeId;

command! {
    /// Proposed by the placement controller, or by a gateway on first use. The group starts with one member and gets
    /// more like a data group, but never gets shards. If the group exists, the command returns it.
    #[derive(Copy)]
    pub struct CreateCoordinationGroup -> Result<GroupCreated, CreateGroupError> {
        /// An active node for the first member.
        pub node: NodeId,
    }
}

impl Gated for CreateCoordinationGroup {
    fn change(self, edit: &mut Edit<'_>) -> Result<GroupCreated, CreateGroupError> {
        let map = edit.catalog().shard_map();
        if let Some(group) = map.coordination_group() {
            return Ok(GroupCreated { group });
        }
        check_active(find_node(&map, self.node)?)?;
        let replica = Replica { id: edit.take_replica_id(), node: self.node, state: ReplicaState::Member };
        let group = edit.take_group_id();
        edit.put_coordination_group(Group { id: group, replicas: vec![replica], replacement: None });
        if edit.catalog().feature_level() >= DISCARD_LEVEL && !edit.catalog().map.is_replicated(group) {
            edit.put_unwritten_group(group);
        }
        Ok(GroupCreated { group })
    }
}
