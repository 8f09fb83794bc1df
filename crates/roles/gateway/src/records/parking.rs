//! Parks calls that hit a sealed shard until its children appear in the map (D7), and puts with stale routing until
//! the map changes.
//!
//! A parked put keeps its records and its backlog permit, which bounds the parked bytes. Parked calls resume
//! concurrently and in no order. docs/internals/adr/0010-resharding.md explains why.

use super::route::Part;
use anabranch_catalog::StreamMap;
use anabranch_cluster::{NodeError, PutReply, RecordResult, ViewWatch};
use anabranch_types::{ShardId, StreamUid};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The records of a put that were not written, and need a newer map.
#[derive(Default)]
pub(super) struct Unrouted {
    pub positions: BTreeSet<usize>,
    closed: BTreeSet<ShardId>,
}

impl Unrouted {
    pub fn add(&mut self, part: &Part, reply: Result<&PutReply, &NodeError>) {
        if reply.is_err_and(NodeError::is_stale_routing) {
            self.positions.extend(part.positions.iter().flatten());
        }
        let Ok(reply) = reply else { return };
        for ((item, positions), results) in part.request.items.iter().zip(&part.positions).zip(&reply.results) {
            for (position, _) in positions.iter().zip(results).filter(|(_, result)| **result == RecordResult::Closed) {
                self.closed.insert(item.shard.shard);
                self.positions.insert(*position);
            }
        }
    }

    /// Waits for the map that replaces `map`. Returns `None` if there are no records, or as [`wait`] does.
    pub async fn next_map(&self, view: &ViewWatch, map: &StreamMap, timeout: Duration) -> Option<Arc<StreamMap>> {
        if self.positions.is_empty() || timeout.is_zero() {
            return None;
        }
        let (stream, records) = (&map.stream, self.positions.len());
        tracing::debug!(stream = %stream.name, records, shards = ?self.closed, "records wait for a newer shard map");
        if !self.closed.is_empty() {
            return wait(view, stream.uid, &self.closed, timeout).await;
        }
        let changed = view.wait_within(timeout, |view| {
            view.map.stream(stream.uid).is_none_or(|next| next.stream.version > stream.version)
        });
        changed.await?.map.stream(stream.uid).cloned()
    }
}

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
