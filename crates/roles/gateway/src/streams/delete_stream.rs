//! DeleteStream.

use crate::gateway::Gateway;
use crate::resolve::{node_failed, stream_name};
use anabranch_catalog::StreamStatus;
use anabranch_cluster::NodeError;
use anabranch_service::{ApiError, DeleteStream, RequestContext, messages};
use anabranch_types::StreamName;

pub(crate) async fn delete_stream(
    gateway: &Gateway,
    context: &RequestContext,
    request: DeleteStream,
) -> Result<(), ApiError> {
    let name = stream_name(context, &request.stream)?;
    check_unused(gateway, context, &name, request.enforce_consumer_deletion).await?;
    let deleted = gateway.metadata.delete_stream(context.account, name.clone()).await;
    if matches!(deleted, Err(NodeError::Unavailable { .. })) {
        // The catalog rejects the deletion if the stream got protection, a queue or a channel since the check.
        check_unused(gateway, context, &name, true).await?;
    }
    if deleted.map_err(|error| node_failed(&error))? {
        Ok(())
    } else {
        Err(messages::stream_not_found(&name, context.account))
    }
}

/// Checks a fresh view for protection, queues, channels and consumers. A consumer added concurrently is deleted too.
async fn check_unused(
    gateway: &Gateway,
    context: &RequestContext,
    name: &StreamName,
    deletes_consumers: bool,
) -> Result<(), ApiError> {
    gateway.refresh().await?;
    let view = gateway.view.load();
    let map = view.map.stream_named(context.account, name).filter(|map| map.stream.status != StreamStatus::Deleting);

    if map.is_some_and(|map| map.stream.is_protected) {
        return Err(messages::stream_protected(name, context.account));
    }
    if let Some(attachment) = map.and_then(|map| map.all_attachments().next()) {
        return Err(messages::stream_has_attachment(name, context.account, &attachment.name));
    }
    match map.filter(|map| map.consumer_count() > 0 && !deletes_consumers) {
        Some(_) => Err(messages::stream_has_consumers(name, context.account)),
        None => Ok(()),
    }
}
