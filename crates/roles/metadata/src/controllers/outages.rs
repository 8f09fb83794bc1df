//! The outage controller. Records the groups that have lost their majority, so that new shards and deletions do not
//! wait for them. When such a group returns, it drops the streams that were deleted meanwhile.
//!
//! It also records the aged groups, which would otherwise run out of log indexes.

use crate::metadata::MetadataService;
use crate::propose::propose;
use anabranch_catalog::{FinishDrop, MarkAgedGroup, SetUnavailableGroups};
use anabranch_cluster::{MetadataNode, NodeError};
use anabranch_types::{GroupId, Monotonic};
use futures::future::join_all;
use std::time::Duration;

/// How long the drops of one poll may take. The next poll continues them.
const DROPS_TIMEOUT: Duration = Duration::from_secs(2);

/// Acts on each poll of the nodes while this replica leads, until the node stops.
pub(crate) async fn run(service: MetadataService) {
    let metadata = &service.metadata;
    let mut polls = metadata.observations.subscribe();
    while polls.changed().await.is_ok() {
        if metadata.group.is_leader() {
            record_unavailable(&service).await;
            drop_deleted(&service).await;
            record_aged(&service).await;
        }
    }
}

async fn record_unavailable(service: &MetadataService) {
    let metadata = &service.metadata;
    let view = metadata.view.load();
    let groups = metadata.observations.borrow().unavailable_groups(&view.map);
    if groups == *view.map.unavailable_groups() && !view.map.has_stranded_shards() {
        return;
    }
    let command = SetUnavailableGroups { groups };
    match propose(&metadata.group, &command).await {
        Ok(Ok(_)) if command.groups.is_empty() => tracing::info!("every group has a majority again"),
        Ok(Ok(_)) => tracing::warn!(groups = ?command.groups, "these groups have no majority; new shards avoid them"),
        Ok(Err(rejection)) => tracing::debug!(%rejection, "unavailable groups rejected"),
        Err(error) => tracing::info!(%error, "failed to record the unavailable groups; will retry"),
    }
}

async fn record_aged(service: &MetadataService) {
    let metadata = &service.metadata;
    let groups = metadata.observations.borrow().newly_aged.clone();
    for group in groups {
        match propose(&metadata.group, &MarkAgedGroup { group }).await {
            Ok(Ok(_)) => tracing::warn!(%group, "the group has used half of its log indexes: see `anabranch health`"),
            Ok(Err(rejection)) => tracing::debug!(%rejection, "aged group rejected"),
            Err(error) => tracing::info!(%error, "failed to record an aged group; will retry"),
        }
    }
}

async fn drop_deleted(service: &MetadataService) {
    let view = service.metadata.view.load();
    let groups = view.map.data_groups().map(|group| group.id);
    let due = groups.filter(|group| view.map.is_available(*group) && view.map.due_drops(*group).next().is_some());
    let deadline = service.metadata.env.clock.monotonic() + DROPS_TIMEOUT;
    let drops = due.map(|group| async move {
        if let Err(error) = drop_from(service, group, deadline).await {
            tracing::info!(%group, %error, "the group has not dropped all deleted streams yet; will retry");
        }
    });
    join_all(drops).await;
}

async fn drop_from(service: &MetadataService, group: GroupId, deadline: Monotonic) -> Result<(), NodeError> {
    let metadata = &service.metadata;
    // A new leader may not have applied the restore that has brought a uid back.
    service.version().await?;
    while metadata.env.clock.monotonic() < deadline {
        let next = metadata.view.load().map.due_drops(group).next();
        let Some(uid) = next else { break };
        service.router.call(group, deadline, move |node| async move { node.drop_stream(group, uid).await }).await?;
        let finished = propose(&metadata.group, &FinishDrop { uid, group }).await?;
        finished.map_err(|rejection| NodeError::Unknown { reason: rejection.to_string() })?;
        tracing::info!(stream_uid = %uid, %group, "the group has dropped a deleted stream");
    }
    Ok(())
}
