//! Resumes unfinished stream creations, deletions and retention changes.

use crate::create_stream::finish_create;
use crate::delete_stream::{finish_delete, groups_of};
use crate::metadata::MetadataService;
use crate::set_retention::finish_retention;
use anabranch_catalog::{StreamMap, StreamStatus};
use anabranch_types::StreamUid;
use futures::future::join_all;
use futures::stream::{FuturesUnordered, StreamExt};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// How often to check for unfinished streams. One that is found twice in a row is resumed, because its call was
/// interrupted or hit a full disk.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Resumes unfinished streams until the node stops.
pub(crate) async fn run(service: MetadataService) {
    let metadata = &service.metadata;
    let mut next_poll = metadata.env.clock.monotonic() + POLL_INTERVAL;
    let mut seen = BTreeSet::new();
    let mut busy = BTreeSet::new();
    // One future per stream, so that a silent group delays only its own streams.
    let mut work = FuturesUnordered::new();
    loop {
        let now = metadata.env.clock.monotonic();
        tokio::select! {
            Some(uid) = work.next() => drop(busy.remove(&uid)),
            () = metadata.env.sleep(next_poll.saturating_sub(now)) => {
                next_poll = metadata.env.clock.monotonic() + POLL_INTERVAL;
                let found = if metadata.group.is_leader() { unfinished(&service) } else { Vec::new() };
                let uids = found.iter().map(|map| map.stream.uid).collect();
                let again = found.into_iter().filter(|map| seen.contains(&map.stream.uid));
                work.extend(again.filter(|map| busy.insert(map.stream.uid)).map(|map| finish(&service, map)));
                seen = uids;
            }
        }
    }
}

/// Concurrently finishes the streams that an earlier run of this node left unfinished.
pub(crate) async fn finish_all(service: &MetadataService) {
    join_all(unfinished(service).into_iter().map(|map| finish(service, map))).await;
}

/// The streams that are being created or deleted, or whose retention changes.
fn unfinished(service: &MetadataService) -> Vec<Arc<StreamMap>> {
    service.metadata.view.load().map.changing_streams().filter(|map| is_unfinished(map)).cloned().collect()
}

fn is_unfinished(map: &StreamMap) -> bool {
    match map.stream.status {
        StreamStatus::Creating | StreamStatus::Deleting => true,
        StreamStatus::Updating => map.stream.retention_changes.pending.is_some(),
        StreamStatus::Active => false,
    }
}

/// Tries to finish a stream, and returns its uid.
async fn finish(service: &MetadataService, map: Arc<StreamMap>) -> StreamUid {
    let finished = match map.stream.status {
        StreamStatus::Creating => finish_create(service, map.stream.uid).await,
        StreamStatus::Deleting => finish_delete(service, map.stream.uid, &groups_of(service, &map)).await,
        StreamStatus::Updating => finish_retention(service, &map).await,
        StreamStatus::Active => Ok(()),
    };
    if let Err(error) = finished {
        tracing::warn!(stream = %map.stream.name, %error, "failed to finish a stream change; will retry");
    }
    map.stream.uid
}
