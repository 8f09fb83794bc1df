//! Records a member's zone.

use crate::cluster::node::{Node, Zone};
use crate::codec::fields;
use crate::command::Command;
use crate::commands::CommandKind;
use crate::commands::checks::{Gated, check_incarnation, find_node};
use crate::commands::errors::command_errors;
use crate::edit::Edit;
use crate::recorded::Recorded;
use anabranch_types::{Incarnation, NodeId};

/// Sent by a member at each start, after `RegisterNode` or `UpdateNode`, whose layouts have no zone. Idempotent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribeNode {
    pub node: NodeId,
    /// Identifies the node's data directory.
    pub incarnation: Incarnation,
    /// The zone from its configuration.
    pub zone: Zone,
}

fields!(DescribeNode { node, incarnation, zone });

command_errors! {
    DescribeNodeError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoNode,
        4 => Incarnation,
    }
}

impl Command for DescribeNode {
    const KIND: CommandKind = CommandKind::DescribeNode;
    type Output = Recorded;
    type Error = DescribeNodeError;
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
