//! Data keys as they are stored.

use crate::kms_key_id::KmsKeyId;

/// A data key encrypted with a master key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WrappedKey {
    /// The id of the master key. Never an alias, which could be reassigned.
    pub master: KmsKeyId,
    /// The encrypted data key.
    pub bytes: Vec<u8>,
}
