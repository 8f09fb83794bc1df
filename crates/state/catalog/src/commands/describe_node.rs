//! Records a member's zone.

use crate::cluster::node::{Node, Zone};
use crate::commands::checks::{Gated, check_incarnation, find_node};
use crate::commands::declare::{command, command_errors};
use crate::edit::Edit;
use crate::recorded::Recorded;
use anabranch_types::{Incarnation, NodeId};

command! {
    /// Sent by a member at each start, after `RegisterNode` or `UpdateNode`, whose layouts have no zone. Idempotent.
    pub struct DescribeNode -> Result<Recorded, DescribeNodeError> {
        pub node: NodeId,
        /// Identifies the node's data directory.
        pub incarnation: Incarnation,
        /// The zone from its configuration.
        pub zone: Zone,
    }
}

command_errors! {
    DescribeNodeError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoNode,
        4 => Incarnation,
    }
}

impl Gated for DescribeNode {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, DescribeNodeError> {
        let map = edit.catalog().shard_map();
        let current = find_node(&map, self.node)?;
        check_incarnation(current, self.incarnation)?;
        if current.zone != self.zone {
            edit.put_node(Node { zone: self.zone, ..current.clone() });
        }
        Ok(edit.recorded())
    }
}
