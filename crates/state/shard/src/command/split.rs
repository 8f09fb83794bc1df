//! Split: the steps that move some shards to a new group (docs/internals/design/membership.md#group-splits).
//!
//! ```text
//! kind u8 = 12 | version u8 = 1 | step u8 | fields
//! 1 freeze  child u32 | shards      2 finish  child u32      3 cancel  child u32
//! 4 adopt                           5 release  shards
//! shards: count u32 | each, ascending: uid u64 | shard id u32
//! ```

use crate::codec::{Malformed, Reader};
use crate::command;
use crate::command::outcome::Outcome;
use crate::effects::Effects;
use crate::group_state::GroupState;
use crate::group_state::split::{ShardSet, SplitStage, read_shards, write_shards};
use anabranch_types::GroupId;
use bytes::{BufMut, Bytes};

/// Each step can be repeated. [`GroupState::split_stage`] has its result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Split {
    /// Rejects all other commands until the verdict. It is ignored unless `child` is newer than every earlier one.
    Freeze { child: GroupId, shards: ShardSet },
    /// Replaces the frozen shards with tombstones, unless the split has a verdict.
    Finish { child: GroupId },
    /// Keeps the shards, unless the split has a verdict. It may precede its `Freeze`.
    Cancel { child: GroupId },
    /// Follows `Freeze` in the child's log, and keeps only the frozen shards.
    Adopt,
    /// Replaces shards with tombstones, in a recovered group that has lost their `Finish`.
    Release { shards: ShardSet },
}

impl Split {
    pub fn encode(&self) -> Bytes {
        let (step, child, shards) = match self {
            Split::Freeze { child, shards } => (1, Some(child), Some(shards)),
            Split::Finish { child } => (2, Some(child), None),
            Split::Cancel { child } => (3, Some(child), None),
            Split::Adopt => (4, None, None),
            Split::Release { shards } => (5, None, Some(shards)),
        };
        let mut out = vec![command::SPLIT, command::VERSION, step];
        if let Some(child) = child {
            out.put_u32(child.0);
        }
        if let Some(shards) = shards {
            write_shards(&mut out, shards);
        }
        out.into()
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let invalid = reader.malformed("split step");
        match reader.u8("split step")? {
            1 => Ok(Split::Freeze { child: GroupId(reader.u32("child")?), shards: read_shards(reader)? }),
            2 => Ok(Split::Finish { child: GroupId(reader.u32("child")?) }),
            3 => Ok(Split::Cancel { child: GroupId(reader.u32("child")?) }),
            4 => Ok(Split::Adopt),
            5 => Ok(Split::Release { shards: read_shards(reader)? }),
            _ => Err(invalid),
        }
    }

    /// Whether it ends the freeze for the child `frozen`.
    pub(crate) fn thaws(&self, frozen: GroupId) -> bool {
        match self {
            Split::Finish { child } | Split::Cancel { child } => *child == frozen,
            Split::Adopt => true,
            Split::Freeze { .. } | Split::Release { .. } => false,
        }
    }

    /// A frozen group applies only a step that [thaws](Self::thaws) it.
    pub(crate) fn apply(self, state: &mut GroupState, effects: &mut Effects) -> Outcome {
        let frozen = state.split.take_if(|split| split.stage == SplitStage::Frozen).map(|split| split.shards);

        match (self, frozen) {
            // Only extents show which buckets each half needs.
            (Split::Freeze { child, shards }, _) if state.split_stage(child).is_none() && state.is_indexed() => {
                state.set_split(child, SplitStage::Frozen, shards, effects);
            }
            (Split::Freeze { child, .. } | Split::Cancel { child }, _) if state.split_stage(child).is_none() => {
                state.set_split(child, SplitStage::Cancelled, ShardSet::new(), effects);
            }
            (Split::Finish { child }, Some(shards)) => {
                state.set_split(child, SplitStage::Finished, ShardSet::new(), effects);
                state.release(&shards, effects);
            }
            (Split::Adopt, Some(shards)) => state.adopt(&shards, effects),
            (Split::Release { shards }, _) => state.release(&shards, effects),
            (Split::Freeze { .. } | Split::Cancel { .. } | Split::Finish { .. } | Split::Adopt, _) => {}
        }
        Outcome::SplitStep
    }
}
