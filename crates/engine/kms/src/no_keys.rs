//! The [`Kms`] of a node without a key file.

use crate::data_key::DataKey;
use crate::kms::{Kms, KmsError};
use anabranch_types::{KmsKeyId, StreamUid, WrappedKey};
use futures::future::{BoxFuture, ready};

/// A [`Kms`] without keys. Every call fails.
#[derive(Debug, Clone, Copy, Default)]
pub struct NoKeys;

const REASON: &str = "this node has no key file";

impl Kms for NoKeys {
    fn generate_data_key<'a>(&'a self, key: &'a KmsKeyId, _: StreamUid) -> BoxFuture<'a, Result<WrappedKey, KmsError>> {
        Box::pin(ready(Err(KmsError::NotFound { key: key.clone(), reason: REASON.to_owned() })))
    }

    fn unwrap_data_key<'a>(
        &'a self,
        wrapped: &'a WrappedKey,
        _: StreamUid,
    ) -> BoxFuture<'a, Result<DataKey, KmsError>> {
        Box::pin(ready(Err(KmsError::AccessDenied { key: wrapped.master.clone(), reason: REASON.to_owned() })))
    }
}
