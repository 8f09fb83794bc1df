//! Messages about encryption and keys.

use crate::{ApiError, ErrorCode};
use anabranch_types::{KmsKeyId, NodeId};

/// The encryption type is not KMS. The text is ours. Source of the rule: AWS API reference.
pub fn encryption_type_not_kms() -> ApiError {
    ApiError::new(ErrorCode::InvalidArgument, "EncryptionType must be KMS.")
}

/// No key has this name.
pub fn kms_key_not_found(key: &KmsKeyId) -> ApiError {
    ApiError::new(ErrorCode::KmsNotFound, format!("Key '{key}' does not exist"))
}

/// StartStreamEncryption names a key that other gateways cannot use. The text is ours.
pub fn kms_key_missing_on(key: &KmsKeyId, nodes: &[NodeId]) -> ApiError {
    let nodes: Vec<_> = nodes.iter().map(|node| format!("node {node}")).collect();
    let remedy = "Copy the key file to every gateway, then retry";
    let message = format!("Key '{key}' is missing, disabled or different on {}. {remedy}.", nodes.join(", "));
    ApiError::new(ErrorCode::KmsNotFound, message)
}

/// A read or write needs a disabled key.
pub fn kms_key_disabled(key: &KmsKeyId) -> ApiError {
    ApiError::new(ErrorCode::KmsDisabled, format!("{key} is disabled."))
}

/// StartStreamEncryption names a disabled key.
pub fn kms_key_not_enabled() -> ApiError {
    ApiError::new(ErrorCode::InvalidArgument, "Key is not enabled.")
}

/// StopStreamEncryption names an unknown key.
pub fn invalid_key_id() -> ApiError {
    ApiError::new(ErrorCode::InvalidArgument, "Invalid keyId.")
}

/// StopStreamEncryption names an unencrypted stream.
pub fn stream_not_encrypted() -> ApiError {
    ApiError::new(ErrorCode::InvalidArgument, "Cannot stop encrypting an unencrypted stream.")
}

/// A read or write needs a key that this node cannot access. The text is ours.
pub fn kms_key_out_of_reach(key: &KmsKeyId) -> ApiError {
    let message =
        format!("The ciphertext refers to key {key}, which does not exist or which this node has no access to.");
    ApiError::new(ErrorCode::KmsAccessDenied, message)
}
