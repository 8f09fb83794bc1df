//! Writing records. A put travels as chunks, and its results as runs. 0.7.0 sends some puts record by record.

use super::error::{throttled_in, throttled_out};
use super::{
    CodecError, attempt_in, attempt_out, counter_in, error_in, error_out, needed, shard_key_in, shard_key_out, uint128,
    uint128_in,
};
use crate::error::NodeError;
use crate::roles::storage::{Attempt, PutItem, PutRecordIn, PutReply, PutRequest, RecordResult, RoutedBy};
use anabranch_proto::peer::v1 as proto;
use anabranch_shard::{Bundle, PUT_RECORDS_MAX, PutChunks};
use anabranch_types::{
    ENCRYPTION_OVERHEAD_BYTES, GroupId, HashKey, MapVersion, PartitionKey, RecordId, RequestId, Timestamp, WriterId,
};
use bytes::{BufMut, Bytes};
use proto::put_reply::Outcome;
use proto::record_fate::Fate;

/// The most identities in a request, and the most results in a reply. Each is far larger in memory than on the wire.
const IDS_MAX: usize = 1 << 16;
const HASH_KEY_BYTES: usize = 16;

pub(in crate::wire) fn put_out(request: &PutRequest, attempt: Attempt) -> proto::PutRequest {
    let is_packed = !request.is_lookup();
    let frame = request.bundle().filter(|_| is_packed).map(|bundle| bundle.frame().clone());
    let packed = request.items.iter().filter(|_| is_packed);
    proto::PutRequest {
        group: request.group.0,
        request_id: Some(uint128(request.request_id.0)),
        issued_ms: request.issued.as_millis(),
        attempt: attempt_out(attempt),
        items: request.items.iter().filter(|_| !is_packed).map(lookup_item_out).collect(),
        packed_items: packed.map(|item| packed_item_out(item, frame.is_some())).collect(),
        bundle: frame.unwrap_or_default(),
        routed_by: request.routed_by.map(|by| proto::RoutedBy { version: by.version.0, distribution: by.distribution }),
    }
}

pub(in crate::wire) fn put_in(request: proto::PutRequest) -> Result<(PutRequest, Attempt), CodecError> {
    let attempt = attempt_in(request.attempt)?;
    let plain = request.items.iter();
    let packed = request.packed_items.iter();
    let ids = plain.clone().map(|item| &item.ids).chain(packed.clone().map(|item| &item.ids));
    if ids.flatten().map(|run| run.numbers.len()).sum::<usize>() > IDS_MAX {
        return Err(CodecError::invalid("ids", format!("more than {IDS_MAX}")));
    }
    let records = plain.map(|item| item.records.len()).chain(packed.map(|item| item.hash_keys.len() / HASH_KEY_BYTES));
    if records.sum::<usize>() > PUT_RECORDS_MAX as usize {
        return Err(CodecError::invalid("records", format!("more than {PUT_RECORDS_MAX}")));
    }
    let packed = packed_items_in(request.packed_items, request.bundle)?.into_iter().map(Ok);
    let request = PutRequest {
        group: GroupId(request.group),
        request_id: RequestId(uint128_in(request.request_id, "request id")?),
        issued: Timestamp::from_millis(request.issued_ms),
        items: request.items.into_iter().map(item_in).chain(packed).collect::<Result<_, _>>()?,
        routed_by: request
            .routed_by
            .map(|by| RoutedBy { version: MapVersion(by.version), distribution: by.distribution }),
    };
    let has_ids = request.has_ids();
    let is_lookup = request.is_lookup();
    for item in &request.items {
        if item.records.is_empty() && !is_lookup {
            return Err(CodecError::Missing { field: "records" });
        }
        if has_ids && !is_lookup && item.ids.len() != item.records.len() {
            return Err(CodecError::invalid("ids", "not one per record"));
        }
    }
    Ok((request, attempt))
}

fn packed_item_out(item: &PutItem, is_bundled: bool) -> proto::PackedPutItem {
    let mut hash_keys = Vec::with_capacity(item.records.len() * HASH_KEY_BYTES);
    item.records.infos().iter().for_each(|info| hash_keys.put_u128(info.hash_key.0));
    proto::PackedPutItem {
        shard: Some(shard_key_out(item.shard)),
        chunks: if is_bundled { Bytes::new() } else { item.records.bytes().clone() },
        bundled_bytes: if is_bundled { item.records.bytes().len() as u32 } else { 0 },
        hash_keys: hash_keys.into(),
        sizes: item.records.compressed_sizes().into_iter().flat_map(u32::to_be_bytes).collect(),
        ids: ids_out(&item.ids),
    }
}

/// A bundle is expanded and checked here, because an invalid one in the log would stop every replica.
fn packed_items_in(items: Vec<proto::PackedPutItem>, frame: Bytes) -> Result<Vec<PutItem>, CodecError> {
    if frame.is_empty() {
        return items.into_iter().map(packed_item_in).collect();
    }
    let plain_bytes = items.iter().map(|item| item.bundled_bytes as usize).sum();
    let (bundle, mut plain) =
        Bundle::expand(&frame, plain_bytes).map_err(|error| CodecError::invalid("bundle", error))?;
    let expanded = items.into_iter().map(|mut item| {
        item.chunks = plain.split_to(item.bundled_bytes as usize);
        packed_item_in(item)
    });
    let mut items = expanded.collect::<Result<Vec<_>, _>>()?;
    bundle.attach(&mut Vec::from_iter(items.iter_mut().map(|item| &mut item.records)));
    Ok(items)
}

fn packed_item_in(item: proto::PackedPutItem) -> Result<PutItem, CodecError> {
    let (hash_keys, []) = item.hash_keys.as_chunks::<HASH_KEY_BYTES>() else {
        return Err(CodecError::invalid("hash keys", "not 16 bytes each"));
    };
    let (sizes, []) = item.sizes.as_chunks() else {
        return Err(CodecError::invalid("sizes", "not 4 bytes each"));
    };
    let sizes: Vec<u32> = sizes.iter().copied().map(u32::from_be_bytes).collect();
    let hash_keys = hash_keys.iter().map(|key| HashKey(u128::from_be_bytes(*key)));
    let records = PutChunks::check(item.chunks, hash_keys, &sizes);
    let records = records.map_err(|error| CodecError::invalid("chunks", error))?;
    Ok(PutItem { shard: shard_key_in(item.shard)?, records, ids: ids_in(item.ids)? })
}

fn lookup_item_out(item: &PutItem) -> proto::PutItem {
    proto::PutItem { shard: Some(shard_key_out(item.shard)), records: Vec::new(), ids: ids_out(&item.ids) }
}

fn item_in(item: proto::PutItem) -> Result<PutItem, CodecError> {
    let records = item.records.into_iter().map(record_in).collect::<Result<_, _>>()?;
    Ok(PutItem { shard: shard_key_in(item.shard)?, records, ids: ids_in(item.ids)? })
}

fn ids_out(ids: &[RecordId]) -> Vec<proto::RecordIds> {
    let run = |run: &[RecordId]| proto::RecordIds {
        writer: Some(uint128(run[0].writer.0)),
        settled_below: run[0].settled_below,
        numbers: run.iter().map(|id| id.number).collect(),
    };
    RecordId::runs(ids).map(run).collect()
}

fn ids_in(runs: Vec<proto::RecordIds>) -> Result<Vec<RecordId>, CodecError> {
    let mut ids = Vec::with_capacity(runs.iter().map(|run| run.numbers.len()).sum());
    for proto::RecordIds { writer, settled_below, numbers } in runs {
        let writer = WriterId(uint128_in(writer, "writer")?);
        ids.extend(numbers.into_iter().map(|number| RecordId { writer, number, settled_below }));
    }
    Ok(ids)
}

fn record_in(record: proto::PutRecord) -> Result<PutRecordIn, CodecError> {
    let partition_key = record.partition_key.map(PartitionKey::or_none).transpose();
    let partition_key = partition_key.map_err(|error| CodecError::invalid("partition key", error))?;
    if partition_key.is_none() && record.data.len() < ENCRYPTION_OVERHEAD_BYTES {
        return Err(CodecError::Missing { field: "partition key" });
    }
    let hash_key = HashKey(uint128_in(record.hash_key, "hash key")?);
    Ok(PutRecordIn { hash_key, partition_key, data: record.data })
}

/// Only the sender of a packed request knows runs.
pub(in crate::wire) fn put_reply_out(reply: Result<PutReply, NodeError>, is_packed: bool) -> proto::PutReply {
    let item = |results: &Vec<RecordResult>| {
        let runs = results.chunk_by(|one, next| is_packed && successor(*one) == *next);
        let fate =
            |run: &[RecordResult]| proto::RecordFate { fate: Some(result_out(run[0])), more: run.len() as u32 - 1 };
        proto::ItemFates { fates: runs.map(fate).collect() }
    };
    let outcome = match reply {
        Ok(reply) => Outcome::Fates(proto::PutFates { items: reply.results.iter().map(item).collect() }),
        Err(error) => Outcome::Error(error_out(error)),
    };
    proto::PutReply { outcome: Some(outcome), takes_chunks: true }
}

pub(in crate::wire) fn put_reply_in(reply: proto::PutReply) -> Result<Result<PutReply, NodeError>, CodecError> {
    let items = match needed(reply.outcome, "outcome")? {
        Outcome::Fates(fates) => fates.items,
        Outcome::Error(error) => return error_in(error).map(Err),
    };
    let count = |item: &proto::ItemFates| item.fates.iter().map(|fate| fate.more as usize + 1).sum::<usize>();
    if items.iter().map(count).sum::<usize>() > IDS_MAX {
        return Err(CodecError::invalid("fates", format!("more than {IDS_MAX}")));
    }
    let item_in = |item: proto::ItemFates| {
        let mut results = Vec::with_capacity(count(&item));
        for fate in item.fates {
            let length = fate.more as usize + 1;
            results.extend(std::iter::successors(Some(result_in(fate)?), |last| Some(successor(*last))).take(length));
        }
        Ok(results)
    };
    Ok(Ok(PutReply { results: items.into_iter().map(item_in).collect::<Result<_, CodecError>>()? }))
}

/// The result that continues a run.
fn successor(mut result: RecordResult) -> RecordResult {
    if let RecordResult::Stored { counter, .. } | RecordResult::Repeated { counter, .. } = &mut result {
        *counter = counter.next();
    }
    result
}

fn result_out(fate: RecordResult) -> Fate {
    match fate {
        RecordResult::Stored { counter, arrival } => {
            Fate::Stored(proto::Stored { counter: counter.bits(), arrival_ms: arrival.as_millis() })
        }
        RecordResult::Repeated { counter, arrival, is_encrypted } => {
            let stored = Some(proto::Stored { counter: counter.bits(), arrival_ms: arrival.as_millis() });
            Fate::Repeated(proto::Repeated { stored, encrypted: is_encrypted })
        }
        RecordResult::Settled => Fate::Settled(proto::Empty {}),
        RecordResult::Throttled { bucket, retry_after } => Fate::Throttled(throttled_out(bucket, retry_after)),
        RecordResult::Closed => Fate::Closed(proto::Empty {}),
        RecordResult::Misrouted => Fate::Misrouted(proto::Empty {}),
        RecordResult::TooOld => Fate::TooOld(proto::Empty {}),
    }
}

fn result_in(fate: proto::RecordFate) -> Result<RecordResult, CodecError> {
    Ok(match needed(fate.fate, "fate")? {
        Fate::Stored(stored) => RecordResult::Stored {
            counter: counter_in(stored.counter, "counter")?,
            arrival: Timestamp::from_millis(stored.arrival_ms),
        },
        Fate::Repeated(proto::Repeated { stored, encrypted }) => {
            let proto::Stored { counter, arrival_ms } = needed(stored, "stored")?;
            let counter = counter_in(counter, "counter")?;
            let arrival = Timestamp::from_millis(arrival_ms);
            RecordResult::Repeated { counter, arrival, is_encrypted: encrypted }
        }
        Fate::Settled(proto::Empty {}) => RecordResult::Settled,
        Fate::Throttled(throttled) => {
            let (bucket, retry_after) = throttled_in(throttled)?;
            RecordResult::Throttled { bucket, retry_after }
        }
        Fate::Closed(proto::Empty {}) => RecordResult::Closed,
        Fate::Misrouted(proto::Empty {}) => RecordResult::Misrouted,
        Fate::TooOld(proto::Empty {}) => RecordResult::TooOld,
    })
}
