//! Records and positions.

use super::{range_out, time_in, time_out};
use crate::errors::CallError;
use anabranch_proto::v1 as proto;
use anabranch_service::{
    ApiError, ChildShard, IteratorStart, PutEntry, PutRecordOutput, ReadRecords, Record, messages,
};
use anabranch_types::{HashKey, PartitionKey, SequenceNumber, limits};
use std::fmt::Write;

/// The length of every sequence number that this server issues.
const SEQUENCE_NUMBER_DIGITS: usize = 56;

/// The fields `records` and `packed` of a response. Only one of them has records.
pub(crate) fn records_out(
    records: ReadRecords,
    may_pack: bool,
) -> Result<(Vec<proto::Record>, Option<proto::PackedRecords>), ApiError> {
    if !may_pack || records.is_empty() {
        return Ok((records.unpack()?.into_iter().map(record_out).collect(), None));
    }
    let chunks = records.chunks.into_lists().iter().map(|list| list.bytes().clone()).collect();
    let sequence_number_base = SequenceNumber::base(records.epoch).to_string();
    Ok((Vec::new(), Some(proto::PackedRecords { chunks, sequence_number_base })))
}

/// Reads a record to write. It rejects more than 10 MiB, and the backend checks the stream's own limit.
pub(crate) fn entry_in(entry: Option<proto::PutEntry>) -> Result<PutEntry, CallError> {
    let proto::PutEntry { partition_key, explicit_hash_key, data } =
        entry.ok_or_else(|| CallError::field("entry", "must be set"))?;
    let explicit_hash_key = match explicit_hash_key {
        Some(text) => {
            let invalid_field = |_| CallError::about("explicit_hash_key", messages::invalid_explicit_hash_key(&text));
            Some(HashKey::parse(&text).map_err(invalid_field)?)
        }
        None => None,
    };
    let partition_key = PartitionKey::or_none(partition_key)
        .map_err(|_| CallError::field("partition_key", "must have 1 to 256 characters"))?;
    if data.len() as u64 > limits::RECORD_BYTES_MAX {
        return Err(CallError::about("data", messages::record_too_large("data", limits::RECORD_BYTES_MAX)));
    }
    Ok(PutEntry { data, partition_key, explicit_hash_key })
}

pub(crate) fn key_missing() -> CallError {
    CallError::field("partition_key", "must have 1 to 256 characters, unless the stream's record distribution is AUTO")
}

pub(crate) fn stored_out(stored: PutRecordOutput) -> proto::PutRecordResponse {
    // `to_string` would grow its buffer twice.
    let mut sequence_number = String::with_capacity(SEQUENCE_NUMBER_DIGITS);
    write!(sequence_number, "{}", stored.sequence_number).expect("writing to a string succeeds");
    proto::PutRecordResponse { shard_id: stored.shard.to_string(), sequence_number }
}

pub(crate) fn position_in(position: Option<proto::StartingPosition>) -> Result<IteratorStart, CallError> {
    use proto::starting_position::Start;
    let number = |text: &str, field: &str| {
        SequenceNumber::parse(text).map_err(|_| CallError::field(field, "must be a sequence number of this server"))
    };
    Ok(match position.and_then(|position| position.start) {
        Some(Start::Latest(_)) => IteratorStart::Latest,
        Some(Start::TrimHorizon(_)) => IteratorStart::TrimHorizon,
        Some(Start::AtSequenceNumber(text)) => {
            IteratorStart::AtSequenceNumber(number(&text, "position.at_sequence_number")?)
        }
        Some(Start::AfterSequenceNumber(text)) => {
            IteratorStart::AfterSequenceNumber(number(&text, "position.after_sequence_number")?)
        }
        Some(Start::AtTimestamp(at)) => IteratorStart::AtTimestamp(time_in(&at, "position.at_timestamp")?),
        None => return Err(CallError::field("position", "must specify a starting position")),
    })
}

pub(crate) fn record_out(record: Record) -> proto::Record {
    // `to_string` would grow its buffer twice.
    let mut sequence_number = String::with_capacity(SEQUENCE_NUMBER_DIGITS);
    write!(sequence_number, "{}", record.sequence_number).expect("writing to a string succeeds");
    proto::Record {
        sequence_number,
        arrival: time_out(record.arrival),
        // Keys were UTF-8 when they were written, and checksums catch corruption.
        partition_key: String::from_utf8_lossy(&record.partition_key).into_owned(),
        data: record.data,
    }
}

pub(crate) fn child_out(child: ChildShard) -> proto::ChildShard {
    proto::ChildShard {
        shard_id: child.id.to_string(),
        parent_shard_ids: child.parents.iter().map(ToString::to_string).collect(),
        hash_key_range: range_out(child.range),
    }
}
