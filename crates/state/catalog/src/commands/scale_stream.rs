//! Starts to scale a stream under custom limits.

use crate::codec::fields;
use crate::command::Command;
use crate::commands::CommandKind;
use crate::commands::checks::Gated;
use crate::commands::update_shard_count::{UpdateShardCount, UpdateShardCountError};
use crate::edit::Edit;
use crate::stream::reshard::ReshardBegun;
use crate::stream::scaling_rules::ScalingRules;

/// Proposed for UpdateShardCount if the limits differ from AWS's. Otherwise the gateway uses [`UpdateShardCount`],
/// which older nodes support.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScaleStream {
    pub call: UpdateShardCount,
    /// The limits to apply.
    pub rules: ScalingRules,
}

fields!(ScaleStream { call, rules });

impl Command for ScaleStream {
    const KIND: CommandKind = CommandKind::ScaleStream;
    type Output = ReshardBegun;
    type Error = UpdateShardCountError;
}

impl Gated for ScaleStream {
    fn change(self, edit: &mut Edit<'_>) -> Result<ReshardBegun, UpdateShardCountError> {
        self.call.begin(edit, self.rules)
    }
}
