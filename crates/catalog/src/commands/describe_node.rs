//! Records where a member stands.

use crate::cluster::node::{Node, Zone};
use crate::codec::fields;
use crate::command::Command;
use crate::commands::CommandKind;
use crate::commands::checks::{Gated, check_incarnation, find_node};
use crate::commands::errors::command_errors;
use crate::edit::Edit;
use crate::recorded::Recorded;
use anabranch_types::{Incarnation, NodeId};

/// Asked for by a member at each start, after `RegisterNode` or `UpdateNode`, whose layouts are
/// older than zones. May be repeated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribeNode {
    /// The member.
    pub node: NodeId,
    /// Of its directory, as registered.
    pub incarnation: Incarnation,
    /// Where it stands, from its configuration.
    pub zone: Zone,
}

fields!(DescribeNode { node, incarnation, zone });

command_errors! {
    /// The member stays as it was recorded.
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
