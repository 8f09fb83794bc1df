//! Records a member's roles and name.

use crate::cluster::node::{Node, NodeName};
use crate::cluster::roles::NodeRoles;
use crate::commands::DescribeNodeError;
use crate::commands::checks::{Gated, check_incarnation, find_node};
use crate::commands::declare::command;
use crate::edit::Edit;
use crate::recorded::Recorded;
use anabranch_types::{Incarnation, NodeId};

command! {
    /// Sent by a member at each start. Idempotent. Placement then moves away the replicas and votes for which the node
    /// lacks the role.
    pub struct LabelNode -> Result<Recorded, DescribeNodeError> {
        pub node: NodeId,
        /// Identifies the node's data directory.
        pub incarnation: Incarnation,
        /// The roles from its configuration.
        pub roles: NodeRoles,
        /// The name from its configuration.
        pub name: NodeName,
    }
}

impl Gated for LabelNode {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, DescribeNodeError> {
        let map = edit.catalog().shard_map();
        let current = find_node(&map, self.node)?;
        check_incarnation(current, self.incarnation)?;
        let changed = Node { roles: self.roles, name: self.name, ..current.clone() };
        if changed != *current {
            edit.put_node(changed);
        }
        Ok(edit.recorded())
    }
}
