//! Changes how a stream chooses the shard of a record.

use crate::commands::checks::{Gated, check_stream_serving, find_stream};
use crate::commands::declare::{command, command_errors};
use crate::edit::Edit;
use crate::recorded::Recorded;
use crate::stream::capacity::Distribution;
use anabranch_types::{RecordDistribution, RequestId, StreamMode, StreamUid, Timestamp};

command! {
    /// Proposed for UpdateStreamRecordDistributionStrategy. It also works during a reshard, which a hot key often
    /// causes.
    #[derive(Copy)]
    pub struct SetDistribution -> Result<Recorded, SetDistributionError> {
        pub uid: StreamUid,
        pub strategy: RecordDistribution,
        /// The proposer's time.
        pub now: Timestamp,
        /// The client's request id, for deduplication (I12).
        pub request: RequestId,
    }
}

command_errors! {
    SetDistributionError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoStream,
        4 => Status,
        #[error("stream {uid} is provisioned, and AUTO needs on-demand mode")]
        5 => Provisioned {
            uid: StreamUid,
        },
    }
}

impl Gated for SetDistribution {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, SetDistributionError> {
        let SetDistribution { uid, strategy, now, request } = self;
        let map = find_stream(edit.catalog(), uid)?;
        let mut capacity = map.capacity().cloned().unwrap_or_default();
        if capacity.calls.contains(&request) {
            return Ok(edit.recorded());
        }
        check_stream_serving(&map.stream)?;
        if strategy != capacity.distribution.strategy {
            if capacity.mode == StreamMode::Provisioned {
                return Err(SetDistributionError::Provisioned { uid });
            }
            capacity.distribution = Distribution { strategy, changed: Some(now) };
        }
        capacity.remember_call(request);
        edit.replace_stream(&map, map.with_capacity(Some(capacity)));
        Ok(edit.recorded())
    }
}
