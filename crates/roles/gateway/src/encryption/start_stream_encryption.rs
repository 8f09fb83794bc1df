//! StartStreamEncryption.

use super::kms_errors::kms_failed;
use crate::convert;
use crate::gateway::Gateway;
use crate::resolve::{self};
use crate::streams::retention::wait_until_applied;
use anabranch_catalog::{NodeRole, StartStreamEncryption as Command, StartStreamEncryptionError as CommandError};
use anabranch_kms::KmsError;
use anabranch_service::{ApiError, RequestContext, StartStreamEncryption, messages};
use anabranch_types::{NodeId, StreamUid, WrappedKey};
use futures::future::join_all;

pub(crate) async fn start_stream_encryption(
    gateway: &Gateway,
    context: &RequestContext,
    request: StartStreamEncryption,
) -> Result<(), ApiError> {
    let map = resolve::latest_stream(gateway, context, &request.stream).await?;
    let uid = map.stream.uid;
    let wrapped = gateway.options.kms.generate_data_key(&request.key, uid).await;
    let wrapped = wrapped.map_err(|error| {
        tracing::warn!(stream = %map.stream.name, %error, "cannot start stream encryption: no data key was created");
        match error {
            // Only reads and writes report the state of the key itself.
            KmsError::Disabled { .. } => messages::kms_key_not_enabled(),
            KmsError::NotFound { .. } | KmsError::AccessDenied { .. } | KmsError::Unavailable { .. } => {
                kms_failed(gateway, uid, &error)
            }
        }
    })?;
    let lacking = gateways_without(gateway, &wrapped, uid).await;
    if !lacking.is_empty() {
        return Err(messages::kms_key_missing_on(&request.key, &lacking));
    }
    let command = Command { uid, master: request.key, wrapped, now: gateway.now(), request: context.request_id };
    let outcome = gateway.propose(&command).await?;
    let stream = &map.stream.name;
    let account = context.account;
    let recorded = outcome.map_err(|rejection| match rejection {
        CommandError::NoStream { .. } => messages::stream_not_found(stream, account),
        CommandError::Status { status } => convert::not_active(stream, account, status),
        CommandError::TooOften { .. } | CommandError::KeyLimit { .. } => {
            messages::stream_limit(stream, account, &rejection.to_string())
        }
        CommandError::NotBootstrapped | CommandError::FeatureLevel { .. } => messages::not_yet(rejection),
    })?;
    // Once the stream is active again, every group rejects plaintext.
    wait_until_applied(gateway, context, uid, recorded.version).await;
    Ok(())
}

/// The running gateways that cannot unwrap `key`. They would fail every put and read of the stream.
async fn gateways_without(gateway: &Gateway, key: &WrappedKey, stream: StreamUid) -> Vec<NodeId> {
    let Some(peers) = &gateway.options.peers else { return Vec::new() };
    let nodes: Vec<_> =
        gateway.view.load().map.nodes().filter(|node| node.roles.has(NodeRole::Gateway)).map(|node| node.id).collect();
    let checks = nodes.into_iter().map(|node| async move { peers.lacks_key(node, key, stream).await.then_some(node) });
    join_all(checks).await.into_iter().flatten().collect()
}
