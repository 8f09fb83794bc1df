//! Chooses the streams of a salvage from the survivors' catalog and the newest backup.

use super::{Base, Survivors};
use crate::error::BackupError;
use crate::manifest::stream_of;
use anabranch_catalog::{Image, ShardMap, StreamMap, StreamStatus};
use anabranch_types::{StreamUid, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(super) type StreamMaps = BTreeMap<StreamUid, Arc<StreamMap>>;

/// Takes the newer version of each stream.
pub(super) fn merge(catalog: &ShardMap, base: Option<&Base>, now: Timestamp) -> Result<StreamMaps, BackupError> {
    let mut streams = StreamMaps::new();
    for (uid, image) in base.iter().flat_map(|base| &base.state.streams) {
        streams.insert(*uid, stream_of(*uid, image)?);
    }

    // A stream that is being created counts too, because a later catalog may have activated it.
    let live = |uid| catalog.stream(uid).filter(|own| own.stream.status != StreamStatus::Deleting);
    streams.retain(|uid, _| live(*uid).is_some() || catalog.hidden_stream(*uid).is_some() || !catalog.has_had(*uid));

    let has_newer_catalog = base.is_some_and(|base| base.origin.catalog > Some(catalog.version()));
    for own in catalog.streams().filter_map(|own| live(own.stream.uid)) {
        let uid = own.stream.uid;
        let image = Image::of_resharded(own, now);
        let image = match streams.get(&uid) {
            None if has_newer_catalog => continue,
            Some(known) if known.stream.version > own.stream.version => continue,
            // A backup reads the keys later than the rest of the stream.
            Some(known) if known.data_keys().count() > own.data_keys().count() => {
                image.with_keys_of(Image::of_stream(known))
            }
            _ => image,
        };
        streams.insert(uid, stream_of(uid, &image.encode())?);
    }

    // A stream was deleted if a later one has its name.
    let newest: BTreeMap<_, _> =
        streams.iter().map(|(uid, map)| ((map.stream.account, &map.stream.name), *uid)).collect();
    let newest: BTreeSet<StreamUid> = newest.into_values().collect();
    streams.retain(|uid, _| newest.contains(uid));
    Ok(streams)
}

/// Adds the trims that only a data group knows, because its log is ahead of the surviving catalog.
pub(super) fn add_cuts(survivors: &Survivors, streams: &mut StreamMaps) {
    for replica in &survivors.replicas {
        replica.contents.state(|state| {
            for shard in state.shards() {
                let id = shard.epoch.shard;
                if let Some(map) = streams.get_mut(&shard.stream)
                    && map.shard(id).is_some_and(|known| known.epoch() == shard.epoch)
                    && let Some(cut) = shard.cut.filter(|cut| cut.counter >= map.stream.kept_from(id))
                {
                    Arc::make_mut(map).stream.cuts.insert(id, cut);
                }
            }
        });
    }
}

/// Describes the streams that are older than `base` and not in it. An outdated catalog still has a deleted stream.
pub(super) fn revived(catalog: &ShardMap, base: &Base, streams: &StreamMaps) -> Vec<String> {
    let Base { manifest, state, origin } = base;
    if catalog.restore().is_some_and(|restore| restore.generation > manifest.generation) {
        // The catalog is newer than the backup, and a restored stream keeps its creation time.
        return Vec::new();
    }
    let lacking = streams.values().map(|map| &map.stream).filter(|stream| !state.streams.contains_key(&stream.uid));
    // The time of a salvage does not date its streams.
    let older = lacking.filter(|stream| {
        state.streams.keys().any(|uid| *uid > stream.uid)
            || origin.catalog.is_none() && stream.created < manifest.created
    });
    let remedy = "It is kept: delete it after the restore if it is not wanted";
    older
        .map(|stream| {
            format!(
                "stream {} may have been deleted before backup {}, which lacks it. {remedy}",
                stream.name, manifest.id
            )
        })
        .collect()
}

/// Describes the records in shards that were created after the newest catalog.
pub(super) fn unknown_shards(survivors: &Survivors, streams: &StreamMaps) -> Vec<String> {
    let mut unknown: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for replica in &survivors.replicas {
        replica.contents.state(|state| {
            for shard in state.shards().filter(|shard| shard.newest.is_some()) {
                let is_unknown = match streams.get(&shard.stream) {
                    Some(stream) => shard.epoch.shard >= stream.stream.next_shard,
                    None => !survivors.catalog.has_had(shard.stream) && streams.keys().all(|uid| *uid < shard.stream),
                };
                if let Some(stream) = state.stream(shard.stream).filter(|_| is_unknown) {
                    unknown.entry(stream.name.to_string()).or_default().insert(shard.epoch.shard.to_string());
                }
            }
        });
    }
    let describe = |(stream, shards): (String, BTreeSet<String>)| {
        let shards = shards.into_iter().collect::<Vec<_>>().join(", ");
        format!("the catalog lacks {shards} of {stream}, whose records are left out: {}", super::report::NEWER_CATALOG)
    };
    unknown.into_iter().map(describe).collect()
}
