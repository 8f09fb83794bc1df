//! Encodes GetRecords responses and SubscribeToShard events as CBOR, into one preallocated buffer.

use super::encoded_bytes;
use crate::cbor;
use crate::encoding::Encoding;
use crate::kinesis::output;
use crate::kinesis::shard::WireChild;
use anabranch_service::{GetRecordsOutput, Record, SubscribeToShardEvent};
use anabranch_types::{SequenceNumber, Timestamp};
use bytes::Bytes;
use serde::{Serialize, Serializer};
use std::cell::Cell;

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Response {
    #[serde(serialize_with = "one_by_one")]
    records: Cell<Vec<Record>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next_shard_iterator: Option<String>,
    millis_behind_latest: u64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    child_shards: Vec<WireChild>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Event {
    #[serde(serialize_with = "one_by_one")]
    records: Cell<Vec<Record>>,
    #[serde(serialize_with = "output::optional_text", skip_serializing_if = "Option::is_none")]
    continuation_sequence_number: Option<SequenceNumber>,
    millis_behind_latest: u64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    child_shards: Vec<WireChild>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct WireRecord {
    #[serde(serialize_with = "output::text")]
    sequence_number: SequenceNumber,
    #[serde(serialize_with = "output::timestamp")]
    approximate_arrival_timestamp: Timestamp,
    #[serde(serialize_with = "plain")]
    data: Bytes,
    #[serde(serialize_with = "text_of", skip_serializing_if = "Bytes::is_empty")]
    partition_key: Bytes,
    #[serde(skip_serializing_if = "Option::is_none")]
    encryption_type: Option<&'static str>,
}

/// Each record is dropped once it is encoded, because the response is as large as all of them.
fn one_by_one<S: Serializer>(records: &Cell<Vec<Record>>, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(records.take().into_iter().map(WireRecord::from))
}

fn plain<S: Serializer>(data: &Bytes, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bytes(data)
}

fn text_of<S: Serializer>(key: &Bytes, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&String::from_utf8_lossy(key))
}

impl From<Record> for WireRecord {
    fn from(record: Record) -> Self {
        WireRecord {
            sequence_number: record.sequence_number,
            approximate_arrival_timestamp: record.arrival,
            data: record.data,
            partition_key: record.partition_key,
            encryption_type: output::encryption_of(record.is_encrypted),
        }
    }
}

pub(in crate::kinesis) fn encode_event(event: SubscribeToShardEvent, payload: &mut Vec<u8>) {
    let value = Event {
        records: Cell::new(event.records),
        continuation_sequence_number: event.continuation,
        millis_behind_latest: event.millis_behind_latest,
        child_shards: event.child_shards.into_iter().map(WireChild::from).collect(),
    };
    cbor::append(&value, payload);
}

pub(super) fn encode(slice: GetRecordsOutput) -> Vec<u8> {
    let mut response = Vec::with_capacity(encoded_bytes(Encoding::Cbor, &slice.records, slice.next.as_ref()));
    let value = Response {
        records: Cell::new(slice.records),
        next_shard_iterator: slice.next.map(|iterator| iterator.0),
        millis_behind_latest: slice.millis_behind_latest,
        child_shards: slice.child_shards.into_iter().map(WireChild::from).collect(),
    };
    cbor::append(&value, &mut response);
    response
}
