//! StopStreamEncryption.

use crate::convert;
use crate::gateway::Gateway;
use crate::resolve::{self};
use anabranch_catalog::{
    StopStreamEncryption as Command, StopStreamEncryptionError as CommandError, StreamMap, StreamStatus,
};
use anabranch_kms::KmsError;
use anabranch_service::{ApiError, RequestContext, StopStreamEncryption, messages};
use anabranch_types::KmsKeyId;

pub(crate) async fn stop_stream_encryption(
    gateway: &Gateway,
    context: &RequestContext,
    request: StopStreamEncryption,
) -> Result<(), ApiError> {
    let map = resolve::latest_stream(gateway, context, &request.stream).await?;
    // Skip the check for a retry, which has passed it before (I12), and for an inactive stream, which the catalog
    // rejects.
    if map.stream.status == StreamStatus::Active && !map.is_recent_encryption_call(context.request_id) {
        check(gateway, &map, &request.key).await?;
    }
    let command = Command { uid: map.stream.uid, now: gateway.now(), request: context.request_id };
    let outcome = gateway.propose(&command).await?;
    let stream = &map.stream.name;
    let account = context.account;
    let recorded = outcome.map_err(|rejection| match rejection {
        CommandError::NoStream { .. } => messages::stream_not_found(stream, account),
        CommandError::Status { status } => convert::not_active(stream, account, status),
        CommandError::TooOften { .. } => messages::stream_limit(stream, account, &rejection.to_string()),
        CommandError::NotBootstrapped | CommandError::FeatureLevel { .. } => messages::not_yet(rejection),
    })?;
    // The next put through this node must not be encrypted.
    gateway.wait_for_version(recorded.version).await;
    Ok(())
}

/// Checks that the stream is encrypted and that `key` exists. Any existing key passes, because an alias, an ARN and an
/// id may all denote the stream's key. The stream's own key name passes without a lookup, because that key may have
/// been deleted.
async fn check(gateway: &Gateway, map: &StreamMap, key: &KmsKeyId) -> Result<(), ApiError> {
    let Some(active_key) = map.active_key() else { return Err(messages::stream_not_encrypted()) };
    if active_key.master == *key {
        return Ok(());
    }
    match gateway.options.kms.generate_data_key(key, map.stream.uid).await {
        Err(KmsError::NotFound { .. }) => Err(messages::invalid_key_id()),
        Ok(_) | Err(KmsError::Disabled { .. } | KmsError::AccessDenied { .. } | KmsError::Unavailable { .. }) => Ok(()),
    }
}
