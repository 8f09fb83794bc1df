//! EnableExtents: switches a group to extents, retention classes and buckets that grow with the group.
//!
//! ```text
//! kind u8 = 8 | version u8 = 1
//! ```

use crate::command;
use crate::command::outcome::{Outcome, Rejection};
use crate::effects::Effects;
use crate::group_state::GroupState;
use crate::group_state::bucket::BucketId;
use anabranch_types::Counter;
use bytes::Bytes;

/// Closes the open bucket, and records extents for all later ones. Repeating it changes nothing. Every node of the
/// cluster must know this command before a leader proposes it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EnableExtents;

impl EnableExtents {
    pub fn encode(&self) -> Bytes {
        vec![command::ENABLE_EXTENTS, command::VERSION].into()
    }

    pub(crate) fn apply(self, state: &mut GroupState, log_index: u64, effects: &mut Effects) -> Outcome {
        if state.policy.is_none() {
            return Outcome::Rejected(Rejection::NotInitialized);
        }
        if !state.has_extents() {
            state.buckets.close_if(Counter::new(state.generation, log_index, 0), effects, |_| true);
        }
        let next = BucketId(state.buckets.next);
        Outcome::Indexed { from: *state.buckets.indexed_from.get_or_insert(next) }
    }
}
