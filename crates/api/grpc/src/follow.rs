//! Follow: streams a shard's records as they are committed.
//!
//! It reads from iterator to iterator like a client, but each read waits at the tip on the shard's leader, so nothing
//! polls. The next read starts only once the previous result has been queued for the client.
//!
//! A read has a fixed cost: a call to the leader and a seek in every SST file of a bucket. A stream that is behind
//! therefore reads several messages at once. Only a few streams may do so at a time, which bounds their memory. Those
//! reads grow while the store, the limits and the client all keep up.

mod body;
mod messages;

pub(crate) use body::FollowBody;

use crate::call::Call;
use crate::errors::CallError;
use crate::follow::body::Message;
use crate::streaming::{BUFFERED_MESSAGES_MAX, while_open};
use crate::wire;
use anabranch_api::{
    ApiError, ErrorCode, FollowState, GetRecords, GetRecordsOutput, GetShardIterator, IteratorStart, ReadRecords,
    ShardIterator, StreamSelector,
};
use anabranch_proto::latest::FollowRequest;
use anabranch_types::SequenceNumber;
use std::time::Duration;
use tokio::sync::mpsc;
use tonic::{Request, Status};

/// The pause before retrying a throttled read, if the error has no hint.
const PAUSE: Duration = Duration::from_millis(100);
/// A catch-up read that is sent within this time doubles the next one.
const QUICK_READ: Duration = Duration::from_millis(100);
/// The most that a catch-up read grows by.
const GROWTH_MAX: u64 = 4;
/// After this many retries in a row for memory, the call ends, so that the client can try another node.
const SHORTAGES_MAX: u32 = 20;

/// A position in a shard, with the data needed to renew its iterator.
pub(crate) struct Cursor {
    stream: StreamSelector,
    shard: String,
    iterator: ShardIterator,
    /// The last record that was sent.
    last: Option<SequenceNumber>,
    /// Whether the client accepts chunks.
    is_packed: bool,
}

/// Resolves the requested starting position.
///
/// # Errors
/// Those of GetShardIterator, and invalid fields.
pub(crate) async fn locate(call: &Call, request: Request<FollowRequest>) -> Result<Cursor, CallError> {
    let is_packed = request.metadata().contains_key("anabranch-packed");
    let request = request.into_inner();
    let stream = wire::stream_in(request.stream)?;
    let start = wire::position_in(request.position)?;
    let input = GetShardIterator { stream: stream.clone(), shard: request.shard_id.clone(), start };
    let iterator = call.service.get_shard_iterator(&call.context(), input).await?;
    Ok(Cursor { stream, shard: request.shard_id, iterator, last: None, is_packed })
}

/// Sends the records from `cursor` to the end of the shard. Dropping the future stops it.
///
/// # Errors
/// The final status after a backend error, a drain or the client's deadline.
pub(crate) async fn run(call: Call, mut cursor: Cursor, messages: mpsc::Sender<Message>) -> Result<(), Status> {
    let mut wait_max = Duration::ZERO;
    // The first result is sent even if it is empty, to confirm the position.
    let mut is_first = true;
    let mut is_behind = false;
    let mut growth = 1;
    let mut shortages = 0;
    let mut state = FollowState::default();
    let limits = &call.shared.options.limits;

    loop {
        let catch_up = if is_behind { call.shared.catch_ups.try_acquire().ok() } else { None };
        let bytes_max = if catch_up.is_some() { limits.catch_up_bytes * growth } else { limits.follow_bytes };
        let begun = call.env.clock.monotonic();
        let Some(page) = while_open(&call, &messages, read(&call, &cursor, &mut state, bytes_max, wait_max)).await?
        else {
            return Ok(());
        };
        let page = match page {
            Ok(page) => page,
            Err(error) if is_retried(&error, &mut shortages) => {
                drop(catch_up);
                growth = 1;
                let pause = call.env.sleep(error.retry_after.unwrap_or(PAUSE));
                if while_open(&call, &messages, pause).await?.is_none() {
                    return Ok(());
                }
                continue;
            }
            Err(error) if error.code == ErrorCode::ExpiredIterator => {
                // The client has not read for minutes.
                cursor.iterator = renew_iterator(&call, &cursor, error).await.map_err(|error| error.to_status())?;
                continue;
            }
            Err(error) => return Err(CallError::from(error).to_status()),
        };

        shortages = 0;
        call.bytes.set_holder(page.holder.clone());
        cursor.last = page.records.last().or(cursor.last);
        let next = page.next.clone();
        // A read that has waited for its turn reports a lag, although the shard may have no further record.
        let has_caught_up = is_behind && page.millis_behind_latest == 0;
        is_behind = page.millis_behind_latest > 0;
        if is_first || has_caught_up || page.records.last().is_some() || next.is_none() || page.trimmed.is_some() {
            let _wait = call.bytes.wait_for_client(held_bytes(bytes_max, limits.follow_bytes));
            let sent = send(page, limits.follow_bytes, &messages);
            if while_open(&call, &messages, sent).await? != Some(true) {
                return Ok(());
            }
        }

        let Some(next) = next else { return Ok(()) };
        cursor.iterator = next;
        let is_quick = catch_up.is_some() && call.env.clock.monotonic() - begun < QUICK_READ;
        growth = if is_quick { GROWTH_MAX.min(growth * 2) } else { 1 };
        wait_max = call.shared.options.timeouts.follow_wait;
        is_first = false;
    }
}

/// Only a shortage of memory is `ServiceUnavailable` with a hint. The read that meets it has just evicted the stalled
/// readers that caused it.
fn is_retried(error: &ApiError, shortages: &mut u32) -> bool {
    if error.code == ErrorCode::ServiceUnavailable && error.retry_after.is_some() {
        *shortages += 1;
        return *shortages <= SHORTAGES_MAX;
    }
    error.code == ErrorCode::ProvisionedThroughputExceeded
}

/// The memory that a stalled stream holds: the current read and the buffered messages.
fn held_bytes(read_bytes: u64, message_bytes: u64) -> usize {
    let buffered_bytes = message_bytes.saturating_mul(BUFFERED_MESSAGES_MAX as u64);
    usize::try_from(read_bytes.saturating_add(buffered_bytes)).unwrap_or(usize::MAX)
}

async fn read(
    call: &Call,
    cursor: &Cursor,
    state: &mut FollowState,
    bytes_max: u64,
    wait_max: Duration,
) -> Result<GetRecordsOutput<ReadRecords>, ApiError> {
    let deadline = call.env.clock.monotonic() + wait_max + call.request_timeout();
    let context = call.context_until(call.new_request_id(), deadline);
    let input = GetRecords {
        iterator: cursor.iterator.clone(),
        limit: None,
        stream_arn: None,
        bytes_max: Some(bytes_max),
        wait_max,
    };
    let page = call.service.follow_chunks(&context, input, state).await?;
    let records = match page.records {
        records if call.accepts_compressed => records,
        ReadRecords::Packed { epoch, chunks } if cursor.is_packed => {
            ReadRecords::Packed { epoch, chunks: chunks.expand()? }
        }
        records => ReadRecords::Unpacked(records.unpack()?),
    };
    Ok(GetRecordsOutput { records, ..page })
}

/// Returns an iterator after the last record sent. Fails with `expired` if no record was sent.
async fn renew_iterator(call: &Call, cursor: &Cursor, expired: ApiError) -> Result<ShardIterator, CallError> {
    let last = cursor.last.ok_or(expired)?;
    let start = IteratorStart::AfterSequenceNumber(last);
    let context = call.context_until(call.new_request_id(), call.env.clock.monotonic() + call.request_timeout());
    let input = GetShardIterator { stream: cursor.stream.clone(), shard: cursor.shard.clone(), start };
    Ok(call.service.get_shard_iterator(&context, input).await?)
}

/// Queues `page` as one or more messages of up to `bytes_max`. Returns false if the client is gone.
async fn send(page: GetRecordsOutput<ReadRecords>, bytes_max: u64, queue: &mpsc::Sender<Message>) -> bool {
    for message in messages::split(page, bytes_max) {
        if queue.send(message).await.is_err() {
            return false;
        }
    }
    true
}
