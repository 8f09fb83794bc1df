//! Removes the shards that have left the catalog from their group (docs/internals/design/resharding.md).
//!
//! The leader compares the group with its own view at every tick, so no message can be lost. A stale view only delays
//! the removal.

use crate::hosted_group::HostedGroup;
use anabranch_catalog::{ShardMap, TierFolder};
use anabranch_cluster::NodeError;
use anabranch_queue::Queues;
use anabranch_shard::{ForgetShards, GroupState, Outcome, ShardSet};
use anabranch_types::{Counter, ShardId, StreamUid};

/// Bounds the size of an entry, and the time for which it holds the state's lock.
const SHARDS_MAX: usize = 4_096;

/// Proposes nothing unless this replica leads and a shard is due.
pub(crate) async fn forget_shards(host: &HostedGroup) -> Result<(), NodeError> {
    let Some(command) = due_command(host) else { return Ok(()) };
    if let Outcome::Dropped { shards: count @ 1.. } = host.propose(command.encode()).await? {
        host.forget_absent_shards();
        tracing::info!(group = %host.id(), count, "removed expired shards from their group");
    }
    Ok(())
}

fn due_command(host: &HostedGroup) -> Option<ForgetShards> {
    let view = host.view()?.load();
    if !host.is_leader() || view.map.split_of(host.id()).is_some() {
        return None;
    }
    let shared = host.shared();
    let state = shared.state.read();
    let shards = due_shards(&view.map, &state, &shared.queues.read());
    (!shards.is_empty()).then(|| ForgetShards { generation: view.map.generation(), shards })
}

fn due_shards(map: &ShardMap, state: &GroupState, queues: &Queues) -> ShardSet {
    let is_due = |&(stream, id): &(StreamUid, ShardId)| {
        if !map.stream(stream).is_some_and(|own| own.has_forgotten(id)) {
            return false;
        }

        let Some(shard) = state.shard(stream, id) else { return true };
        let folder = TierFolder { cluster: None, stream, shard: Some(id) };
        let has_objects = shard.tier.is_some() && map.tier_garbage().contains_key(&folder);
        // A queue reports its expired records and dead letters when it removes them.
        let mut own_queues = queues.iter().filter(|(key, _)| key.stream == stream);
        let has_pending = own_queues.any(|(_, queue)| queue.pending_below(id, Counter::END).next().is_some());
        !state.may_have_records(shard) && !has_objects && !has_pending
    };

    // A delivery that was in flight can re-create the cursor of a forgotten shard.
    let cursors = queues.iter().flat_map(|(key, queue)| queue.shards().map(move |shard| (key.stream, shard)));
    state.known_shards().chain(cursors).filter(is_due).take(SHARDS_MAX).collect()
}
