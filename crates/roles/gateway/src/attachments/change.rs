//! Creates, updates and deletes queues and channels. Each is one catalog command, and takes effect at once.

use super::find;
use super::starts::starts;
use crate::gateway::Gateway;
use crate::{convert, tags};
use anabranch_catalog::{
    Attachment, AttachmentChange, AttachmentError, AttachmentSettings, Command, CreateAttachment, DeleteAttachment,
    Recorded, StreamMap, UpdateAttachment,
};
use anabranch_service::{ApiError, IteratorStart, RequestContext, messages};
use anabranch_types::limits::CHANNELS_PER_STREAM_MAX;
use anabranch_types::{AttachmentArn, AttachmentId, AttachmentKind, ConsumerName, MapVersion, Tags};
use std::sync::Arc;

/// `map` must come from a fresh view.
pub(super) async fn create(
    gateway: &Gateway,
    context: &RequestContext,
    map: &StreamMap,
    name: ConsumerName,
    tags: Tags,
    settings: AttachmentSettings,
    start: IteratorStart,
) -> Result<Attachment, ApiError> {
    tags::rules::check(&tags, &map.stream.name, context.account)?;

    let kind = settings.kind();
    let now = gateway.now();
    let limit = match kind {
        AttachmentKind::Queue => gateway.consumers_max(context.account),
        AttachmentKind::Channel => CHANNELS_PER_STREAM_MAX,
    };
    let starts = starts(gateway, context, map, start).await?;

    let uid = map.stream.uid;
    let id = AttachmentId(gateway.env.random.u128());
    let request = context.request_id;
    let command = CreateAttachment { uid, id, name, now, tags, settings, starts, limit, request };
    let version = commit(gateway, map, kind, &command).await?;

    let CreateAttachment { name, tags, settings, starts, .. } = command;
    Ok(Attachment { id, version, name, created: now, tags, settings, starts })
}

/// Returns the attachment after the change.
pub(crate) async fn update(
    gateway: &Gateway,
    context: &RequestContext,
    arn: &AttachmentArn,
    change: AttachmentChange,
) -> Result<(Arc<StreamMap>, Attachment), ApiError> {
    gateway.refresh().await?;
    let (map, before) = find(gateway, context, arn).await?;
    let command = UpdateAttachment { uid: map.stream.uid, id: arn.id, change, request: context.request_id };
    commit(gateway, &map, arn.kind, &command).await?;
    let after = command.change.applied_to(&before).ok_or_else(|| messages::attachment_not_found(arn.kind, arn))?;
    Ok((map, after))
}

pub(super) async fn delete(gateway: &Gateway, context: &RequestContext, arn: &AttachmentArn) -> Result<(), ApiError> {
    gateway.refresh().await?;
    let (map, _) = find(gateway, context, arn).await?;
    commit(gateway, &map, arn.kind, &DeleteAttachment { uid: map.stream.uid, id: arn.id }).await.map(drop)
}

/// Proposes `command`, and waits until this node's view shows its effect.
async fn commit<C: Command<Output = Recorded, Error = AttachmentError>>(
    gateway: &Gateway,
    map: &StreamMap,
    kind: AttachmentKind,
    command: &C,
) -> Result<MapVersion, ApiError> {
    let stream = &map.stream.name;
    let account = map.stream.account;
    let recorded = gateway.propose(command).await?.map_err(|rejection| match rejection {
        AttachmentError::NotBootstrapped | AttachmentError::FeatureLevel { .. } => messages::cluster_below_level(),
        AttachmentError::NoStream { .. } => messages::stream_not_found(stream, account),
        AttachmentError::Status { status } => convert::not_active(stream, account, status),
        AttachmentError::NoAttachment { id } => messages::attachment_not_found(kind, id),
        AttachmentError::Provisioned { .. } => messages::attachment_of_provisioned(kind, stream),
        AttachmentError::Exists { name, .. } => messages::attachment_exists(kind, &name, account),
        AttachmentError::Limit { limit, .. } => messages::attachment_limit(kind, stream, limit),
        AttachmentError::TagLimit { requested, limit } => messages::too_many_attachment_tags(kind, requested, limit),
    })?;

    gateway.wait_for_version(recorded.version).await;
    Ok(recorded.version)
}
