//! Records the groups that new shards should avoid.

use crate::commands::checks::{Gated, NoGroup};
use crate::commands::declare::{command, command_errors};
use crate::edit::Edit;
use crate::recorded::Recorded;
use anabranch_types::GroupId;
use std::collections::BTreeSet;

command! {
    /// Proposed by the usage controller when [`crate::busy_groups`] changes. Measurements reach the placement of shards
    /// only through this command, so that applying a log gives the same placement on every replica. Idempotent.
    pub struct SetBusyGroups -> Result<Recorded, SetBusyGroupsError> {
        /// All busy groups. They replace the recorded ones.
        pub groups: BTreeSet<GroupId>,
    }
}

command_errors! {
    SetBusyGroupsError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        /// Only data groups can be busy.
        3 => NoGroup,
    }
}

impl Gated for SetBusyGroups {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, SetBusyGroupsError> {
        let catalog = edit.catalog();
        if let Some(&group) = self.groups.iter().find(|group| !catalog.shard_counts.open_by_group.contains_key(*group))
        {
            return Err(NoGroup { group }.into());
        }
        if self.groups != *catalog.map.busy_groups() {
            edit.put_busy_groups(self.groups);
        }
        Ok(edit.recorded())
    }
}
