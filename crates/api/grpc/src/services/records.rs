//! `anabranch.v1.Records`.

use crate::call::Call;
use crate::errors::{CallError, error_message};
use crate::follow;
use crate::produce;
use crate::streaming::{self, StreamResult};
use crate::wire;
use anabranch_proto::v1::PutEntry as SentEntry;
use anabranch_proto::v1::put_result::Result as Outcome;
use anabranch_proto::v1::*;
use anabranch_service::{
    ApiError, GetRecords, GetShardIterator, PutEntry, PutRecord, PutRecords, ShardIterator, messages,
};
use anabranch_types::{SequenceNumber, limits};
use tonic::{Request, Streaming};

/// The data and key bytes of a GetRecords response, unless the client requests more. With the metadata of 10,000
/// records, the message stays under the 4 MiB that a gRPC channel accepts by default.
const READ_BYTES_DEFAULT: u64 = 3 << 20;

/// Names the field if the backend missed a partition key. `keyless` is the first such entry of a PutRecords call.
fn put_failed(error: ApiError, keyless: Option<usize>) -> CallError {
    if error != messages::partition_key_missing(keyless) {
        return error.into();
    }
    wire::key_missing().within(&keyless.map_or_else(|| "entry".to_owned(), |at| format!("entries[{at}]")))
}

fn read_put(entry: Option<SentEntry>, above: Option<String>) -> Result<(PutEntry, Option<SequenceNumber>), CallError> {
    let entry = entry.ok_or_else(|| CallError::field("entry", "must be set"))?;
    let entry = wire::entry_in(Some(entry)).map_err(|error| error.within("entry"))?;
    let invalid_field = |_| CallError::field("sequence_number_for_ordering", "must be a sequence number");
    let above = above.map(|text| SequenceNumber::parse_minimum(&text).map_err(invalid_field)).transpose()?.flatten();
    Ok((entry, above))
}

fn read_entries(entries: Vec<SentEntry>) -> Result<Vec<PutEntry>, CallError> {
    if !(1..=limits::PUT_RECORDS_COUNT_MAX).contains(&entries.len()) {
        return Err(CallError::field("entries", "must have 1 to 500 entries"));
    }
    let entry = |(at, entry)| wire::entry_in(Some(entry)).map_err(|error| error.within(&format!("entries[{at}]")));
    entries.into_iter().enumerate().map(entry).collect()
}

pub(super) async fn put_record(call: &Call, request: PutRecordRequest) -> Result<PutRecordResponse, CallError> {
    let stream = wire::stream_in(request.stream)?;
    let read = read_put(request.entry, request.sequence_number_for_ordering);
    let (entry, above) = read.inspect_err(|_| call.service.count_rejected_put(&call.context(), &stream))?;
    let stored = call.service.put_record(&call.context(), PutRecord { stream, entry, above }).await;
    stored.map(wire::stored_out).map_err(|error| put_failed(error, None))
}

pub(super) async fn put_records(call: &Call, request: PutRecordsRequest) -> Result<PutRecordsResponse, CallError> {
    let stream = wire::stream_in(request.stream)?;
    let read = read_entries(request.entries);
    let entries = read.inspect_err(|_| call.service.count_rejected_put(&call.context(), &stream))?;
    let keyless = entries.iter().position(|entry| entry.partition_key.is_none());
    let written = call.service.put_records(&call.context(), PutRecords { stream, entries }).await;
    let written = written.map_err(|error| put_failed(error, keyless))?;
    let failed = written.results.iter().filter(|result| result.is_err()).count();
    let results = written.results.into_iter().map(|result| PutResult {
        result: Some(match result {
            Ok(stored) => Outcome::Stored(wire::stored_out(stored)),
            Err(error) => Outcome::Error(error_message(&error, "")),
        }),
    });
    let failed_count = u32::try_from(failed).expect("a call has at most 500 records");
    Ok(PutRecordsResponse { results: results.collect(), failed_count })
}

pub(super) async fn get_shard_iterator(
    call: &Call,
    request: GetShardIteratorRequest,
) -> Result<GetShardIteratorResponse, CallError> {
    let stream = wire::stream_in(request.stream)?;
    let start = wire::position_in(request.position)?;
    let input = GetShardIterator { stream, shard: request.shard_id, start };
    let iterator = call.service.get_shard_iterator(&call.context(), input).await?;
    Ok(GetShardIteratorResponse { shard_iterator: iterator.0 })
}

pub(super) async fn get_records(call: &Call, request: GetRecordsRequest) -> Result<GetRecordsResponse, CallError> {
    let limit = wire::limit_in(request.limit, "limit")?;
    let bytes_max = request.max_bytes.map_or(READ_BYTES_DEFAULT, u64::from);
    if !(1..=limits::GET_RECORDS_BYTES_MAX).contains(&bytes_max) {
        return Err(CallError::field("max_bytes", "must be from 1 to 10,485,760"));
    }
    let iterator = ShardIterator(request.shard_iterator);
    let input = GetRecords { iterator, limit, stream_arn: None, bytes_max: Some(bytes_max) };
    let page = call.service.get_chunks(&call.context(), input).await?;
    call.bytes.send_next_with(page.grant);
    let (records, packed) = wire::records_out(page.records, call.accepts_compressed)?;
    Ok(GetRecordsResponse {
        records,
        packed,
        next_shard_iterator: page.next.map(|next| next.0),
        millis_behind_latest: page.millis_behind_latest,
        child_shards: page.child_shards.into_iter().map(wire::child_out).collect(),
        trimmed: page.trimmed.map(wire::gap_out),
    })
}

pub(super) async fn produce(call: &Call, request: Request<Streaming<ProduceRequest>>) -> StreamResult<ProduceResponse> {
    let permit = streaming::admit(call)?;
    let run = |responses| produce::run(call.clone(), request.into_inner(), responses);
    Ok(streaming::open(call, permit, "grpc_produce", run))
}

pub(super) async fn follow(call: &Call, request: Request<FollowRequest>) -> StreamResult<FollowResponse> {
    let permit = streaming::admit_shard_read(call)?;
    let is_packed = request.metadata().contains_key("anabranch-packed");
    let messages = follow::begin(call, request.into_inner(), is_packed).await.map_err(|error| error.to_status())?;
    Ok(follow::FollowBody::response(streaming::open_reader(call, permit, "grpc_follow", messages)))
}
