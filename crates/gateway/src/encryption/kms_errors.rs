//! What clients are told of keys that cannot be used. What is wrong is in the node's log.

use crate::gateway::Gateway;
use anabranch_api::{ApiError, messages};
use anabranch_kms::KmsError;
use anabranch_types::{KmsKeyId, StreamUid};

/// Why a key of `stream` cannot be used.
pub(super) fn kms_failed(gateway: &Gateway, stream: StreamUid, error: &KmsError) -> ApiError {
    match error {
        KmsError::NotFound { key, .. } => messages::kms_key_not_found(key),
        KmsError::Disabled { key } => messages::kms_key_disabled(&client_key_name(gateway, stream, key)),
        KmsError::AccessDenied { key, .. } => messages::kms_key_out_of_reach(key),
        KmsError::Unavailable { .. } => messages::not_yet("the key service is unavailable"),
    }
}

/// A master key as the stream's owner has named it, perhaps by an ARN; by its id when the stream is not encrypted by it
/// any more.
fn client_key_name(gateway: &Gateway, stream: StreamUid, key: &KmsKeyId) -> KmsKeyId {
    let view = gateway.view.load();
    let named = view.map.stream(stream).and_then(|map| {
        let active_key = map.active_key()?;
        let is_current = map.data_key(active_key.key)?.wrapped.master == *key;
        is_current.then(|| active_key.master.clone())
    });
    named.unwrap_or_else(|| key.clone())
}
