//! Requests and responses of the operations on server-side encryption.

use crate::stream_selector::StreamSelector;
use anabranch_types::KmsKeyId;

/// Encrypts the records that a stream gets from now on; those that it has stay as they are.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StartStreamEncryption {
    /// Which stream.
    pub stream: StreamSelector,
    /// The key; another one than the stream's takes its place.
    pub key: KmsKeyId,
}

/// Ends the encryption of the records that a stream gets; those that are encrypted stay so.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StopStreamEncryption {
    /// Which stream.
    pub stream: StreamSelector,
    /// The key that the stream is encrypted with.
    pub key: KmsKeyId,
}
