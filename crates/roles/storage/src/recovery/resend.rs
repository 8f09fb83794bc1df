//! Repeats the catalog's commands that a recovered group may have lost, before it serves a call or expires a record.

use crate::codec;
use crate::hosted_group::HostedGroup;
use crate::split;
use anabranch_catalog::{RoundStage, Shard, ShardMap, StreamMap, StreamStatus};
use anabranch_cluster::{NewShards, NodeError};
use anabranch_coordination::{Command, Entry, EntryVersion, Request, encode};
use anabranch_shard::{
    DropStream, GroupState, Outcome, PrepareImport, Seal, SetRetention, ShardSet, ShardState, Split,
};
use anabranch_types::{StreamUid, Timestamp};
use bytes::Bytes;
use futures::future::try_join_all;

/// So many streams share each sync.
const STREAMS_AT_ONCE: usize = 64;

/// `map` must be from after the replica stopped. It then lacks a stream of the group only if that was deleted.
pub(super) async fn resend(host: &HostedGroup, map: &ShardMap, generation: u8) -> Result<(), NodeError> {
    if map.coordination_group() == Some(host.id()) {
        let request = Request::encode(host.env().random.u128(), u64::MAX, &encode(&Command::FenceWorkers(generation)));
        let entry = Entry::encode(EntryVersion::BoundedMemory, host.env().now(), &[request]);
        return host.group().propose_freeing(entry).await.map(drop).map_err(|error| host.propose_failed(error));
    }

    #[cfg(feature = "planted-bugs")]
    let generation = match anabranch_runtime::planted::Bug::ReusesSequenceNumbers {
        bug if anabranch_runtime::planted::is_planted(bug) => 0,
        _ => generation,
    };
    settle_splits(host, map).await?;
    // No stream has this uid, so the command only raises the generation.
    propose_each(host, &[PrepareImport { stream: StreamUid(0), generation }.encode()]).await?;

    let by_stream = commands(host, &host.shared().state.read(), map);
    for streams in by_stream.chunks(STREAMS_AT_ONCE) {
        try_join_all(streams.iter().map(|commands| propose_each(host, commands))).await?;
    }

    crate::tier::extension::mark_stale(host.for_tier(), map, generation).await?;
    crate::trim::catch_up(host).await
}

/// Leaves each shard to one group. A split stands if the catalog has committed it or this replica has its `Finish`.
async fn settle_splits(host: &HostedGroup, map: &ShardMap) -> Result<(), NodeError> {
    let pending = map.split_of(host.id()).map(|split| split.child.id);
    for child in host.frozen_for().into_iter().chain(pending) {
        split::log(host, &Split::Cancel { child }).await?;
        tracing::info!(group = %host.id(), %child, "the recovery settled a split");
    }

    let mut shards: ShardSet = host.shared().state.read().shards().map(|own| (own.stream, own.epoch.shard)).collect();
    shards.retain(|(stream, id)| {
        map.stream(*stream).and_then(|stream| stream.shard(*id)).is_some_and(|shard| shard.group != host.id())
    });
    if shards.is_empty() { Ok(()) } else { split::log(host, &Split::Release { shards }).await }
}

async fn propose_each(host: &HostedGroup, commands: &[Bytes]) -> Result<(), NodeError> {
    for command in commands {
        if let Outcome::Rejected(rejection) = host.propose(command.clone()).await? {
            return Err(NodeError::unavailable(rejection));
        }
    }
    Ok(())
}

fn commands(host: &HostedGroup, state: &GroupState, map: &ShardMap) -> Vec<Vec<Bytes>> {
    let is_live = |stream: &StreamMap| stream.stream.status != StreamStatus::Deleting;
    let is_deleted = |uid: &StreamUid| map.stream(*uid).or(map.hidden_stream(*uid)).is_none_or(|own| !is_live(own));
    let deleted = state.streams().map(|stream| stream.uid).filter(is_deleted);
    let drops = deleted.map(|stream| vec![DropStream { stream }.encode()]);
    let changes = map.streams().filter(|stream| is_live(stream)).map(|stream| stream_commands(host, state, stream));
    drops.chain(changes).filter(|commands| !commands.is_empty()).collect()
}

fn stream_commands(host: &HostedGroup, state: &GroupState, map: &StreamMap) -> Vec<Bytes> {
    let stream = map.stream.uid;
    let children = map.round().into_iter().flat_map(|round| &round.children);
    let is_here = |shard: &&Shard| shard.group == host.id() && !state.has_moved(stream, shard.id);
    let shards: Vec<Shard> = map.shards().iter().chain(children).filter(is_here).copied().collect();
    if shards.is_empty() {
        return Vec::new();
    }

    let retention = map.stream.target_retention();
    // The stream's version also restores the fences against plaintext and stale routing.
    let retention_change = map.stream.version;
    let missing: Vec<Shard> = shards.iter().filter(|shard| state.shard(stream, shard.id).is_none()).copied().collect();
    let first = if missing.is_empty() {
        SetRetention { stream, retention, change: retention_change.0 }.encode()
    } else {
        let account = map.stream.account;
        let name = map.stream.name.clone();
        codec::create_shards(&NewShards { stream, account, name, retention, shards: missing, retention_change })
            .encode()
    };

    // The controller may commit a round with the endings that the lost replicas have returned.
    let sealing = map.round().filter(|round| round.stage == RoundStage::Sealing);
    let parents = sealing.map(|round| round.parents()).unwrap_or_default();
    let open =
        shards.iter().filter(|shard| state.shard(stream, shard.id).is_none_or(|own| own.state == ShardState::Open));
    let seals = open.filter(|shard| !shard.is_open() || parents.contains(&shard.id)).map(|shard| {
        let ended = shard.ending().map(|ending| Timestamp::from_millis(ending.arrival_s * 1_000));
        Seal { stream, shard: shard.id, closed: ended.unwrap_or_else(|| host.env().now()) }.encode()
    });
    std::iter::once(first).chain(seals).collect()
}
