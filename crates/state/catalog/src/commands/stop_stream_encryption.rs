//! Stops encrypting a stream's new records.

use crate::commands::checks::{Gated, check_stream_active, find_stream};
use crate::commands::declare::{command, command_errors};
use crate::edit::Edit;
use crate::recorded::Recorded;
use anabranch_types::{RequestId, StreamUid, Timestamp};

command! {
    /// Proposed for StopStreamEncryption. The data keys are kept, so encrypted records stay readable. An unencrypted
    /// stream is unchanged.
    #[derive(Copy)]
    pub struct StopStreamEncryption -> Result<Recorded, StopStreamEncryptionError> {
        pub uid: StreamUid,
        /// The proposer's time.
        pub now: Timestamp,
        /// The client's request id, for deduplication (I12).
        pub request: RequestId,
    }
}

command_errors! {
    /// Why the command was rejected. Source of the rules: AWS API reference, StopStreamEncryption.
    StopStreamEncryptionError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoStream,
        4 => Status,
        /// The daily limit of encryption changes is reached.
        #[error("the stream's encryption may be changed again at {until}")]
        5 => TooOften {
            /// When the next change is allowed.
            until: Timestamp,
        },
    }
}

impl Gated for StopStreamEncryption {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, StopStreamEncryptionError> {
        let level = edit.catalog().feature_level();
        let stream = find_stream(edit.catalog(), self.uid)?;
        let mut encryption = stream.encryption().clone();
        let setting = &mut encryption.setting;
        if setting.recent.contains(&self.request) {
            return Ok(edit.recorded());
        }

        check_stream_active(&stream.stream)?;
        if setting.active_key.is_some() {
            if let Some(until) = setting.blocked_until(self.now, level) {
                return Err(StopStreamEncryptionError::TooOften { until });
            }
            setting.switch(None, self.now, level);
        }

        setting.record(self.request);
        edit.replace_stream(&stream, stream.with_encryption(encryption));
        Ok(edit.recorded())
    }
}
