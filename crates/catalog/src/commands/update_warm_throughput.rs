//! Changes what an on-demand stream takes without having to grow first.

use crate::codec::fields;
use crate::command::Command;
use crate::commands::CommandKind;
use crate::commands::checks::{Gated, check_stream_serving, find_stream};
use crate::commands::errors::command_errors;
use crate::edit::Edit;
use crate::recorded::Recorded;
use anabranch_types::limits::ON_DEMAND_SHARDS_MAX;
use anabranch_types::{RequestId, StreamMode, StreamUid};

/// Proposed for a client's UpdateStreamWarmThroughput. The controllers see to the shards.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UpdateWarmThroughput {
    /// The stream.
    pub uid: StreamUid,
    /// MiB per second; 0 for nothing of the kind.
    pub warm_mibps: u32,
    /// The client's call; repeated, it changes nothing again (I12).
    pub request: RequestId,
}

fields!(UpdateWarmThroughput { uid, warm_mibps, request });

command_errors! {
    /// Nothing changes. Source of the rules: AWS API reference, UpdateStreamWarmThroughput.
    UpdateWarmThroughputError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoStream,
        4 => Status,
        /// A provisioned stream has the shards that its owner gives it.
        #[error("the stream is {mode:?}")]
        5 => Mode {
            /// The stream's.
            mode: StreamMode,
        },
        /// No stream is kept so warm.
        #[error("warm throughput is at most {max} MiB per second")]
        6 => WarmThroughput {
            /// The most that can be asked for.
            max: u32,
        },
    }
}

impl Command for UpdateWarmThroughput {
    const KIND: CommandKind = CommandKind::UpdateWarmThroughput;
    type Output = Recorded;
    type Error = UpdateWarmThroughputError;
}

impl Gated for UpdateWarmThroughput {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, UpdateWarmThroughputError> {
        let (uid, warm_mibps, catalog) = (self.uid, self.warm_mibps, edit.catalog());
        let map = find_stream(catalog, uid)?;
        let mut capacity = map.capacity().cloned().unwrap_or_default();
        if capacity.calls.contains(&self.request) {
            return Ok(edit.recorded());
        }
        let mode = capacity.mode;
        // The controllers may be splitting its shards: that is no reason to wait.
        check_stream_serving(&map.stream)?;
        if mode != StreamMode::OnDemand {
            return Err(UpdateWarmThroughputError::Mode { mode });
        }
        if warm_mibps > ON_DEMAND_SHARDS_MAX {
            return Err(UpdateWarmThroughputError::WarmThroughput { max: ON_DEMAND_SHARDS_MAX });
        }
        capacity.warm_mibps = warm_mibps;
        // Also where nothing changes: the call may come again after another one.
        capacity.remember_call(self.request);
        edit.replace_stream(&map, map.with_capacity(Some(capacity)));
        Ok(edit.recorded())
    }
}
