//! Routes records to the groups that hold their shards, packs them, and tracks their positions in the request.

use anabranch_catalog::{Shard, StreamMap};
use anabranch_cluster::{Bundle, PutChunks, PutItem, PutRecordIn, PutRequest, RoutedBy, ShardKey};
use anabranch_types::{GroupId, RecordId, RequestId, ShardId, Timestamp, saved_bytes};
use std::sync::Arc;

/// If most of a part's bytes are in items below this size, it becomes a bundle: all its chunks are compressed as one
/// frame. Larger items shrink well by themselves, and no replica has to expand them.
pub(super) const SMALL_ITEM_BYTES: usize = 4 << 10;
/// An item of this size is compressed also within a bundle, so that the store and the readers of a hot shard gain.
const LARGE_ITEM_BYTES: usize = 16 << 10;
/// Upper bound of what a chunk adds to a record: its lengths, and a header.
const PACKING_BYTES: usize = 18;

/// The part of a call that goes to one group.
pub(crate) struct Part {
    pub request: Arc<PutRequest>,
    /// For each item (one per shard), the positions of its records in the client's request.
    pub positions: Vec<Vec<usize>>,
}

impl Part {
    pub fn count(&self) -> usize {
        self.positions.iter().map(Vec::len).sum()
    }

    /// The bytes of its chunks before compression, which count for memory and for the cap.
    pub fn plain_bytes(&self) -> usize {
        self.request.items.iter().map(|item| item.records.plain_bytes()).sum()
    }

    /// The bytes of its chunks, as they are sent and logged.
    pub fn bytes(&self) -> usize {
        self.request.sent_bytes()
    }
}

#[cfg(feature = "planted-bugs")]
mod planted {
    use anabranch_runtime::planted::{Bug, is_planted};
    use anabranch_types::HashKey;

    pub fn routes_by(hash_key: HashKey) -> HashKey {
        HashKey(hash_key.0.saturating_sub(u128::from(is_planted(Bug::RoutesOffByOne))))
    }
}

/// A record and its position in the client's request.
pub(crate) type IndexedRecord = (usize, PutRecordIn);

/// Splits records by group, and packs those of each shard. They keep their order (I4). `ids` are by position, or empty.
pub(crate) fn split(
    map: &StreamMap,
    records: &[IndexedRecord],
    ids: &[RecordId],
    request_id: RequestId,
    issued: Timestamp,
    small_item_bytes: usize,
) -> Vec<Part> {
    let route = |(index, (_, record)): (usize, &IndexedRecord)| {
        let shard = shard_of(map, record);
        (shard.group, shard.id, index)
    };
    let mut routed: Vec<Routed> = records.iter().enumerate().map(route).collect();
    // The stable sort is fast on the runs that a Produce call consists of.
    routed.sort();

    let bytes =
        |routed: &[Routed]| routed.iter().map(|(_, _, index)| packed_bytes_max(&records[*index].1)).sum::<usize>();
    let item = |routed: &[Routed], bundles: bool| {
        let compresses = !bundles || bytes(routed) >= LARGE_ITEM_BYTES;
        let own = routed.iter().map(|(_, _, index)| &records[*index]);
        let positions: Vec<usize> = own.clone().map(|(position, _)| *position).collect();
        let own = own.map(|(_, record)| record.borrowed());
        let item = PutItem {
            shard: ShardKey { stream: map.stream.uid, shard: routed[0].1 },
            records: if compresses { PutChunks::pack_compressed(own) } else { PutChunks::pack(own) },
            ids: if ids.is_empty() { Vec::new() } else { positions.iter().map(|position| ids[*position]).collect() },
        };
        (item, positions)
    };

    let routed_by = (!ids.is_empty()).then(|| RoutedBy::of(map));
    let part = |routed: &[Routed]| {
        let shards = || routed.chunk_by(|one, next| one.1 == next.1);
        let is_plaintext = records[routed[0].2].1.partition_key.is_some();
        let bundles = is_plaintext && suits_bundle(shards().map(bytes), small_item_bytes);
        let (mut items, positions): (Vec<PutItem>, _) = shards().map(|routed| item(routed, bundles)).unzip();
        if bundles {
            Bundle::compress(&mut Vec::from_iter(items.iter_mut().map(|item| &mut item.records)));
        }
        Part { request: Arc::new(PutRequest { group: routed[0].0, request_id, issued, items, routed_by }), positions }
    };
    routed.chunk_by(|one, next| one.0 == next.0).map(part).collect()
}

pub(super) fn shard_of<'a>(map: &'a StreamMap, record: &PutRecordIn) -> &'a Shard {
    let hash_key = record.hash_key;
    #[cfg(feature = "planted-bugs")]
    let hash_key = planted::routes_by(hash_key);
    map.route(hash_key)
}

/// A record's group, shard and index.
type Routed = (GroupId, ShardId, usize);

/// Upper bound of [`Part::plain_bytes`] for `records`.
pub(super) fn plain_bytes_max(records: &[IndexedRecord]) -> usize {
    let saved = |record: &PutRecordIn| if record.partition_key.is_none() { saved_bytes(&record.data) } else { 0 };
    records.iter().map(|(_, record)| packed_bytes_max(record) + saved(record)).sum()
}

fn packed_bytes_max(record: &PutRecordIn) -> usize {
    PACKING_BYTES + record.partition_key.as_ref().map_or(0, |key| key.as_bytes().len()) + record.data.len()
}

/// Whether items of these sizes should be compressed together.
fn suits_bundle(sizes: impl Iterator<Item = usize>, small_item_bytes: usize) -> bool {
    let mut total_bytes = 0;
    let mut small_bytes = 0;
    let mut small_items = 0;
    for bytes in sizes {
        total_bytes += bytes;
        if bytes < small_item_bytes {
            small_bytes += bytes;
            small_items += 1;
        }
    }
    small_items > 1 && 2 * small_bytes >= total_bytes && total_bytes <= Bundle::PLAIN_BYTES_MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_is_bundled_if_most_of_it_is_in_small_items() {
        let suits = |sizes: &[usize]| suits_bundle(sizes.iter().copied(), SMALL_ITEM_BYTES);
        assert!(suits(&[1_000; 80]) && suits(&[3_000, 3_000, 5_000]));
        assert!(!suits(&[3_000]) && !suits(&[8_000; 10]) && !suits(&[1_000, 1_000, 60_000]));
        assert!(!suits(&[3_000; 400]), "they exceed a bundle");
    }
}
