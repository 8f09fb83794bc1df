//! Starts to encrypt a stream's new records with a new data key.

use crate::commands::checks::{Gated, check_stream_active, find_stream};
use crate::commands::declare::{command, command_errors};
use crate::edit::Edit;
use crate::feature_level::ENCRYPTION_FENCE_LEVEL;
use crate::limits::DATA_KEYS_MAX;
use crate::recorded::Recorded;
use crate::stream::StreamStatus;
use crate::stream::encryption::ActiveKey;
use anabranch_types::{KmsKeyId, RequestId, StreamUid, Timestamp, WrappedKey};

command! {
    /// Proposed for StartStreamEncryption. Each gateway applies it when it sees it. Existing records are unchanged.
    ///
    /// If the stream was not encrypted, the command also begins a retention change that keeps the period. That sends
    /// this command's map version to the stream's groups, whose leaders then reject plaintext. The stream is `Updating`
    /// until `FinishRetention`. See docs/internals/design/security.md#encryption-at-rest.
    pub struct StartStreamEncryption -> Result<Recorded, StartStreamEncryptionError> {
        pub uid: StreamUid,
        /// The master key, as the client named it.
        pub master: KmsKeyId,
        /// A data key that the master key has wrapped for this stream.
        pub wrapped: WrappedKey,
        /// The proposer's time.
        pub now: Timestamp,
        /// The client's request id, for deduplication (I12).
        pub request: RequestId,
    }
}

command_errors! {
    /// Why the command was rejected. Source of the rules, except `KeyLimit`: AWS API reference, StartStreamEncryption.
    StartStreamEncryptionError {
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
        /// The stream's limit of data keys is reached.
        #[error("the stream has reached its limit of {limit} data keys")]
        6 => KeyLimit {
            /// The limit of data keys per stream.
            limit: u32,
        },
    }
}

impl Gated for StartStreamEncryption {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, StartStreamEncryptionError> {
        let level = edit.catalog().feature_level();
        let stream = find_stream(edit.catalog(), self.uid)?;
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

        let mut header = stream.stream.clone();
        if encryption.setting.active_key.is_none() && level >= ENCRYPTION_FENCE_LEVEL {
            header.status = StreamStatus::Updating;
            header.retention_changes.last = edit.next_version();
            header.retention_changes.pending = Some(header.retention);
        }

        let key = encryption.add(self.wrapped, self.now);
        encryption.setting.switch(Some(ActiveKey { key, master: self.master }), self.now, level);
        encryption.setting.record(self.request);
        edit.replace_stream(&stream, stream.with_stream(header).with_encryption(encryption));
        Ok(edit.recorded())
    }
}
