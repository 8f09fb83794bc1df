//! Creates a stream: records it in the catalog, creates its shards in their groups, then marks it ACTIVE.
//!
//! Each step is idempotent and its state is in the catalog, so a new leader can resume it
//! ([`crate::controllers::reconcile`]).

use crate::metadata::MetadataService;
use crate::propose::{check_leader, decoded, propose};
use anabranch_catalog::{
    ActivatePlacedStream, Command, CommandKind, CreateStream, CreateStreamError, Shard, Stream, StreamCreated,
    StreamMap, StreamStatus,
};
use anabranch_cluster::{Cause, ClusterView, CreateStreamReply, MetadataNode, NewShards, NodeError};
use anabranch_types::{AccountId, GroupId, Monotonic, RequestId, StreamName, StreamUid};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

/// How long the call waits for a group. If it fails, the controllers finish the work.
const GROUP_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) async fn create_stream(
    service: &MetadataService,
    request: RequestId,
    account: AccountId,
    name: StreamName,
    shard_count: NonZeroU32,
) -> Result<CreateStreamReply, NodeError> {
    let metadata = &service.metadata;
    check_leader(&metadata.group)?;

    // Report an existing name even on a full disk, because a restarting node re-creates its configured streams.
    let is_own = || metadata.view.load().map.created_by(account, &name, request).is_some();
    let is_taken = || metadata.view.load().map.stream_named(account, &name).is_some() && !is_own();
    if is_taken() {
        // A new leader may not have applied the stream's deletion yet.
        service.version().await?;
        if is_taken() {
            return Ok(CreateStreamReply::Exists);
        }
    }

    metadata.check_formed(CommandKind::CreateStream)?;
    let was_own = is_own();
    // Check before recording the stream. Otherwise its shards would be rejected and leave it CREATING.
    metadata.writable.check()?;
    metadata.group.check_space().map_err(NodeError::full)?;

    let shard_limit = metadata.shards_max;
    let now = metadata.env.now();
    let command = CreateStream { account, name: name.clone(), shard_count, now, shard_limit, request };
    let uid = match propose(&metadata.group, &command).await? {
        Ok(created) => created.uid,
        Err(CreateStreamError::Exists { .. }) => {
            // If this request created the stream, it succeeded, even though the stream is now being deleted (I12).
            return Ok(if was_own || is_own() { CreateStreamReply::Created } else { CreateStreamReply::Exists });
        }
        Err(CreateStreamError::ShardLimit { current, limit, .. }) => {
            return Ok(CreateStreamReply::ShardLimit { current: current.into(), limit: limit.into() });
        }
        Err(CreateStreamError::StreamShardLimit { limit, .. }) => {
            return Ok(CreateStreamReply::ShardLimit { current: 0, limit: limit.into() });
        }
        Err(CreateStreamError::NoGroup) => return Err(NodeError::Unavailable(Cause::NoGroup)),
        Err(
            rejection @ (CreateStreamError::NotBootstrapped
            | CreateStreamError::Time { .. }
            | CreateStreamError::Restoring),
        ) => {
            return Err(NodeError::unavailable(rejection));
        }
    };

    finish_create(service, uid).await?;
    Ok(CreateStreamReply::Created)
}

/// Finishes the creation begun by a command `C` with this encoded outcome.
///
/// # Errors
/// As [`finish_create`]; the call is safe to repeat.
pub(crate) async fn finish_proposed<C: Command<Output = StreamCreated>>(
    service: &MetadataService,
    outcome: &Bytes,
) -> Result<(), NodeError> {
    match decoded::<C>(outcome)? {
        Ok(created) => finish_create(service, created.uid).await,
        Err(_rejection) => Ok(()),
    }
}

/// Finishes a recorded creation, and starts over when the catalog moves a shard out of an unavailable group.
/// Idempotent.
///
/// A stream that was deleted in the meantime counts as created, because an error would cause a retry that creates it
/// again (I12).
pub(crate) async fn finish_create(service: &MetadataService, uid: StreamUid) -> Result<(), NodeError> {
    let view = &service.metadata.view;
    let deadline = service.metadata.env.clock.monotonic() + GROUP_TIMEOUT;
    let creating =
        |view: &ClusterView| view.map.stream(uid).filter(|map| map.stream.status == StreamStatus::Creating).cloned();
    while let Some(map) = creating(&view.load()) {
        let is_outdated = |view: &ClusterView| creating(view).is_none_or(|now| now.shards() != map.shards());
        let created = tokio::select! {
            biased;
            created = create_in_groups(service, &map.stream, map.shards(), deadline) => created,
            _ = view.wait(is_outdated) => continue,
        };
        let activated = if created.is_ok() { activate(service, &map).await } else { created };
        if activated.is_ok() || !is_outdated(&view.load()) {
            return activated;
        }
    }
    Ok(())
}

async fn activate(service: &MetadataService, map: &StreamMap) -> Result<(), NodeError> {
    let metadata = &service.metadata;
    let uid = map.stream.uid;
    let groups = map.shards().iter().map(|shard| shard.group).collect();
    let activated = propose(&metadata.group, &ActivatePlacedStream { uid, groups }).await?;
    activated.map_err(|error| NodeError::Unknown { reason: error.to_string() })?;
    tracing::info!(stream = %map.stream.name, shards = map.shards().len(), "stream is active");
    Ok(())
}

/// Creates `shards` in their groups. Idempotent.
pub(crate) async fn create_in_groups(
    service: &MetadataService,
    stream: &Stream,
    shards: &[Shard],
    deadline: Monotonic,
) -> Result<(), NodeError> {
    let mut by_group: BTreeMap<GroupId, Vec<Shard>> = BTreeMap::new();
    for shard in shards {
        by_group.entry(shard.group).or_default().push(*shard);
    }

    let creations = by_group.into_iter().map(|(group, shards)| {
        let new = Arc::new(NewShards {
            stream: stream.uid,
            account: stream.account,
            name: stream.name.clone(),
            retention: stream.target_retention(),
            shards,
            retention_change: stream.retention_changes.last,
        });
        service.router.call(group, deadline, move |node| {
            let new = Arc::clone(&new);
            async move { node.create_shards(group, new).await }
        })
    });
    futures::future::try_join_all(creations).await.map(drop)
}
