//! The interface of a key management service.

use crate::data_key::DataKey;
use anabranch_types::{KmsKeyId, StreamUid, WrappedKey};
use futures::future::BoxFuture;
use std::fmt::Debug;

/// Generates, wraps and unwraps data keys with master keys that it never exposes.
///
/// Callers cache unwrapped keys for minutes, so removing a master key takes effect within that time. A client is
/// waiting on each call, so an implementation must return [`KmsError::Unavailable`] after about a second.
pub trait Kms: Send + Sync + Debug + 'static {
    /// Generates a data key for `stream` and wraps it with the master key `key`.
    ///
    /// # Errors
    /// [`KmsError`].
    fn generate_data_key<'a>(
        &'a self,
        key: &'a KmsKeyId,
        stream: StreamUid,
    ) -> BoxFuture<'a, Result<WrappedKey, KmsError>>;

    /// Unwraps a data key. It must have been generated for `stream`.
    ///
    /// # Errors
    /// [`KmsError`].
    fn unwrap_data_key<'a>(
        &'a self,
        wrapped: &'a WrappedKey,
        stream: StreamUid,
    ) -> BoxFuture<'a, Result<DataKey, KmsError>>;
}

/// Why a call failed, in the categories of AWS KMS. The messages are for operators and may contain file paths.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum KmsError {
    /// No master key has this id or alias.
    #[error("master key {key} not found: {reason}")]
    NotFound { key: KmsKeyId, reason: String },
    #[error("master key {key} is disabled")]
    Disabled { key: KmsKeyId },
    /// The master key is missing or did not wrap this data key.
    #[error("cannot unwrap the data key with master key {key}: {reason}")]
    AccessDenied { key: KmsKeyId, reason: String },
    #[error("master keys are unavailable: {reason}")]
    Unavailable { reason: String },
}
