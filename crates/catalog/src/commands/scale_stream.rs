//! Begins to bring a stream to another number of shards, by the rules of its proposer.

use crate::codec::fields;
use crate::command::Command;
use crate::commands::CommandKind;
use crate::commands::checks::Gated;
use crate::commands::update_shard_count::{UpdateShardCount, UpdateShardCountError};
use crate::edit::Edit;
use crate::stream::reshard::ReshardBegun;
use crate::stream::scaling_rules::ScalingRules;

/// Proposed for a client's UpdateShardCount where the rules are others than AWS's; with those it is
/// [`UpdateShardCount`], which older nodes know.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScaleStream {
    /// What is asked for.
    pub call: UpdateShardCount,
    /// How far it may go, and how often.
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
