//! Sends a stream's new retention to its groups, then makes it visible in the catalog.
//!
//! Each step is idempotent and the pending change is in the catalog, so a new leader can resume it
//! ([`crate::controllers::reconcile`]). docs/internals/design/retention.md#changing-the-period explains the order. The
//! start of encryption takes the same steps, with an unchanged period.

use crate::delete_stream::groups_of;
use crate::metadata::MetadataService;
use crate::propose::propose;
use anabranch_catalog::{FinishRetention, StreamMap};
use anabranch_cluster::{NewRetention, NodeError};
use anabranch_types::{GroupId, MapVersion, StreamUid};
use futures::StreamExt;
use futures::future::{join, join_all, try_join_all};
use futures::stream::FuturesUnordered;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// How long a step waits for a group. [`crate::controllers::reconcile`] retries a failed step.
const GROUP_TIMEOUT: Duration = Duration::from_secs(30);

/// Sends the pending retention to every group that may hold data of the stream, and marks the stream ACTIVE.
/// Idempotent.
///
/// Every such group needs it, because a group keeps all its data for the longest retention it knows. Only the groups
/// with current shards must respond. Otherwise an unrelated leaderless group would keep the stream UPDATING.
pub(crate) async fn finish_retention(service: &MetadataService, map: &StreamMap) -> Result<(), NodeError> {
    let uid = map.stream.uid;
    // During a split, either half may end up with the shards, so wait for its end. No new split moves the shards of a
    // stream that is UPDATING.
    let views = &service.metadata.view;
    let Some(view) = views.wait_within(GROUP_TIMEOUT, |view| !view.map.is_splitting(uid)).await else {
        return Err(NodeError::unavailable("a group of the stream is being split"));
    };
    let Some(map) = view.map.stream(uid) else { return Ok(()) };
    let stream = &map.stream;
    let Some(retention) = stream.retention_changes.pending else { return Ok(()) };

    let new = NewRetention { stream: stream.uid, retention, change: stream.retention_changes.last };
    let deadline = service.metadata.env.clock.monotonic() + GROUP_TIMEOUT;
    let send = |group: GroupId| {
        service.router.call(group, deadline, move |node| async move { node.set_retention(group, new).await })
    };

    let holders = map.groups();
    let others = groups_of(service, map).into_iter().filter(|group| !holders.contains(group)).map(|group| {
        let sent = send(group);
        async move {
            if let Err(error) = sent.await
                && views.load().map.group(group).is_some()
            {
                tracing::warn!(stream = %stream.name, %group, %error, "failed to send the new retention to a group");
            }
        }
    });

    let finished_change = async {
        try_join_all(holders.iter().map(|group| send(*group))).await?;
        let finish = FinishRetention { uid: stream.uid, change: new.change };
        let finished = propose(&service.metadata.group, &finish).await?;
        finished.map_err(|rejection| NodeError::Unknown { reason: rejection.to_string() })?;
        tracing::info!(stream = %stream.name, ?retention, "every group has the stream's new settings");
        Ok::<(), NodeError>(())
    };
    join(join_all(others), finished_change).await.1
}

/// Finishes each change as soon as the leader sees it, because a client is waiting. Failures are left to
/// [`crate::controllers::reconcile`]. Runs until the node stops.
pub(crate) async fn run(service: MetadataService) {
    let mut changes = service.metadata.view.changes();
    let mut begun = BTreeSet::new();
    // One future per change, so that a silent group delays only its own streams. Each ends within `GROUP_TIMEOUT`.
    let mut work = FuturesUnordered::new();
    loop {
        tokio::select! {
            Some(()) = work.next(), if !work.is_empty() => {}
            changed = changes.changed() => match changed {
                Ok(()) => work.extend(not_begun(&service, &mut begun).into_iter().map(|map| finish(&service, map))),
                Err(_) => return,
            },
        }
    }
}

/// Returns the pending changes that are not in `begun`, and sets `begun` to all pending changes.
fn not_begun(service: &MetadataService, begun: &mut BTreeSet<(StreamUid, MapVersion)>) -> Vec<Arc<StreamMap>> {
    if !service.metadata.group.is_leader() {
        return Vec::new();
    }
    let view = service.metadata.view.load();
    let pending = |map: &&Arc<StreamMap>| map.stream.retention_changes.pending.is_some();
    let key = |map: &StreamMap| (map.stream.uid, map.stream.retention_changes.last);
    let mut now = BTreeSet::new();
    let mut new = Vec::new();
    for map in view.map.changing_streams().filter(pending) {
        now.insert(key(map));
        if !begun.contains(&key(map)) {
            new.push(Arc::clone(map));
        }
    }
    *begun = now;
    new
}

async fn finish(service: &MetadataService, map: Arc<StreamMap>) {
    if let Err(error) = finish_retention(service, &map).await {
        tracing::warn!(stream = %map.stream.name, %error, "failed to finish a retention change; will retry");
    }
}
