//! Changes a stream's maximum record size.

use crate::commands::checks::{Gated, check_stream_active, find_stream};
use crate::commands::declare::{command, command_errors};
use crate::edit::Edit;
use crate::feature_level::CALLS_LEVEL;
use crate::recent::with_recent_call;
use crate::recorded::Recorded;
use crate::stream::Stream;
use anabranch_types::limits::{RECORD_BYTES_DEFAULT, RECORD_BYTES_MAX};
use anabranch_types::{RequestId, StreamUid};

command! {
    /// Proposed for UpdateMaxRecordSize. Each gateway applies it when it sees it. Groups are not involved, and existing
    /// records are unaffected.
    #[derive(Copy)]
    pub struct UpdateMaxRecordSize -> Result<Recorded, UpdateMaxRecordSizeError> {
        pub uid: StreamUid,
        /// The limit on a record's data and partition key.
        pub max_record_bytes: u64,
        /// The client's request id, for deduplication (I12).
        pub request: RequestId,
    }
}

command_errors! {
    /// Why the command was rejected. Source of the rules: AWS API reference, UpdateMaxRecordSize.
    UpdateMaxRecordSizeError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoStream,
        4 => Status,
        /// The size is out of range.
        #[error("the maximum record size must be between {min} and {max} bytes")]
        5 => Bounds {
            /// The smallest limit.
            min: u64,
            /// The largest limit.
            max: u64,
        },
    }
}

impl Gated for UpdateMaxRecordSize {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, UpdateMaxRecordSizeError> {
        let max_record_bytes = self.max_record_bytes;
        let catalog = edit.catalog();
        let map = find_stream(catalog, self.uid)?;
        let stream = &map.stream;
        if stream.setting_calls.contains(&self.request) {
            return Ok(edit.recorded());
        }

        let min = RECORD_BYTES_DEFAULT;
        let max = RECORD_BYTES_MAX;
        if !(min..=max).contains(&max_record_bytes) {
            return Err(UpdateMaxRecordSizeError::Bounds { min, max });
        }
        check_stream_active(stream)?;
        if max_record_bytes == stream.max_record_bytes && catalog.feature_level() < CALLS_LEVEL {
            return Ok(edit.recorded());
        }

        // Record the call even if it changes nothing, so that a late retry cannot undo a newer call.
        let setting_calls = with_recent_call(&stream.setting_calls, self.request);
        let after = Stream { max_record_bytes, setting_calls, ..stream.clone() };
        edit.replace_stream(&map, map.with_stream(after));
        Ok(edit.recorded())
    }
}
