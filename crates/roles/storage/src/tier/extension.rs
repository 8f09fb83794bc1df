//! Adds to a shard's tier row the uploaded objects that a recovery or a restore has made it forget.
//!
//! A recovery marks its rows as stale. A restored directory looks like any other, so a single node lists each folder at
//! its start, and marks the rows that lack objects. So does a leader whose upload meets other records.

use super::candidate::Candidate;
use super::status::Activity;
use super::unused::unused_part;
use super::verify::confirmed_tier;
use super::{FETCH_WAIT, Leader, RETRY_AFTER, ROUND, TierReplica};
use anabranch_catalog::{ShardMap, TakeGeneration, Tiering};
use anabranch_cluster::{NodeError, PutRequest, ShardKey};
use anabranch_s3::StoreError;
use anabranch_shard::{Extension, Shard, ShardSet, TierRow, TierStep};
use anabranch_types::{Counter, Monotonic, StreamUid};
use futures::future::{join_all, try_join_all};
use parking_lot::Mutex;
use std::sync::Weak;
use std::time::Duration;

pub(super) const REQUESTS_AT_ONCE: usize = 32;
/// After a start, calls wait at most this long for the listings.
const HOLD_MAX: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(10);

/// The shards whose folders this replica has yet to list. They upload nothing.
#[derive(Default)]
pub(crate) struct Unlisted {
    shards: Mutex<ShardSet>,
    /// Their puts and reads wait until this time, or until the store fails.
    held_until: Mutex<Monotonic>,
}

impl Unlisted {
    pub(super) fn contains(&self, key: ShardKey) -> bool {
        self.shards.lock().contains(&(key.stream, key.shard))
    }
}

fn key_of(shard: &Shard) -> ShardKey {
    ShardKey { stream: shard.stream, shard: shard.epoch.shard }
}

fn is_tiered(map: &ShardMap, stream: StreamUid) -> bool {
    map.stream(stream).is_some_and(|own| own.stream.tiering != Tiering::Never)
}

fn extensible_shards(replica: TierReplica<'_>, map: &ShardMap) -> ShardSet {
    if map.active_tier().is_none() {
        return ShardSet::new();
    }
    replica.shared().state.read().shards().map(|shard| (shard.stream, shard.epoch.shard)).collect()
}

/// Has the leaders of a group extend all its rows. Call it before the group serves in a new `generation`, which the
/// catalog must have. It does not use the store.
pub(crate) async fn mark_stale(replica: TierReplica<'_>, map: &ShardMap, generation: u8) -> Result<(), NodeError> {
    let mut shards = extensible_shards(replica, map);
    shards.retain(|(stream, _)| is_tiered(map, *stream));
    if shards.is_empty() { Ok(()) } else { replica.propose(vec![TierStep::MarkStale { generation, shards }]).await }
}

/// Call it before a replica serves. In a larger cluster, the peers shut out a restored node.
pub(crate) fn suspect_restore(replica: TierReplica<'_>) {
    let Some(view) = replica.view().map(|view| view.load()) else { return };
    if replica.tier().is_some() && view.map.nodes().count() == 1 {
        // A stream may have been tiered after the copy.
        let shards = extensible_shards(replica, &view.map);
        *replica.unlisted().shards.lock() = shards;
        *replica.unlisted().held_until.lock() = replica.env().clock.monotonic() + HOLD_MAX;
    }
}

pub(super) fn note_conflict(replica: TierReplica<'_>, key: ShardKey) {
    replica.unlisted().shards.lock().insert((key.stream, key.shard));
}

fn is_holding(replica: TierReplica<'_>) -> bool {
    let until = *replica.unlisted().held_until.lock();
    until != Monotonic::ZERO && replica.env().clock.monotonic() < until
}

/// Whether a read from `from` could pass over records that are about to return.
pub(crate) fn must_wait(replica: TierReplica<'_>, key: ShardKey, from: Counter) -> bool {
    // A shard is marked as stale before it leaves the unlisted ones, so the checks in this order cannot miss it.
    if is_holding(replica) && replica.unlisted().contains(key) {
        return true;
    }
    let shared = replica.shared();
    let state = shared.state.read();
    state.shard(key.stream, key.shard).is_some_and(|shard| state.awaits_extension(shard, from))
}

/// Waits while a read at `from` could skip records that are in the tier but not yet in the shard's row.
pub(crate) async fn before_read(replica: TierReplica<'_>, key: ShardKey, from: Counter) -> Result<(), NodeError> {
    wait_while(replica, || must_wait(replica, key, from)).await
}

/// Waits for the listings after a single node's start. If it was restored, it could reuse the counters in the tier.
pub(crate) async fn before_put(replica: TierReplica<'_>, request: &PutRequest) -> Result<(), NodeError> {
    wait_while(replica, || {
        is_holding(replica) && request.items.iter().any(|item| replica.unlisted().contains(item.shard))
    })
    .await
}

async fn wait_while(replica: TierReplica<'_>, is_waiting: impl Fn() -> bool) -> Result<(), NodeError> {
    for _ in 0..FETCH_WAIT.as_millis() / PAUSE.as_millis() {
        if !is_waiting() {
            return Ok(());
        }
        Box::pin(replica.env().sleep(PAUSE)).await;
    }
    let reason = "the shard is still looking for its objects in the tier; see `anabranch health`";
    Err(NodeError::unavailable(reason))
}

pub(super) async fn run(leader: Leader<'_>) {
    let Leader { replica, tier, .. } = leader;
    loop {
        let may_work = leader.may_use_store() && tier.surveyed.initialized();
        let listed = if may_work { list_folders(leader).await } else { Ok(()) };
        if may_work || tier.status.probe_failure().is_some() {
            *replica.unlisted().held_until.lock() = Monotonic::ZERO;
        }
        let extended = if may_work { extend_stale_rows(leader).await } else { Ok(()) };

        let failure = listed.and(extended).err().filter(|_| replica.is_leader());
        let pause = if failure.is_some() { RETRY_AFTER } else { ROUND };
        let failure = failure.map(|cause| format!("cannot look for a shard's newer objects: {cause}"));
        tier.status.set(Activity::Extension(replica.id()), failure);
        if is_holding(replica) {
            replica.env().sleep(PAUSE).await;
        } else {
            replica.env().tick(pause).await;
        }
    }
}

fn text(error: impl ToString) -> String {
    error.to_string()
}

/// The shard's row, and the group's generation.
pub(super) fn row_of(replica: TierReplica<'_>, key: ShardKey) -> (TierRow, u8) {
    let shared = replica.shared();
    let state = shared.state.read();
    let row = state.shard(key.stream, key.shard).and_then(|shard| shard.tier.as_deref().cloned());
    (row.unwrap_or_default(), state.generation())
}

async fn list_folders(leader: Leader<'_>) -> Result<(), String> {
    let replica = leader.replica;
    replica.unlisted().shards.lock().retain(|(stream, _)| is_tiered(&leader.view.load().map, *stream));
    let keys =
        Vec::from_iter(replica.unlisted().shards.lock().iter().map(|&(stream, shard)| ShardKey { stream, shard }));

    for some in keys.chunks(REQUESTS_AT_ONCE) {
        replica.read_barrier().await.map_err(text)?;
        let found = try_join_all(Vec::from_iter(some.iter().map(|key| unknown_generation(leader, *key)))).await?;
        if let Some(highest) = found.iter().copied().max().flatten() {
            let stale = some.iter().zip(&found).filter_map(|(key, own)| own.and(Some((key.stream, key.shard))));
            let shards = stale.collect();
            raise_above(leader, highest, shards).await?;
        }

        for key in some {
            replica.unlisted().shards.lock().remove(&(key.stream, key.shard));
        }
    }
    Ok(())
}

/// The highest generation of the objects that the shard's row lacks.
async fn unknown_generation(leader: Leader<'_>, key: ShardKey) -> Result<Option<u8>, StoreError> {
    let objects = &leader.tier.objects;
    let (row, generation) = row_of(leader.replica, key);
    let Some(newest) = objects.newer((objects.cluster, key.stream), key.shard, &row).await?.pop() else {
        return Ok(None);
    };
    // A stop can interrupt an upload after its put.
    if let Some(pending) = row.pending_in(generation)
        && (newest.first.generation, newest.end) == (generation, row.next + 1)
        && objects.header(newest.first).await?.ok().is_none_or(|header| header.last() == pending)
    {
        return Ok(None);
    }
    Ok(Some(newest.first.generation))
}

/// Marks `shards`, and gives the group a generation above `used`.
async fn raise_above(leader: Leader<'_>, used: u8, shards: ShardSet) -> Result<(), String> {
    let mut generation = leader.replica.shared().state.read().generation();
    if generation <= used {
        // The groups of a restored node share one generation.
        generation = leader.view.load().map.generation().max(used + 1);
        let metadata = leader.tier.metadata.get().and_then(Weak::upgrade).ok_or("the node is stopping")?;
        anabranch_cluster::propose(&*metadata, &TakeGeneration { generation }).await.map_err(text)?.map_err(text)?;
        tracing::warn!(
            group = %leader.replica.id(), generation,
            "the tier is newer than the disks, so a new generation begins"
        );
    }
    leader.replica.propose(vec![TierStep::MarkStale { generation, shards }]).await.map_err(text)
}

async fn extend_stale_rows(leader: Leader<'_>) -> Result<(), String> {
    let replica = leader.replica;
    let stale = Vec::from_iter(replica.shared().state.read().shards().filter(|shard| shard.is_stale()).map(key_of));
    if stale.is_empty() {
        return Ok(());
    }
    // The group's clock is as old as its rows, and expired records must not return (I11).
    replica.tick().await.map_err(text)?;

    let mut result = Ok(());
    for some in stale.chunks(REQUESTS_AT_ONCE) {
        let results = join_all(Vec::from_iter(some.iter().map(|key| extend_row(leader, *key)))).await;
        result = results.into_iter().fold(result, Result::and);
        if !leader.may_use_store() {
            break;
        }
    }
    result
}

/// Extends a stale row by the objects that continue it, and names the others in the log.
async fn extend_row(leader: Leader<'_>, key: ShardKey) -> Result<(), String> {
    let Leader { replica, tier, view } = leader;
    let map = view.load().map.clone();
    let Some(stream) = map.stream(key.stream) else { return Ok(()) };
    let (row, generation) = row_of(replica, key);
    let own = tier.objects.newer((tier.objects.cluster, key.stream), key.shard, &row).await?;
    if let Some(newest) = own.last().filter(|newest| newest.first.generation >= generation) {
        // Another leader may have extended the row and uploaded since.
        replica.read_barrier().await.map_err(text)?;
        if !row_of(replica, key).0.is_stale {
            return Ok(());
        }
        return raise_above(leader, newest.first.generation, [(key.stream, key.shard)].into()).await;
    }

    let mut listed = own.clone();
    for folder in map.tier_folders(key.stream, None) {
        if row.next == 0 && (folder.cluster, folder.stream) != (None, key.stream) {
            let source = (folder.cluster.unwrap_or(tier.objects.cluster), folder.stream);
            listed.extend(tier.objects.newer(source, key.shard, &row).await?);
        }
    }
    listed.sort_by_key(|folder| folder.first.generation);
    let is_recovery = map.recovery(replica.id()).is_some_and(|recovery| recovery.generation == generation);
    let has_whole_catalog = is_recovery && map.catalog_recovery().is_none();
    let found = Candidate { leader, key, stream }.choose(&row, &listed, has_whole_catalog).await?;

    // An emptied or wrong store lists nothing.
    confirmed_tier(replica).await.map_err(text)?;
    replica.propose(vec![TierStep::Extend(key.stream, key.shard, found.clone().map(Box::new))]).await.map_err(text)?;

    let stream = stream.stream.name.as_str();
    let shard = key.shard;
    if let Some(Extension { runs, next, uploaded, .. }) = &found {
        let newest_arrival = uploaded.arrival.to_rfc3339();
        tracing::info!(stream, %shard, first = runs[0].first, next, newest_arrival, "took over objects from the tier");
    }

    let (extended, _) = row_of(replica, key);
    for folder in own {
        if let Some(objects) = unused_part(folder, &extended) {
            tracing::warn!(stream, %shard, %objects, "the shard continues without these objects; copy them to keep them");
        }
    }
    Ok(())
}
