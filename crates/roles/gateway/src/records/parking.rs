//! Parks calls that hit a sealed shard until its children appear in the map (D7).
//!
//! A parked put keeps its records and its backlog permit, which bounds the parked bytes. Parked calls resume
//! concurrently and in no order. docs/internals/adr/0010-resharding.md explains why.

use anabranch_catalog::StreamMap;
use anabranch_cluster::ViewWatch;
use anabranch_types::{ShardId, StreamUid};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Waits until all of `shards` are closed, and returns the stream's map. Returns `None` on timeout or if the stream is
/// gone.
pub(crate) async fn wait(
    view: &ViewWatch,
    stream: StreamUid,
    shards: &BTreeSet<ShardId>,
    timeout: Duration,
) -> Option<Arc<StreamMap>> {
    let is_open = |map: &StreamMap, shard: &ShardId| map.shard(*shard).is_some_and(|shard| shard.is_open());
    let moved = view.wait_within(timeout, |view| match view.map.stream(stream) {
        Some(map) => !shards.iter().any(|shard| is_open(map, shard)),
        None => true,
    });
    moved.await?.map.stream(stream).cloned()
}
