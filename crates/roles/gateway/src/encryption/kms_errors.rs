//! Maps key service errors to API errors. The details go only to the log.

use crate::gateway::Gateway;
use anabranch_kms::KmsError;
use anabranch_service::{ApiError, messages};
use anabranch_types::{KmsKeyId, StreamUid};

/// The API error for an unusable key of `stream`.
pub(super) fn kms_failed(gateway: &Gateway, stream: StreamUid, error: &KmsError) -> ApiError {
    match error {
        KmsError::NotFound { key, .. } => messages::kms_key_not_found(key),
        KmsError::Disabled { key } => messages::kms_key_disabled(&client_key_name(gateway, stream, key)),
        KmsError::AccessDenied { key, .. } => messages::kms_key_out_of_reach(key),
        KmsError::Unavailable { .. } => messages::not_yet("the key service is unavailable"),
    }
}

/// The name that the stream's owner gave for a master key, such as an ARN. Falls back to the key id if the stream no
/// longer uses that key.
fn client_key_name(gateway: &Gateway, stream: StreamUid, key: &KmsKeyId) -> KmsKeyId {
    let view = gateway.view.load();
    let named = view.map.stream(stream).and_then(|map| {
        let active_key = map.active_key()?;
        let is_current = map.data_key(active_key.key)?.wrapped.master == *key;
        is_current.then(|| active_key.master.clone())
    });
    named.unwrap_or_else(|| key.clone())
}
