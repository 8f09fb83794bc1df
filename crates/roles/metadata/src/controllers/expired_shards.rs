//! Removes closed shards from the catalog once all their records have expired.
//!
//! This deletes no records. Each group trims its own (D8).

use crate::metadata::MetadataService;
use crate::propose::propose;
use anabranch_catalog::{RemoveShards, StreamMap};
use anabranch_types::{GroupId, Timestamp};
use std::time::Duration;

/// How often closed shards are checked. Retention is measured in hours.
const POLL_INTERVAL: Duration = Duration::from_secs(60);
/// How long the leaders of a stream's groups may take.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum shards per command.
const SHARDS_MAX: usize = 1_000;

/// Removes expired shards while this replica leads, until the node stops.
pub(crate) async fn run(service: MetadataService) {
    let metadata = &service.metadata;
    loop {
        metadata.env.sleep(POLL_INTERVAL).await;
        forget_expired(&service).await;
    }
}

async fn forget_expired(service: &MetadataService) {
    let metadata = &service.metadata;
    let view = metadata.view.load();
    if !metadata.group.is_leader() {
        return;
    }

    // Do not trust the local clock: a shard removed from the catalog can no longer be read.
    let Some(agreed) = service.router.agreed_time(GroupId::METADATA).await else { return };
    for map in view.map.streams() {
        let Some(now) = passed(service, map, agreed.now).await else { continue };
        let mut shards = map.expired_shards(now);
        shards.truncate(SHARDS_MAX);
        if shards.is_empty() {
            continue;
        }

        let count = shards.len();
        let removal = RemoveShards { uid: map.stream.uid, shards, now };
        match propose(&metadata.group, &removal).await {
            Ok(Ok(_)) => tracing::info!(stream = %map.stream.name, count, "removed expired shards from the catalog"),
            Ok(Err(rejection)) => tracing::debug!(stream = %map.stream.name, %rejection, "shard removal rejected"),
            Err(error) => {
                tracing::warn!(stream = %map.stream.name, %error, "failed to remove expired shards; will retry");
                break;
            }
        }
    }
}

/// Asks the groups how far they have expired the shards that look expired at `now`. It returns one time for all of
/// them, because a listing omits every shard that closed before a removed one.
async fn passed(service: &MetadataService, map: &StreamMap, now: Timestamp) -> Option<Timestamp> {
    let groups = map.expired_shards(now).into_iter().filter_map(|id| Some(map.shard(id)?.group)).collect();
    let deadline = service.metadata.env.clock.monotonic() + QUERY_TIMEOUT;
    let horizon = service.router.horizon(&map.stream, groups, Duration::ZERO, deadline).await?;
    Some(horizon.plus(map.stream.max_retention()).min(now))
}
