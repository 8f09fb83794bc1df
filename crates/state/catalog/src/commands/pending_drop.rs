//! Tracks the groups that have yet to drop a deleted stream, so that its name need not wait for them.

use crate::commands::checks::{Gated, NoGroup, NoStream};
use crate::commands::declare::{command, command_errors};
use crate::edit::Edit;
use crate::recorded::Recorded;
use anabranch_types::{GroupId, StreamUid};
use std::collections::BTreeSet;

command! {
    /// Proposed before `FinishDeleteStream` for the unavailable groups that may hold the stream. Idempotent.
    pub struct DeferDrop -> Result<Recorded, PendingDropError> {
        pub uid: StreamUid,
        pub groups: BTreeSet<GroupId>,
    }
}

command! {
    /// Proposed by the outage controller once the group has dropped the stream. Idempotent.
    #[derive(Copy)]
    pub struct FinishDrop -> Result<Recorded, PendingDropError> {
        pub uid: StreamUid,
        pub group: GroupId,
    }
}

command_errors! {
    PendingDropError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        /// Only data groups hold streams.
        3 => NoGroup,
        /// It never did.
        4 => NoStream,
    }
}

impl Gated for DeferDrop {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, PendingDropError> {
        let uid = self.uid;
        let catalog = edit.catalog();
        if let Some(&group) = self.groups.iter().find(|id| !catalog.shard_counts.open_by_group.contains_key(*id)) {
            return Err(NoGroup { group }.into());
        }
        if uid >= catalog.counters.next_stream {
            return Err(NoStream { uid }.into());
        }
        edit.change_pending_drop(uid, |groups| groups.extend(self.groups));
        Ok(edit.recorded())
    }
}

impl Gated for FinishDrop {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, PendingDropError> {
        edit.change_pending_drop(self.uid, |groups| groups.retain(|group| *group != self.group));
        Ok(edit.recorded())
    }
}
