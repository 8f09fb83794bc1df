//! Replaces the data key that encrypts a stream's new records.

use crate::commands::checks::{Gated, find_stream};
use crate::commands::declare::{command, command_errors};
use crate::edit::Edit;
use crate::limits::DATA_KEYS_MAX;
use crate::recorded::Recorded;
use crate::stream::encryption::ActiveKey;
use anabranch_types::{DataKeyId, StreamUid, Timestamp, WrappedKey};

command! {
    /// Proposed by a gateway that finds the active data key too old. If several do, the first wins.
    pub struct RotateDataKey -> Result<Recorded, RotateDataKeyError> {
        pub uid: StreamUid,
        /// The key to retire.
        pub replaced: DataKeyId,
        /// The new key, wrapped for this stream by the same master key.
        pub wrapped: WrappedKey,
        /// The proposer's time.
        pub now: Timestamp,
    }
}

command_errors! {
    RotateDataKeyError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoStream,
        /// The key is not the active one.
        #[error("data key {key} is not the active key")]
        4 => NotActiveKey {
            /// The key to replace.
            key: DataKeyId,
        },
        /// The stream's limit of data keys is reached.
        #[error("the stream has reached its limit of {limit} data keys")]
        5 => KeyLimit {
            /// The limit of data keys per stream.
            limit: u32,
        },
    }
}

impl Gated for RotateDataKey {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, RotateDataKeyError> {
        let key = self.replaced;
        let stream = find_stream(edit.catalog(), self.uid)?;
        let mut encryption = stream.encryption().clone();
        let active_key = encryption.setting.active_key.clone().filter(|active_key| active_key.key == key);
        let Some(ActiveKey { master, .. }) = active_key else { return Err(RotateDataKeyError::NotActiveKey { key }) };
        if encryption.keys.len() >= DATA_KEYS_MAX as usize {
            return Err(RotateDataKeyError::KeyLimit { limit: DATA_KEYS_MAX });
        }

        let key = encryption.add(self.wrapped, self.now);
        encryption.setting.active_key = Some(ActiveKey { key, master });
        edit.replace_stream(&stream, stream.with_encryption(encryption));
        Ok(edit.recorded())
    }
}
