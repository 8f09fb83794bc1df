//! Starts to scale a stream under custom limits.

use crate::commands::checks::Gated;
use crate::commands::declare::command;
use crate::commands::update_shard_count::{UpdateShardCount, UpdateShardCountError};
use crate::edit::Edit;
use crate::stream::reshard::ReshardBegun;
use crate::stream::scaling_rules::ScalingRules;

command! {
    /// Proposed for UpdateShardCount if the limits differ from AWS's. Otherwise the gateway uses [`UpdateShardCount`],
    /// which older nodes support.
    pub struct ScaleStream -> Result<ReshardBegun, UpdateShardCountError> {
        pub call: UpdateShardCount,
        /// The limits to apply.
        pub rules: ScalingRules,
    }
}

impl Gated for ScaleStream {
    fn change(self, edit: &mut Edit<'_>) -> Result<ReshardBegun, UpdateShardCountError> {
        self.call.begin(edit, self.rules)
    }
}
