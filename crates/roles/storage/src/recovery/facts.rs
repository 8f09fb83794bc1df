//! Collects what this node's replicas know of the catalog's decisions, which reveals a stale catalog.

use crate::error::unknown;
use crate::hosted_group::HostedGroup;
use crate::storage::Storage;
use anabranch_cluster::{Fact, NodeError, ReplicaFacts};
use anabranch_coordination::{ROWS_FROM, ROWS_TO, SnapshotRow};
use anabranch_lease::Position;
use anabranch_shard::{ChunkKey, Effects, GroupState, Mutation, Shard, ShardState, StoredChunk};
use anabranch_store::{Direction, Family, Store};
use anabranch_types::{DataKeyId, GroupId};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::ControlFlow;

/// How much of the end of an encrypted shard is searched. A stale gateway can use an old key after a new one.
const KEY_SEARCH_BYTES: usize = 256 << 10;

impl Storage {
    /// Inspects each running replica. Unless `reads_stores`, it omits leases and most data keys.
    ///
    /// # Errors
    /// A log cannot be read or applied.
    pub async fn replica_facts(&self, reads_stores: bool) -> Result<BTreeMap<GroupId, ReplicaFacts>, NodeError> {
        let mut replicas = BTreeMap::new();
        for report in self.reports() {
            let Some(host) = self.hosted(report.group) else { continue };
            let inspected = anabranch_runtime::blocking(move || inspect(&host, reads_stores)).await.map_err(unknown)?;
            replicas.insert(report.group, inspected.map_err(NodeError::unavailable)?);
        }
        Ok(replicas)
    }
}

fn inspect(host: &HostedGroup, reads_stores: bool) -> io::Result<ReplicaFacts> {
    let status = host.group().status();
    let shared = host.shared();
    let mut state = shared.state.read().clone();
    let mut facts = BTreeSet::from([Fact::Group(host.id())]);
    facts.extend(status.members.iter().map(|(replica, _)| Fact::Replica(*replica)));
    facts.extend(shared.queues.read().iter().map(|(_, queue)| Fact::Version(queue.map_version().0)));

    if let Some(view) = host.view().filter(|_| reads_stores).map(|view| view.load()) {
        // This node's own catalog may lack the start of the encryption, which counts as a retention change.
        let is_plain = |shard: &Shard| {
            view.map.stream(shard.stream).is_some_and(|own| own.data_keys().next().is_none())
                && state.stream(shard.stream).is_some_and(|own| own.retention_change <= view.map.version().0)
        };
        state.shards().filter(|shard| !is_plain(shard)).for_each(|shard| add_keys(&*shared.store, shard, &mut facts));
        add_leases(&*shared.store, &mut facts);
    }

    host.group().visit_unapplied(status.applied_index, &mut |index, command| {
        if index <= state.applied() || anabranch_coordination::is_entry(command) || anabranch_queue::is_entry(command) {
            return Ok(());
        }
        let mut effects = Effects::new();
        state.apply(index, command, &mut effects).map_err(io::Error::other)?;
        facts.extend(effects.mutations.iter().filter_map(|mutation| {
            let Mutation::PutChunk { key, value, .. } = mutation else { return None };
            key_fact(state.shard_by_no(ChunkKey::decode(key).ok()?.shard)?, key, value)
        }));
        Ok(())
    })?;
    add_state(&state, &mut facts);
    Ok(ReplicaFacts { newest_arrival: state.shards().filter_map(|shard| Some(shard.newest?.arrival)).max(), facts })
}

fn add_state(state: &GroupState, facts: &mut BTreeSet<Fact>) {
    let versions = state.streams().map(|stream| stream.retention_change.max(stream.tiering_version));
    facts.insert(Fact::Version(versions.fold(state.last_trim(), u64::max)));
    facts.extend(state.streams().map(|own| Fact::Retention(own.uid, own.retention_change, own.retention)));
    facts.insert(Fact::Generation(state.generation()));
    facts.extend(state.frozen_for().map(Fact::Group));
    facts.extend(state.dropped_streams().map(Fact::Dropped));
    facts.extend(state.highest_forgotten().map(|(stream, id)| Fact::Forgotten(stream, id)));

    for (stream, id) in state.known_shards() {
        let Some(shard) = state.shard(stream, id) else {
            facts.insert(Fact::Moved(stream, id));
            continue;
        };
        facts.extend([Fact::Shard(stream, id), Fact::Epoch(stream, shard.epoch)]);
        facts.extend((shard.state != ShardState::Open).then_some(Fact::Closed(stream, id)));
        facts.extend(shard.newest.map(|_| Fact::HasRecords(stream)));
    }
}

fn add_keys(store: &dyn Store, shard: &Shard, facts: &mut BTreeSet<Fact>) {
    let Some(extent) = shard.extents.last() else { return };
    let from = ChunkKey::seek(shard.no, extent.first);
    let to = ChunkKey::end_of(shard.no);
    let mut bytes = 0;
    // Corrupt records must not prevent the recovery of the others.
    let _ = store.scan(Family::Bucket(extent.bucket.0), &from, &to, Direction::Descending, &mut |key, value| {
        facts.extend(key_fact(shard, key, value));
        bytes += value.len();
        if bytes < KEY_SEARCH_BYTES { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });
}

fn add_leases(store: &dyn Store, facts: &mut BTreeSet<Fact>) {
    // The same holds for corrupt rows.
    let _ = store.scan(Family::Meta, ROWS_FROM, ROWS_TO, Direction::Ascending, &mut |key, value| {
        facts.extend(SnapshotRow::decode(key, value).and_then(|row| match row {
            SnapshotRow::Lease(group, id, own) if own.position == Position::End => Some(Fact::Closed(group.stream, id)),
            SnapshotRow::Lease(group, id, _) => Some(Fact::Shard(group.stream, id)),
            row => row.kcl_checkpoint().map(|number| Fact::ShardCreated(number.epoch.created_s)),
        }));
        ControlFlow::Continue(())
    });
}

fn key_fact(shard: &Shard, key: &[u8], value: &[u8]) -> Option<Fact> {
    Some(Fact::DataKey(shard.stream, data_key_of(&StoredChunk::of_entry(key, value).ok()?)?))
}

/// The key of the chunk's first record, if that is encrypted.
pub(crate) fn data_key_of(chunk: &StoredChunk) -> Option<DataKeyId> {
    let record = chunk.records().ok()?.next()?.ok().filter(|record| record.partition_key.is_none())?;
    // An encrypted record starts with its version and its key (docs/internals/formats/shard.md).
    record.data.get(1..5)?.try_into().ok().map(u32::from_be_bytes).map(DataKeyId)
}
