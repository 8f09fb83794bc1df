//! Writing records.

use super::error::{throttled_in, throttled_out};
use super::{
    CodecError, attempt_in, attempt_out, counter_in, error_in, error_out, needed, shard_key_in, shard_key_out, uint128,
    uint128_in,
};
use crate::error::NodeError;
use crate::roles::storage::{Attempt, PutItem, PutRecordIn, PutReply, PutRequest, RecordResult};
use anabranch_proto::peer::v1 as proto;
use anabranch_types::{
    ENCRYPTION_OVERHEAD_BYTES, GroupId, HashKey, PartitionKey, RecordId, RequestId, Timestamp, WriterId,
};
use proto::put_reply::Outcome;
use proto::record_fate::Fate;

/// The most identities in a request. Each takes one byte on the wire and 32 once decoded.
const IDS_MAX: usize = 1 << 16;

pub(in crate::wire) fn put_out(request: &PutRequest, attempt: Attempt) -> proto::PutRequest {
    proto::PutRequest {
        group: request.group.0,
        request_id: Some(uint128(request.request_id.0)),
        issued_ms: request.issued.as_millis(),
        attempt: attempt_out(attempt),
        items: request.items.iter().map(item_out).collect(),
    }
}

pub(in crate::wire) fn put_in(request: proto::PutRequest) -> Result<(PutRequest, Attempt), CodecError> {
    let attempt = attempt_in(request.attempt)?;
    if request.items.iter().flat_map(|item| &item.ids).map(|run| run.numbers.len()).sum::<usize>() > IDS_MAX {
        return Err(CodecError::invalid("ids", format!("more than {IDS_MAX}")));
    }
    let request = PutRequest {
        group: GroupId(request.group),
        request_id: RequestId(uint128_in(request.request_id, "request id")?),
        issued: Timestamp::from_millis(request.issued_ms),
        items: request.items.into_iter().map(item_in).collect::<Result<_, _>>()?,
    };
    let (has_ids, is_lookup) = (request.has_ids(), request.is_lookup());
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

fn item_out(item: &PutItem) -> proto::PutItem {
    let records = item.records.iter().map(|record| proto::PutRecord {
        hash_key: Some(uint128(record.hash_key.0)),
        partition_key: record.partition_key.as_ref().map(|key| key.as_str().to_owned()),
        data: record.data.clone(),
    });
    let ids = RecordId::runs(&item.ids).map(|run| proto::RecordIds {
        writer: Some(uint128(run[0].writer.0)),
        settled_below: run[0].settled_below,
        numbers: run.iter().map(|id| id.number).collect(),
    });
    proto::PutItem { shard: Some(shard_key_out(item.shard)), records: records.collect(), ids: ids.collect() }
}

fn item_in(item: proto::PutItem) -> Result<PutItem, CodecError> {
    let mut ids = Vec::new();
    for proto::RecordIds { writer, settled_below, numbers } in item.ids {
        let writer = WriterId(uint128_in(writer, "writer")?);
        ids.extend(numbers.into_iter().map(|number| RecordId { writer, number, settled_below }));
    }
    let records = item.records.into_iter().map(record_in).collect::<Result<_, _>>()?;
    Ok(PutItem { shard: shard_key_in(item.shard)?, records, ids })
}

fn record_in(record: proto::PutRecord) -> Result<PutRecordIn, CodecError> {
    let partition_key = record.partition_key.map(PartitionKey::new).transpose();
    let partition_key = partition_key.map_err(|error| CodecError::invalid("partition key", error))?;
    if partition_key.is_none() && record.data.len() < ENCRYPTION_OVERHEAD_BYTES {
        return Err(CodecError::Missing { field: "partition key" });
    }
    let hash_key = HashKey(uint128_in(record.hash_key, "hash key")?);
    Ok(PutRecordIn { hash_key, partition_key, data: record.data })
}

pub(in crate::wire) fn put_reply_out(reply: Result<PutReply, NodeError>) -> proto::PutReply {
    let outcome = match reply {
        Ok(reply) => {
            let items = reply.results.into_iter().map(|fates| proto::ItemFates {
                fates: fates.into_iter().map(|fate| proto::RecordFate { fate: Some(result_out(fate)) }).collect(),
            });
            Outcome::Fates(proto::PutFates { items: items.collect() })
        }
        Err(error) => Outcome::Error(error_out(error)),
    };
    proto::PutReply { outcome: Some(outcome) }
}

pub(in crate::wire) fn put_reply_in(reply: proto::PutReply) -> Result<Result<PutReply, NodeError>, CodecError> {
    match needed(reply.outcome, "outcome")? {
        Outcome::Fates(proto::PutFates { items }) => {
            let fates = items.into_iter().map(|item| item.fates.into_iter().map(result_in).collect());
            Ok(Ok(PutReply { results: fates.collect::<Result<_, _>>()? }))
        }
        Outcome::Error(error) => error_in(error).map(Err),
    }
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
            let (counter, arrival) = (counter_in(counter, "counter")?, Timestamp::from_millis(arrival_ms));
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
