//! Records whether a member enforces the shard limits.

use crate::codec::{fields, variants};
use crate::command::Command;
use crate::commands::checks::{Gated, check_incarnation, find_node};
use crate::commands::{CommandKind, DescribeNodeError};
use crate::edit::Edit;
use crate::recorded::Recorded;
use anabranch_types::{Incarnation, NodeId};

/// Whether a node enforces the shard limits in the groups that it leads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeLimits {
    /// Also assumed of a node that has not reported yet.
    Off,
    Enforced,
}

variants!(NodeLimits { 1 => Off {}, 2 => Enforced {} });

/// Sent by a member whose configuration differs from the catalog. The setting reaches the placement of shards only
/// through this command, so that applying a log gives the same placement on every replica. Idempotent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SetNodeLimits {
    pub node: NodeId,
    /// Identifies the node's data directory.
    pub incarnation: Incarnation,
    pub limits: NodeLimits,
}

fields!(SetNodeLimits { node, incarnation, limits });

impl Command for SetNodeLimits {
    const KIND: CommandKind = CommandKind::SetNodeLimits;
    type Output = Recorded;
    type Error = DescribeNodeError;
}

impl Gated for SetNodeLimits {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, DescribeNodeError> {
        check_incarnation(find_node(&edit.catalog().map, self.node)?, self.incarnation)?;
        edit.put_node_limits(self.node, self.limits);
        Ok(edit.recorded())
    }
}
