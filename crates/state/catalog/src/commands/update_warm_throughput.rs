//! Changes the warm throughput of an on-demand stream.

use crate::commands::checks::{Gated, check_stream_serving, find_stream};
use crate::commands::declare::{command, command_errors};
use crate::edit::Edit;
use crate::recorded::Recorded;
use anabranch_types::limits::ON_DEMAND_SHARDS_MAX;
use anabranch_types::{RequestId, StreamMode, StreamUid};

command! {
    /// Proposed for UpdateStreamWarmThroughput. The controllers scale the stream afterwards.
    #[derive(Copy)]
    pub struct UpdateWarmThroughput -> Result<Recorded, UpdateWarmThroughputError> {
        pub uid: StreamUid,
        /// The warm throughput in MiB/s, or 0 for none.
        pub warm_mibps: u32,
        /// The client's request id, for deduplication (I12).
        pub request: RequestId,
    }
}

command_errors! {
    /// Why the command was rejected. Source of the rules: AWS API reference, UpdateStreamWarmThroughput.
    UpdateWarmThroughputError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoStream,
        4 => Status,
        /// The stream is not on demand.
        #[error("the stream is {mode:?}")]
        5 => Mode {
            mode: StreamMode,
        },
        /// The warm throughput is too high.
        #[error("warm throughput is at most {max} MiB per second")]
        6 => WarmThroughput {
            max: u32,
        },
    }
}

impl Gated for UpdateWarmThroughput {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, UpdateWarmThroughputError> {
        let warm_mibps = self.warm_mibps;
        let catalog = edit.catalog();
        let map = find_stream(catalog, self.uid)?;
        let mut capacity = map.capacity().cloned().unwrap_or_default();
        if capacity.calls.contains(&self.request) {
            return Ok(edit.recorded());
        }

        let mode = capacity.mode;
        // Allow it while the controllers are scaling the stream.
        check_stream_serving(&map.stream)?;
        if mode != StreamMode::OnDemand {
            return Err(UpdateWarmThroughputError::Mode { mode });
        }
        if warm_mibps > ON_DEMAND_SHARDS_MAX {
            return Err(UpdateWarmThroughputError::WarmThroughput { max: ON_DEMAND_SHARDS_MAX });
        }

        capacity.warm_mibps = warm_mibps;
        // Record the call even if it changes nothing, so that a late retry cannot undo a newer call.
        capacity.remember_call(self.request);
        edit.replace_stream(&map, map.with_capacity(Some(capacity)));
        Ok(edit.recorded())
    }
}
