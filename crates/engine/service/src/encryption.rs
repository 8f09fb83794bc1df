//! Requests and responses of the operations on server-side encryption.

use crate::stream_selector::StreamSelector;
use anabranch_types::KmsKeyId;

/// Encrypts a stream's new records. Existing records are unchanged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StartStreamEncryption {
    pub stream: StreamSelector,
    /// The master key. It replaces the stream's current key.
    pub key: KmsKeyId,
}

/// Stops encrypting a stream's new records. Encrypted records stay encrypted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StopStreamEncryption {
    pub stream: StreamSelector,
    /// The key that the stream is encrypted with.
    pub key: KmsKeyId,
}
