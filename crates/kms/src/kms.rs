//! What is asked of a keeper of master keys.

use crate::data_key::DataKey;
use anabranch_types::{KmsKeyId, StreamUid, WrappedKey};
use futures::future::BoxFuture;
use std::fmt::Debug;

/// Keeps master keys, which never leave it: it makes data keys, wraps them and unwraps them.
///
/// Asked seldom: callers keep what was unwrapped for minutes, so a master key that is taken away is
/// missed within that time. A client waits for the answer: a keeper that has none within about a second says that it
/// is [`KmsError::Unavailable`].
pub trait Kms: Send + Sync + Debug + 'static {
    /// Makes a data key for `stream` and wraps it by the master key that `key` names.
    ///
    /// # Errors
    /// [`KmsError`].
    fn generate_data_key<'a>(
        &'a self,
        key: &'a KmsKeyId,
        stream: StreamUid,
    ) -> BoxFuture<'a, Result<WrappedKey, KmsError>>;

    /// The data key inside `wrapped`, which was made for `stream` and opens for no other.
    ///
    /// # Errors
    /// [`KmsError`].
    fn unwrap_data_key<'a>(
        &'a self,
        wrapped: &'a WrappedKey,
        stream: StreamUid,
    ) -> BoxFuture<'a, Result<DataKey, KmsError>>;
}

/// Why a keeper does not do what it is asked, in the words that AWS clients know. For those who run the
/// cluster: it may name files.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum KmsError {
    /// No master key is called so.
    #[error("master key {key} not found: {reason}")]
    NotFound {
        /// What was asked for.
        key: KmsKeyId,
        /// Where it was looked for.
        reason: String,
    },
    /// The master key is there and switched off.
    #[error("master key {key} is disabled")]
    Disabled {
        /// What was asked for.
        key: KmsKeyId,
    },
    /// The data key was wrapped by a master key that is not here, or not by this one.
    #[error("cannot unwrap the data key with master key {key}: {reason}")]
    AccessDenied {
        /// The master key that is named.
        key: KmsKeyId,
        /// Why.
        reason: String,
    },
    /// The keeper cannot be asked now.
    #[error("master keys are unavailable: {reason}")]
    Unavailable {
        /// Why.
        reason: String,
    },
}
