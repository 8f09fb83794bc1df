//! Parks calls that hit a sealed shard until its children appear in the map (D7). Puts also wait here until the map
//! shows the new group of a moved shard, or replaces their stale routing.
//!
//! A parked put keeps its records and its backlog permit, which bounds the parked bytes. Parked calls resume
//! concurrently, because none has been acknowledged, so they have no order to keep.

use super::pacing::BacklogPermit;
use super::send::SentPart;
use anabranch_catalog::StreamMap;
use anabranch_cluster::{NodeError, RecordResult, ViewWatch};
use anabranch_types::{GroupId, ShardId, StreamUid};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The records of a put that were not written, and need a newer map.
#[derive(Default)]
pub(super) struct Unrouted {
    pub positions: BTreeSet<usize>,
    /// They keep the parked records in their groups' backlog.
    permits: Vec<Arc<BacklogPermit>>,
    /// The shards that rejected records as closed, each with the group that reported it.
    closed: BTreeSet<(ShardId, GroupId)>,
}

impl Unrouted {
    pub fn add(&mut self, part: SentPart) {
        self.permits.extend(part.parked);
        if part.results.as_ref().is_err_and(NodeError::is_stale_routing) {
            self.positions.extend(part.records.iter().map(|record| record.position));
        }
        for (record, result) in part.records.iter().zip(part.results.unwrap_or_default()) {
            if result == RecordResult::Closed {
                self.closed.insert((record.shard, part.group));
                self.positions.insert(record.position);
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
async fn wait(
    view: &ViewWatch,
    stream: StreamUid,
    timeout: Duration,
    is_wanted: impl Fn(&StreamMap) -> bool,
) -> Option<Arc<StreamMap>> {
    let changed = view.wait_within(timeout, |view| view.map.stream(stream).is_none_or(|map| is_wanted(map)));
    changed.await?.map.stream(stream).cloned()
}
