//! Parks calls that hit a sealed shard until its children appear in the map (D7). Puts also wait here until the map
//! shows the new group of a moved shard, or replaces their stale routing.
//!
//! A parked put keeps its records and its backlog permit, which bounds the parked bytes. Parked calls resume
//! concurrently and in no order. docs/internals/adr/0010-resharding.md explains why.

use super::pacing::BacklogPermit;
use super::route::Part;
use anabranch_catalog::StreamMap;
use anabranch_cluster::{NodeError, PutReply, RecordResult, ViewWatch};
use anabranch_types::{GroupId, ShardId, StreamUid};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The records of a put that were not written, and need a newer map.
#[derive(Default)]
pub(super) struct Unrouted {
    pub positions: BTreeSet<usize>,
    pub permits: Vec<BacklogPermit>,
    /// The shards that rejected records as closed, each with the group that reported it.
    closed: BTreeSet<(ShardId, GroupId)>,
}

impl Unrouted {
    pub fn add(&mut self, part: &Part, reply: Result<&PutReply, &NodeError>) {
        if reply.is_err_and(NodeError::is_stale_routing) {
            self.positions.extend(part.positions.iter().flatten());
        }
        let Ok(reply) = reply else { return };
        for ((item, positions), results) in part.request.items.iter().zip(&part.positions).zip(&reply.results) {
            for (position, _) in positions.iter().zip(results).filter(|(_, result)| **result == RecordResult::Closed) {
                self.closed.insert((item.shard.shard, part.request.group));
                self.positions.insert(*position);
            }
        }
    }

    /// Waits for the map that replaces `map`. Returns `None` if there are no records, or as [`wait`] does.
    pub async fn next_map(&self, view: &ViewWatch, map: &StreamMap, timeout: Duration) -> Option<Arc<StreamMap>> {
        if self.positions.is_empty() || timeout.is_zero() {
            return None;
        }

        let stream = &map.stream;
        let records = self.positions.len();
        tracing::debug!(stream = %stream.name, records, shards = ?self.closed, "records wait for a newer shard map");

        let is_rerouted = |next: &StreamMap| {
            let is_open_in = |id, group| next.shard(id).is_some_and(|shard| shard.is_open() && shard.group == group);
            next.stream.version > stream.version && !self.closed.iter().any(|&(id, group)| is_open_in(id, group))
        };
        wait(view, stream.uid, timeout, is_rerouted).await
    }
}

/// Waits for a map of the stream that `is_wanted`. Returns `None` on timeout or if the stream is gone.
pub(crate) async fn wait(
    view: &ViewWatch,
    stream: StreamUid,
    timeout: Duration,
    is_wanted: impl Fn(&StreamMap) -> bool,
) -> Option<Arc<StreamMap>> {
    let changed = view.wait_within(timeout, |view| view.map.stream(stream).is_none_or(|map| is_wanted(map)));
    changed.await?.map.stream(stream).cloned()
}
