//! Invariants of streams, including that their open shards tile the hash key space (I6).

use super::{Violation, ensure};
use crate::catalog::{Catalog, ShardCounts};
use crate::limits::{CREATED_SECONDS_MAX, DELETED_STREAMS_MAX, RECENT_TAG_CALLS_MAX};
use crate::stream::StreamMap;
use anabranch_types::HashKey;
use anabranch_types::limits::TAGS_PER_STREAM_MAX;

pub(super) fn check(catalog: &Catalog) -> Result<(), Violation> {
    for stream in catalog.map.streams() {
        identity(catalog, stream)?;
        shards(catalog, stream)?;
        tiling(stream)?;
        tags(stream)?;
    }
    let floor = catalog.floors.iter().find(|(_, floor)| floor.created_s > CREATED_SECONDS_MAX);
    ensure(floor.is_none(), "creation seconds of deleted streams fit a sequence number", || format!("{floor:?}"))?;
    deleted(catalog)?;
    let counted = ShardCounts::of(&catalog.map);
    ensure(counted == catalog.shard_counts, "the shard counts match the map", || {
        format!("{counted:?}, kept {:?}", catalog.shard_counts)
    })
}

fn deleted(catalog: &Catalog) -> Result<(), Violation> {
    let deleted = &catalog.map.deleted;
    let next = catalog.counters.next_stream;
    let count = deleted.len();
    ensure(count <= DELETED_STREAMS_MAX, "the records of deleted streams are bounded", || format!("{count} records"))?;
    let wrong = deleted.keys().find(|uid| **uid >= next || catalog.map.stream(**uid).is_some());
    ensure(wrong.is_none(), "a deleted stream once existed and is gone", || format!("stream {wrong:?}"))
}

fn identity(catalog: &Catalog, stream: &StreamMap) -> Result<(), Violation> {
    let header = &stream.stream;
    let next = catalog.counters.next_stream;
    let uid = header.uid;
    let name = &header.name;
    ensure(uid.0 > 0 && uid < next, "stream uids are below their counter", || format!("{uid} of {next}"))?;

    let named = catalog.map.stream_named(header.account, name).map(|named| named.stream.uid);
    ensure(named == Some(uid), "a stream is found under its name", || format!("{name} gives {named:?}, not {uid}"))?;

    let version = header.version;
    let latest = catalog.map.version;
    ensure(version <= latest, "a stream's version is at most the map's", || {
        format!("stream {uid} has {version}, the map {latest}")
    })
}

fn tags(stream: &StreamMap) -> Result<(), Violation> {
    let Some(tagging) = stream.tagging() else { return Ok(()) };
    let tags = tagging.tags.len();
    let recent = tagging.recent.len();
    ensure(
        tags <= TAGS_PER_STREAM_MAX && recent <= RECENT_TAG_CALLS_MAX,
        "a stream's tags and their recent calls are bounded",
        || format!("stream {}: {tags} tags, {recent} calls", stream.stream.uid),
    )
}

pub(super) fn shards(catalog: &Catalog, stream: &StreamMap) -> Result<(), Violation> {
    let header = &stream.stream;
    let uid = stream.stream.uid;
    let increasing = stream.shards().windows(2).all(|pair| pair[0].id < pair[1].id);
    ensure(increasing, "a stream's shard ids are unique", || format!("stream {uid}"))?;

    let floor = catalog.floors.get(&(header.account, header.name.clone()));
    for shard in stream.shards() {
        let id = shard.id;
        ensure(id < header.next_shard, "shard ids are below their counter", || {
            format!("stream {uid}: {id} of {}", header.next_shard)
        })?;
        let placed = catalog.map.is_data_group(shard.group) && catalog.map.group(shard.group).is_some();
        ensure(placed, "a shard lives in a data group", || format!("stream {uid}: {id} in group {}", shard.group))?;

        let above = floor.is_none_or(|floor| shard.created_s > floor.created_s);
        ensure(
            above && shard.created_s <= CREATED_SECONDS_MAX,
            "creation seconds exceed those of deleted streams",
            || format!("stream {uid}: {id} has {}, used {floor:?}", shard.created_s),
        )?;
    }
    Ok(())
}

/// Checks I6 and the index of open shards.
pub(super) fn tiling(stream: &StreamMap) -> Result<(), Violation> {
    let uid = stream.stream.uid;
    let open = stream.shards().iter().filter(|shard| shard.is_open()).count();
    ensure(open == stream.open.len(), "the index has every open shard", || {
        format!("stream {uid}: {} of {open}", stream.open.len())
    })?;

    let mut next = Some(HashKey::MIN);
    for (entry, shard) in stream.open.iter().zip(stream.open_shards()) {
        let fits = next == Some(shard.range.start()) && entry.end == shard.range.end();
        ensure(fits, "I6: open ranges tile the hash key space", || {
            format!("stream {uid}: {} starts at {}, not {next:?}", shard.id, shard.range.start())
        })?;
        next = shard.range.end().0.checked_add(1).map(HashKey);
    }
    ensure(next.is_none(), "I6: open ranges tile the hash key space", || format!("stream {uid}: {next:?} is missing"))
}
