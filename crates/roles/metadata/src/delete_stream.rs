//! Deletes a stream: marks it DELETING so that no request is routed to it, drops its shards, then frees its name.

use crate::metadata::MetadataService;
use crate::propose::{decoded, propose};
use anabranch_catalog::{BeginDeleteStreamByUid, DeferDrop, FinishDeleteStream, StreamDeleting, StreamMap};
use anabranch_cluster::NodeError;
use anabranch_types::{GroupId, StreamUid};
use bytes::Bytes;
use std::collections::BTreeSet;
use std::time::Duration;

/// How long the call waits for a group. If it fails, the controllers finish the work.
const GROUP_TIMEOUT: Duration = Duration::from_secs(30);

/// Finishes the deletion begun by a [`BeginDeleteStreamByUid`] with this encoded outcome.
///
/// # Errors
/// As [`finish_delete`]; the call is safe to repeat.
pub(crate) async fn finish_by_uid(service: &MetadataService, outcome: &Bytes) -> Result<(), NodeError> {
    match decoded::<BeginDeleteStreamByUid>(outcome)? {
        Ok(deleting) => finish_begun(service, deleting).await,
        Err(_rejection) => Ok(()),
    }
}

async fn finish_begun(service: &MetadataService, deleting: StreamDeleting) -> Result<(), NodeError> {
    let map = service.metadata.view.load().map.stream(deleting.uid).cloned();
    let groups = map.map_or(deleting.groups, |map| groups_of(service, &map));
    finish_delete(service, deleting.uid, &groups).await
}

/// Every group that may hold data of the stream. That is all data groups once the catalog has forgotten some of its
/// shards.
pub(crate) fn groups_of(service: &MetadataService, map: &StreamMap) -> Vec<GroupId> {
    if !map.has_forgotten_shards() {
        return map.groups();
    }
    let view = service.metadata.view.load();
    view.map.data_groups().map(|group| group.id).collect()
}

/// Drops the stream's shards and frees its name. [`crate::controllers::outages`] later drops them from the groups that
/// are unavailable now. Idempotent.
pub(crate) async fn finish_delete(
    service: &MetadataService,
    uid: StreamUid,
    groups: &[GroupId],
) -> Result<(), NodeError> {
    let unavailable = drop_from_groups(service, uid, groups).await?;

    let rejection = |error: String| NodeError::Unknown { reason: error };
    if !unavailable.is_empty() {
        let deferred = propose(&service.metadata.group, &DeferDrop { uid, groups: unavailable }).await?;
        deferred.map_err(|error| rejection(error.to_string()))?;
    }

    let finished = propose(&service.metadata.group, &FinishDeleteStream { uid }).await?;
    finished.map_err(|error| rejection(error.to_string()))?;
    tracing::info!(stream_uid = %uid, "stream is deleted");
    Ok(())
}

/// Drops the stream from all `groups` at once. Returns those that have lost their majority, and so still have it.
async fn drop_from_groups(
    service: &MetadataService,
    uid: StreamUid,
    groups: &[GroupId],
) -> Result<BTreeSet<GroupId>, NodeError> {
    let deadline = service.metadata.env.clock.monotonic() + GROUP_TIMEOUT;
    let drops = groups.iter().map(|&group| async move {
        let dropped =
            service.router.call(group, deadline, move |node| async move { node.drop_stream(group, uid).await });
        tokio::select! {
            biased;
            _ = service.metadata.view.wait(|view| view.map.group(group).is_none()) => Ok(None),
            _ = service.metadata.view.wait(|view| !view.map.is_available(group)) => Ok(Some(group)),
            dropped = dropped => dropped.map(|()| None),
        }
    });
    Ok(futures::future::try_join_all(drops).await?.into_iter().flatten().collect())
}
