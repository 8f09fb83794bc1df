//! Has the new records of a stream written as they are.

use crate::codec::fields;
use crate::command::Command;
use crate::commands::CommandKind;
use crate::commands::checks::{Gated, check_stream_active, find_stream};
use crate::commands::errors::command_errors;
use crate::edit::Edit;
use crate::recorded::Recorded;
use anabranch_types::{RequestId, StreamUid, Timestamp};

/// Proposed for a client's StopStreamEncryption. The data keys stay: what they have sealed is read on. A
/// stream that is not encrypted stays as it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StopStreamEncryption {
    /// The stream.
    pub uid: StreamUid,
    /// The proposer's time.
    pub now: Timestamp,
    /// The client's call; repeated, it changes nothing again (I12).
    pub request: RequestId,
}

fields!(StopStreamEncryption { uid, now, request });

command_errors! {
    /// New records are written as before. Source of the rules: AWS API reference, StopStreamEncryption.
    StopStreamEncryptionError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoStream,
        4 => Status,
        /// The stream was switched as often as it may be in a day.
        #[error("the stream's encryption may be changed again at {until}")]
        5 => TooOften {
            /// When the first change that counts is a day old.
            until: Timestamp,
        },
    }
}

impl Command for StopStreamEncryption {
    const KIND: CommandKind = CommandKind::StopStreamEncryption;
    type Output = Recorded;
    type Error = StopStreamEncryptionError;
}

impl Gated for StopStreamEncryption {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, StopStreamEncryptionError> {
        let (uid, level) = (self.uid, edit.catalog().feature_level());
        let stream = find_stream(edit.catalog(), uid)?;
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
        setting.remember(self.request);
        edit.replace_stream(&stream, stream.with_encryption(encryption));
        Ok(edit.recorded())
    }
}
