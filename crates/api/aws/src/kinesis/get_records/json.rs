//! Encodes GetRecords responses and SubscribeToShard events as JSON, into one preallocated buffer.
//!
//! This does not use serde, so that up to 10 MiB of data is base64-encoded in place.

use super::encoded_bytes;
use crate::encoding::Encoding;
use crate::kinesis::shard::WireChild;
use anabranch_service::{ChildShard, GetRecordsOutput, Record, SubscribeToShardEvent, TrimGap};
use serde::Serialize;
use std::io::Write;

pub(in crate::kinesis) fn encode_event(event: SubscribeToShardEvent, payload: &mut Vec<u8>) {
    encode_records(event.records, payload);
    if let Some(continuation) = event.continuation {
        append(format_args!(",\"ContinuationSequenceNumber\":\"{continuation}\""), payload);
    }
    encode_gap(event.trimmed, payload);
    encode_end(event.millis_behind_latest, event.child_shards, payload);
}

pub(super) fn encode(slice: GetRecordsOutput) -> Vec<u8> {
    let mut response = Vec::with_capacity(encoded_bytes(Encoding::Json, &slice.records, slice.next.as_ref()));
    encode_records(slice.records, &mut response);
    if let Some(next) = &slice.next {
        response.extend_from_slice(b",\"NextShardIterator\":");
        append_json(&next.0, &mut response);
    }
    encode_gap(slice.trimmed, &mut response);
    encode_end(slice.millis_behind_latest, slice.child_shards, &mut response);
    response
}

/// AWS has no such member, and its SDKs ignore it. The mirror reads it.
fn encode_gap(gap: Option<TrimGap>, response: &mut Vec<u8>) {
    if let Some(gap) = gap {
        append(format_args!(",\"AnabranchTrimmedThroughMillis\":{}", gap.arrival.as_millis()), response);
    }
}

/// The opening brace and the records.
fn encode_records(records: Vec<Record>, response: &mut Vec<u8>) {
    response.extend_from_slice(b"{\"Records\":[");
    // Each record is dropped once it is encoded, because the response is as large as all of them.
    for (index, record) in records.into_iter().enumerate() {
        if index > 0 {
            response.push(b',');
        }
        encode_record(&record, response);
    }
    response.push(b']');
}

/// The members after the iterator or continuation, and the closing brace.
fn encode_end(millis_behind_latest: u64, child_shards: Vec<ChildShard>, response: &mut Vec<u8>) {
    append(format_args!(",\"MillisBehindLatest\":{millis_behind_latest}"), response);
    if !child_shards.is_empty() {
        let children: Vec<WireChild> = child_shards.into_iter().map(WireChild::from).collect();
        response.extend_from_slice(b",\"ChildShards\":");
        append_json(&children, response);
    }
    response.push(b'}');
}

/// AWS omits EncryptionType for unencrypted records.
fn encode_record(record: &Record, response: &mut Vec<u8>) {
    append(
        format_args!(
            "{{\"SequenceNumber\":\"{}\",\"ApproximateArrivalTimestamp\":{},\"Data\":\"",
            record.sequence_number, record.arrival
        ),
        response,
    );
    base64_simd::STANDARD.encode_append(&record.data, response);
    response.push(b'"');
    if !record.partition_key.is_empty() {
        response.extend_from_slice(b",\"PartitionKey\":");
        append_json(&*String::from_utf8_lossy(&record.partition_key), response);
    }
    if record.is_encrypted {
        response.extend_from_slice(b",\"EncryptionType\":\"KMS\"");
    }
    response.push(b'}');
}

fn append(text: std::fmt::Arguments<'_>, response: &mut Vec<u8>) {
    response.write_fmt(text).expect("writing to a Vec cannot fail");
}

fn append_json<T: Serialize + ?Sized>(value: &T, response: &mut Vec<u8>) {
    serde_json::to_writer(response, value).expect("the value has only string keys");
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_service::ShardIterator;
    use anabranch_types::{Counter, SequenceNumber, ShardEpoch, ShardId, Timestamp};
    use bytes::Bytes;

    fn record(data: &'static [u8], key: &'static [u8]) -> Record {
        let epoch = ShardEpoch { created_s: 1_742_000_000, shard: ShardId(3) };
        Record {
            sequence_number: SequenceNumber::of_record(epoch, Counter::new(0, 7, 1), Timestamp::EPOCH),
            arrival: Timestamp::from_millis(1_742_000_000_045),
            data: Bytes::from_static(data),
            partition_key: Bytes::from_static(key),
            is_encrypted: key == b"key",
        }
    }

    #[test]
    fn a_response_with_plain_keys_does_not_grow_its_buffer() {
        let slice = GetRecordsOutput {
            records: vec![record(&[7; 100_000], b"key"), record(b"", &[b'k'; 256])],
            next: Some(ShardIterator("A".repeat(512))),
            millis_behind_latest: u64::MAX,
            child_shards: Vec::new(),
            trimmed: None,
            grant: None,
        };
        let expected = encoded_bytes(Encoding::Json, &slice.records, slice.next.as_ref());
        let response = encode(slice);
        assert!(response.len() <= expected && expected - response.len() < 400, "{} of {expected}", response.len());
        assert!(response.capacity() < expected + 64);
    }

    #[test]
    fn keys_with_quotes_controls_or_invalid_unicode_give_valid_json() {
        let slice = GetRecordsOutput {
            records: vec![record(b"a", b"\"\\\n\x01"), record(b"a", b"\xff")],
            next: None,
            millis_behind_latest: 0,
            child_shards: Vec::new(),
            trimmed: None,
            grant: None,
        };
        let json: serde_json::Value = serde_json::from_slice(&encode(slice)).expect("json");
        assert_eq!(json["Records"][0]["PartitionKey"], "\"\\\n\u{1}");
        assert_eq!(json["Records"][1]["PartitionKey"], "\u{fffd}");
    }
}
