//! Has the new records of a stream sealed by a new data key.

use crate::codec::fields;
use crate::command::Command;
use crate::commands::CommandKind;
use crate::commands::Recorded;
use crate::commands::membership::{Gated, check_stream_active, find_stream};
use crate::commands::refusals::refusals;
use crate::edit::Edit;
use crate::encryption::Sealing;
use crate::limits::DATA_KEYS_MAX;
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

refusals! {
    /// New records are written as before. Source of the rules, but for the last: AWS API reference,
    /// StartStreamEncryption.
    StartStreamEncryptionRefused {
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
        #[error("the stream has {limit} data keys, and gets no more")]
        6 => KeyLimit {
            /// Data keys that a stream may have.
            limit: u32,
        },
    }
}

impl Command for StartStreamEncryption {
    const KIND: CommandKind = CommandKind::StartStreamEncryption;
    type Done = Recorded;
    type Refused = StartStreamEncryptionRefused;
}

impl Gated for StartStreamEncryption {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, StartStreamEncryptionRefused> {
        let (uid, level) = (self.uid, edit.catalog().feature_level());
        let stream = find_stream(edit.catalog(), uid)?;
        let mut encryption = stream.encryption().clone();
        if encryption.setting.answered.contains(&self.request) {
            return Ok(edit.recorded());
        }
        check_stream_active(&stream.stream)?;
        if let Some(until) = encryption.setting.closed_until(self.now, level) {
            return Err(StartStreamEncryptionRefused::TooOften { until });
        }
        if encryption.keys.len() >= DATA_KEYS_MAX as usize {
            return Err(StartStreamEncryptionRefused::KeyLimit { limit: DATA_KEYS_MAX });
        }
        let key = encryption.add(self.wrapped, self.now);
        encryption.setting.switch(Some(Sealing { key, master: self.master }), self.now, level);
        encryption.setting.remember(self.request);
        edit.replace_stream(&stream, stream.with_encryption(encryption));
        Ok(edit.recorded())
    }
}
