//! Routes records to the groups that hold their shards, packs them, and tracks their positions in the request.

use anabranch_catalog::StreamMap;
use anabranch_cluster::{PutChunks, PutItem, PutRecordIn, PutRequest, RoutedBy, ShardKey};
use anabranch_types::{GroupId, RecordId, RequestId, ShardId, Timestamp};
use std::sync::Arc;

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

    /// The bytes of its chunks, as they are sent and stored.
    pub fn bytes(&self) -> usize {
        self.request.items.iter().map(|item| item.records.bytes().len()).sum()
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
    compresses: bool,
) -> Vec<Part> {
    let route = |(index, (_, record)): (usize, &IndexedRecord)| {
        #[cfg(feature = "planted-bugs")]
        let shard = map.route(planted::routes_by(record.hash_key));
        #[cfg(not(feature = "planted-bugs"))]
        let shard = map.route(record.hash_key);
        (shard.group, shard.id, index)
    };
    let mut routed: Vec<Routed> = records.iter().enumerate().map(route).collect();
    // The stable sort is fast on the runs that a Produce call consists of.
    routed.sort();

    let item = |routed: &[Routed]| {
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
        let (items, positions) = routed.chunk_by(|one, next| one.1 == next.1).map(item).unzip();
        Part { request: Arc::new(PutRequest { group: routed[0].0, request_id, issued, items, routed_by }), positions }
    };
    routed.chunk_by(|one, next| one.0 == next.0).map(part).collect()
}

/// A record's group, shard and index.
type Routed = (GroupId, ShardId, usize);
