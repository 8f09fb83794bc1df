//! Unpacks the packed form of Follow.

use crate::proto::{self, FollowResponse};
use crate::{Error, ErrorKind};
use anabranch_types::{ChunkList, SequenceNumber};
use std::fmt::Display;
use std::time::{Duration, UNIX_EPOCH};

/// Moves the records of the message's `chunks` to its `records`. Their data is not copied.
pub(crate) fn unpack(mut message: FollowResponse) -> Result<FollowResponse, Error> {
    if message.chunks.is_empty() {
        return Ok(message);
    }
    let epoch = SequenceNumber::parse(&message.sequence_number_base).map_err(invalid)?.epoch;
    for record in ChunkList::parse(std::mem::take(&mut message.chunks)).map_err(invalid)?.into_records() {
        let key = record.partition_key.ok_or_else(|| invalid("a record is encrypted"))?;
        message.records.push(proto::Record {
            sequence_number: SequenceNumber::of_record(epoch, record.counter, record.arrival).to_string(),
            arrival: UNIX_EPOCH.checked_add(Duration::from_millis(record.arrival.as_millis())).map(Into::into),
            partition_key: String::from_utf8_lossy(&key).into_owned(),
            data: record.data,
        });
    }
    Ok(message)
}

fn invalid(reason: impl Display) -> Error {
    Error::new(ErrorKind::Other, format!("the server sent an invalid Follow message: {reason}"))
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
