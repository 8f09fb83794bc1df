//! Has the new records of a stream sealed by a new data key.

use crate::codec::fields;
use crate::command::Command;
use crate::commands::CommandKind;
use crate::commands::checks::{Gated, check_stream_active, find_stream};
use crate::commands::errors::command_errors;
use crate::edit::Edit;
use crate::limits::DATA_KEYS_MAX;
use crate::recorded::Recorded;
use crate::stream::encryption::ActiveKey;
use anabranch_types::{KmsKeyId, RequestId, StreamUid, Timestamp, WrappedKey};

/// Proposed for a client's StartStreamEncryption. Gateways go by it as soon as they see it; records that
/// are there stay as they are.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StartStreamEncryption {
    /// The stream.
    pub uid: StreamUid,
    /// The master key, as the client has named it.
    pub master: KmsKeyId,
    /// A data key that the master key has wrapped for this stream.
    pub wrapped: WrappedKey,
    /// The proposer's time.
    pub now: Timestamp,
    /// The client's call; repeated, it changes nothing again (I12).
    pub request: RequestId,
}

fields!(StartStreamEncryption { uid, master, wrapped, now, request });

command_errors! {
    /// New records are written as before. Source of the rules, but for the last: AWS API reference,
    /// StartStreamEncryption.
    StartStreamEncryptionError {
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
        /// The stream has all the data keys that it may have.
        #[error("the stream has reached its limit of {limit} data keys")]
        6 => KeyLimit {
            /// Data keys that a stream may have.
            limit: u32,
        },
    }
}

impl Command for StartStreamEncryption {
    const KIND: CommandKind = CommandKind::StartStreamEncryption;
    type Output = Recorded;
    type Error = StartStreamEncryptionError;
}

impl Gated for StartStreamEncryption {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, StartStreamEncryptionError> {
        let (uid, level) = (self.uid, edit.catalog().feature_level());
        let stream = find_stream(edit.catalog(), uid)?;
        let mut encryption = stream.encryption().clone();
        if encryption.setting.recent.contains(&self.request) {
            return Ok(edit.recorded());
        }
        check_stream_active(&stream.stream)?;
        if let Some(until) = encryption.setting.blocked_until(self.now, level) {
            return Err(StartStreamEncryptionError::TooOften { until });
        }
        if encryption.keys.len() >= DATA_KEYS_MAX as usize {
            return Err(StartStreamEncryptionError::KeyLimit { limit: DATA_KEYS_MAX });
        }
        let key = encryption.add(self.wrapped, self.now);
        encryption.setting.switch(Some(ActiveKey { key, master: self.master }), self.now, level);
        encryption.setting.remember(self.request);
        edit.replace_stream(&stream, stream.with_encryption(encryption));
        Ok(edit.recorded())
    }
}
