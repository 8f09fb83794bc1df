//! Requests and unpacks the chunks in which the server stores records.

use crate::{Error, ErrorKind, Record, proto};
use anabranch_types::{ChunkList, SequenceNumber};
use bytes::Bytes;
use std::fmt::Display;
use std::time::{Duration, UNIX_EPOCH};
use tonic::Request;
use tonic::metadata::MetadataValue;

/// A read that accepts chunks, compressed or not.
pub(crate) fn request<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("anabranch-packed", MetadataValue::from_static("1"));
    request.metadata_mut().insert("anabranch-compressed", MetadataValue::from_static("zstd"));
    request
}

/// The records of a response, from whichever field has them.
pub(crate) fn records(plain: Vec<proto::Record>, packed: Option<proto::PackedRecords>) -> Result<Vec<Record>, Error> {
    match packed {
        // As one list, so that the limit of its expanded size covers the whole response.
        Some(packed) => of_list(packed.chunks.concat().into(), &packed.sequence_number_base),
        None => Ok(of_messages(plain)),
    }
}

/// Takes the records of a message of Follow, from whichever field has them.
pub(crate) fn take_records(message: &mut proto::FollowResponse) -> Result<Vec<Record>, Error> {
    if message.chunks.is_empty() {
        return Ok(of_messages(std::mem::take(&mut message.records)));
    }
    of_list(std::mem::take(&mut message.chunks), &message.sequence_number_base)
}

fn of_messages(plain: Vec<proto::Record>) -> Vec<Record> {
    let record = |proto::Record { sequence_number, arrival, partition_key, data }| {
        let arrival = arrival.and_then(|time| time.try_into().ok()).unwrap_or(UNIX_EPOCH);
        Record::whole(sequence_number.into(), partition_key.into(), data, arrival)
    };
    plain.into_iter().map(record).collect()
}

/// The records' data are slices of the expanded list.
fn of_list(list: Bytes, sequence_number_base: &str) -> Result<Vec<Record>, Error> {
    let epoch = SequenceNumber::parse(sequence_number_base).map_err(invalid)?.epoch;
    let stored = ChunkList::parse(list).and_then(ChunkList::into_records).map_err(invalid)?;

    let mut records = Vec::with_capacity(stored.size_hint().0);
    for record in stored {
        let number = SequenceNumber::of_record(epoch, record.counter, record.arrival);
        let key = record.partition_key.ok_or_else(|| invalid("a record is encrypted"))?;
        let arrival = UNIX_EPOCH.checked_add(Duration::from_millis(record.arrival.as_millis())).unwrap_or(UNIX_EPOCH);
        records.push(Record::whole(number.into(), String::from_utf8_lossy(&key).into(), record.data, arrival));
    }
    Ok(records)
}

fn invalid(reason: impl Display) -> Error {
    Error::new(ErrorKind::Other, format!("the server sent invalid chunks: {reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::FollowResponse;
    use anabranch_types::{Chunks, Counter, RecordOut, ShardEpoch, ShardId, Timestamp};

    #[test]
    fn a_packed_record_equals_its_unpacked_form_and_a_truncated_one_is_an_error() {
        let epoch = ShardEpoch { created_s: 1_742_000_000, shard: ShardId(19) };
        let (counter, arrival) = (Counter::new(2, 7, 1), Timestamp::from_millis(1_742_000_009_045));
        let record = RecordOut { counter, arrival, partition_key: Some("kä".into()), data: "data".into() };
        let chunks = Chunks::from_iter([record]).into_lists()[0].bytes().clone();
        let sequence_number_base = SequenceNumber::base(epoch).to_string();
        let packed = FollowResponse { chunks: chunks.clone(), sequence_number_base, ..FollowResponse::default() };
        let plain = proto::Record {
            sequence_number: SequenceNumber::of_record(epoch, counter, arrival).to_string(),
            arrival: Some(prost_types::Timestamp { seconds: 1_742_000_009, nanos: 45_000_000 }),
            partition_key: "kä".to_owned(),
            data: "data".into(),
        };
        let arrival = UNIX_EPOCH + Duration::from_millis(1_742_000_009_045);
        let expected = [Record::whole(plain.sequence_number.as_str().into(), "kä".into(), "data".into(), arrival)];
        for mut message in [packed.clone(), FollowResponse { records: vec![plain], ..FollowResponse::default() }] {
            assert_eq!(take_records(&mut message).expect("well formed"), expected);
        }

        let mut truncated = FollowResponse { chunks: chunks.slice(..30), ..packed };
        let truncated = take_records(&mut truncated).expect_err("truncated");
        assert!(!truncated.is_retryable(), "{truncated}");
    }
}
