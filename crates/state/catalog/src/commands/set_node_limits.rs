//! Records whether a member enforces the shard limits.

use crate::commands::DescribeNodeError;
use crate::commands::checks::{Gated, check_incarnation, find_node};
use crate::commands::declare::{command, encoded};
use crate::edit::Edit;
use crate::recorded::Recorded;
use anabranch_types::{Incarnation, NodeId};

encoded! {
    /// Whether a node enforces the shard limits in the groups that it leads.
    #[derive(Copy)]
    pub enum NodeLimits {
        /// Also assumed of a node that has not reported yet.
        1 => Off,
        2 => Enforced,
    }
}

command! {
    /// Sent by a member whose configuration differs from the catalog. The setting reaches the placement of shards only
    /// through this command, so that applying a log gives the same placement on every replica. Idempotent.
    #[derive(Copy)]
    pub struct SetNodeLimits -> Result<Recorded, DescribeNodeError> {
        pub node: NodeId,
        /// Identifies the node's data directory.
        pub incarnation: Incarnation,
        pub limits: NodeLimits,
    }
}

impl Gated for SetNodeLimits {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, DescribeNodeError> {
        check_incarnation(find_node(&edit.catalog().map, self.node)?, self.incarnation)?;
        edit.put_node_limits(self.node, self.limits);
        Ok(edit.recorded())
    }
}
