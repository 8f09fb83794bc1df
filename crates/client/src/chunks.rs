//! Requests and unpacks the chunks in which the server stores records.

use crate::proto::{self, FollowResponse};
use crate::{Error, ErrorKind};
use anabranch_proto::latest;
use anabranch_types::{ChunkList, SequenceNumber};
use bytes::Bytes;
use std::fmt::Display;
use std::time::{Duration, UNIX_EPOCH};
use tonic::Request;
use tonic::metadata::MetadataValue;

/// A read that accepts chunks, compressed or not. Older servers know only the first key, or neither.
pub(crate) fn request<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("anabranch-packed", MetadataValue::from_static("1"));
    request.metadata_mut().insert("anabranch-compressed", MetadataValue::from_static("zstd"));
    request
}

/// Moves the records of the message's `chunks` to its `records`.
pub(crate) fn unpack(mut message: FollowResponse) -> Result<FollowResponse, Error> {
    if !message.chunks.is_empty() {
        message.records = records_of(std::mem::take(&mut message.chunks), &message.sequence_number_base)?;
    }
    Ok(message)
}

/// The records of a response, from whichever field has them.
pub(crate) fn records(
    plain: Vec<latest::Record>,
    packed: Option<latest::PackedRecords>,
) -> Result<Vec<proto::Record>, Error> {
    match packed {
        // As one list, so that the limit of its expanded size covers the whole response.
        Some(packed) => records_of(packed.chunks.concat().into(), &packed.sequence_number_base),
        None => Ok(crate::latest::records(plain)),
    }
}

/// The records' data are slices of the expanded list.
fn records_of(list: Bytes, sequence_number_base: &str) -> Result<Vec<proto::Record>, Error> {
    let epoch = SequenceNumber::parse(sequence_number_base).map_err(invalid)?.epoch;
    let mut records = Vec::new();
    for record in ChunkList::parse(list).and_then(ChunkList::into_records).map_err(invalid)? {
        let key = record.partition_key.ok_or_else(|| invalid("a record is encrypted"))?;
        records.push(proto::Record {
            sequence_number: SequenceNumber::of_record(epoch, record.counter, record.arrival).to_string(),
            arrival: UNIX_EPOCH.checked_add(Duration::from_millis(record.arrival.as_millis())).map(Into::into),
            partition_key: String::from_utf8_lossy(&key).into_owned(),
            data: record.data,
        });
    }
    Ok(records)
}

fn invalid(reason: impl Display) -> Error {
    Error::new(ErrorKind::Other, format!("the server sent invalid chunks: {reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_types::{Chunks, Counter, RecordOut, ShardEpoch, ShardId, Timestamp};

    #[test]
    fn a_packed_record_equals_its_unpacked_form_and_a_truncated_one_is_an_error() {
        let epoch = ShardEpoch { created_s: 1_742_000_000, shard: ShardId(19) };
        let (counter, arrival) = (Counter::new(2, 7, 1), Timestamp::from_millis(1_742_000_009_045));
        let record = RecordOut { counter, arrival, partition_key: Some("kä".into()), data: "data".into() };
        let chunks = Chunks::from_iter([record]).into_lists()[0].bytes().clone();
        let sequence_number_base = SequenceNumber::base(epoch).to_string();
        let message = FollowResponse { chunks: chunks.clone(), sequence_number_base, ..FollowResponse::default() };
        let expected = proto::Record {
            sequence_number: SequenceNumber::of_record(epoch, counter, arrival).to_string(),
            arrival: Some(prost_types::Timestamp { seconds: 1_742_000_009, nanos: 45_000_000 }),
            partition_key: "kä".to_owned(),
            data: "data".into(),
        };
        assert_eq!(unpack(message.clone()).expect("well formed").records, [expected]);
        let truncated = unpack(FollowResponse { chunks: chunks.slice(..30), ..message }).expect_err("truncated");
        assert!(!truncated.is_retryable(), "{truncated}");
    }
}
