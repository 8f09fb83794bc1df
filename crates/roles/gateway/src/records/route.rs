//! Routes records to the groups that hold their shards, and tracks their positions in the request.

use anabranch_api::PutEntry;
use anabranch_catalog::StreamMap;
use anabranch_cluster::{PutItem, PutRecordIn, PutReply, PutRequest, RecordResult, ShardKey};
use anabranch_types::{GroupId, RecordId, RequestId, ShardId, Timestamp};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The part of a call that goes to one group.
pub(crate) struct Part {
    pub request: Arc<PutRequest>,
    /// For each item (one per shard), the positions of its records in the client's request.
    pub positions: Vec<Vec<usize>>,
}

impl Part {
    /// Returns the shards that `reply` reports as closed, and the records that were therefore not written.
    pub fn closed(&self, reply: &PutReply) -> (BTreeSet<ShardId>, Vec<IndexedRecord>) {
        let (mut shards, mut records) = (BTreeSet::new(), Vec::new());
        for ((item, positions), record_results) in self.request.items.iter().zip(&self.positions).zip(&reply.results) {
            for ((record, position), result) in item.records.iter().zip(positions).zip(record_results) {
                if *result == RecordResult::Closed {
                    shards.insert(item.shard.shard);
                    records.push((*position, record.clone()));
                }
            }
        }
        (shards, records)
    }

    pub fn count(&self) -> usize {
        self.positions.iter().map(Vec::len).sum()
    }

    /// The bytes of data and partition keys.
    pub fn bytes(&self) -> usize {
        let records = self.request.items.iter().flat_map(|item| &item.records);
        records
            .map(|record| record.data.len() + record.partition_key.as_ref().map_or(0, |key| key.as_str().len()))
            .sum()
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

/// Computes each record's hash key and position.
pub(crate) fn records(entries: Vec<PutEntry>) -> Vec<IndexedRecord> {
    let record = |entry: PutEntry| PutRecordIn {
        hash_key: entry.explicit_hash_key.unwrap_or_else(|| entry.partition_key.hash_key()),
        partition_key: Some(entry.partition_key),
        data: entry.data,
    };
    entries.into_iter().map(record).enumerate().collect()
}

/// Splits records by group and shard. Records of one shard keep the client's order (I4). `ids` are by position, or
/// empty.
pub(crate) fn split(
    map: &StreamMap,
    records: Vec<IndexedRecord>,
    ids: &[RecordId],
    request_id: RequestId,
    issued: Timestamp,
) -> Vec<Part> {
    let mut routed: Vec<(GroupId, ShardId, usize, PutRecordIn)> = Vec::with_capacity(records.len());
    for (position, record) in records {
        #[cfg(feature = "planted-bugs")]
        let routed_by = planted::routes_by(record.hash_key);
        #[cfg(not(feature = "planted-bugs"))]
        let routed_by = record.hash_key;
        let shard = map.route(routed_by);
        routed.push((shard.group, shard.id, position, record));
    }
    routed.sort_by_key(|(group, shard, position, _)| (*group, *shard, *position));
    let stream = map.stream.uid;
    let mut parts: Vec<(PutRequest, Vec<Vec<usize>>)> = Vec::new();
    for (group, shard, position, record) in routed {
        if parts.last().is_none_or(|(request, _)| request.group != group) {
            parts.push((PutRequest { group, request_id, issued, items: Vec::new() }, Vec::new()));
        }
        let (request, positions) = parts.last_mut().expect("pushed when there was none");
        let shard = ShardKey { stream, shard };
        if request.items.last().is_none_or(|item| item.shard != shard) {
            request.items.push(PutItem { shard, records: Vec::new(), ids: Vec::new() });
            positions.push(Vec::new());
        }
        let item = request.items.last_mut().expect("pushed when there was none");
        item.records.push(record);
        item.ids.extend(ids.get(position));
        positions.last_mut().expect("one list of positions per item").push(position);
    }
    parts.into_iter().map(|(request, positions)| Part { request: Arc::new(request), positions }).collect()
}
