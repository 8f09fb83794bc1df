//! Changes the limits of a stream's shards.

use crate::commands::checks::{Gated, check_stream_serving, find_stream};
use crate::commands::declare::{command, command_errors};
use crate::edit::Edit;
use crate::recent::with_recent_call;
use crate::recorded::Recorded;
use crate::stream::Stream;
use anabranch_types::{RequestId, StreamLimits, StreamUid};

command! {
    /// Proposed for UpdateStreamLimits. Each leader applies the limits when it sees them. The command also works during
    /// a reshard and on a full disk, when an operator may need to slow a stream down.
    #[derive(Copy)]
    pub struct SetStreamLimits -> Result<Recorded, SetStreamLimitsError> {
        pub uid: StreamUid,
        pub limits: StreamLimits,
        /// The client's request id, for deduplication (I12).
        pub request: RequestId,
    }
}

command_errors! {
    SetStreamLimitsError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoStream,
        4 => Status,
    }
}

impl Gated for SetStreamLimits {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, SetStreamLimitsError> {
        let map = find_stream(edit.catalog(), self.uid)?;
        let stream = &map.stream;
        if stream.setting_calls.contains(&self.request) {
            return Ok(edit.recorded());
        }
        check_stream_serving(stream)?;
        let setting_calls = with_recent_call(&stream.setting_calls, self.request);
        edit.replace_stream(&map, map.with_stream(Stream { limits: self.limits, setting_calls, ..stream.clone() }));
        Ok(edit.recorded())
    }
}
