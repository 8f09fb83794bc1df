//! Replaces a data group before its log index outgrows the 40 bits that a sequence number has for it.
//!
//! A split's child and a recovered group continue the index, so only a new shard in a new group starts again.

use crate::commands::checks::{Gated, NoGroup};
use crate::commands::declare::{command, command_errors};
use crate::edit::Edit;
use crate::recorded::Recorded;
use anabranch_types::{Counter, GroupId};

/// A data group is aged from this log index on. At 5,000 entries a second, it accepts puts for three more years.
pub const AGED_LOG_INDEX: u64 = EXHAUSTED_LOG_INDEX / 2;
/// A data group rejects puts from this log index on. The rest is for seals, expiry and queues.
pub const EXHAUSTED_LOG_INDEX: u64 = Counter::LOG_INDEX_MAX / 16 * 15;

command! {
    /// Proposed by the outage controller. New shards avoid the group, and a rebalance moves open shards out of it. The
    /// cluster creates another group, and retires this one once it is empty. Idempotent.
    #[derive(Copy)]
    pub struct MarkAgedGroup -> Result<Recorded, MarkAgedGroupError> {
        pub group: GroupId,
    }
}

command_errors! {
    MarkAgedGroupError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        /// Only data groups assign sequence numbers.
        3 => NoGroup,
    }
}

impl Gated for MarkAgedGroup {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, MarkAgedGroupError> {
        let catalog = edit.catalog();
        if !catalog.shard_counts.open_by_group.contains_key(&self.group) {
            return Err(NoGroup { group: self.group }.into());
        }
        let mut aged = catalog.map.aged_groups.clone();
        if aged.insert(self.group) {
            edit.put_aged_groups(aged);
        }
        Ok(edit.recorded())
    }
}
