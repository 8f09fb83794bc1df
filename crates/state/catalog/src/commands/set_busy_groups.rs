//! Records the groups that new shards should avoid.

use crate::codec::fields;
use crate::command::Command;
use crate::commands::CommandKind;
use crate::commands::checks::{Gated, NoGroup};
use crate::commands::errors::command_errors;
use crate::edit::Edit;
use crate::recorded::Recorded;
use anabranch_types::GroupId;
use std::collections::BTreeSet;

/// Proposed by the usage controller when [`crate::busy_groups`] changes. Measurements reach the placement of shards
/// only through this command, so that applying a log gives the same placement on every replica. Idempotent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SetBusyGroups {
    /// All busy groups. They replace the recorded ones.
    pub groups: BTreeSet<GroupId>,
}

fields!(SetBusyGroups { groups });

command_errors! {
    SetBusyGroupsError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        /// Only data groups can be busy.
        3 => NoGroup,
    }
}

impl Command for SetBusyGroups {
    const KIND: CommandKind = CommandKind::SetBusyGroups;
    type Output = Recorded;
    type Error = SetBusyGroupsError;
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
