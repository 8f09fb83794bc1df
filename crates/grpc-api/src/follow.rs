//! Follow: a shard's records as they are committed, sent for as long as the client takes them.
//!
//! It reads as a client would, from iterator to iterator, but its reads wait at the tip where the
//! shard's leader is, so that nothing polls. No read begins before the client has room for what the
//! last one found.

use crate::call::Call;
use crate::errors::CallError;
use crate::streaming::{BUFFERED_MESSAGES_MAX, while_open};
use crate::wire;
use anabranch_api::{
    ApiError, ErrorCode, GetRecords, GetRecordsOutput, GetShardIterator, IteratorStart, Kinesis, ShardIterator,
    StreamSelector,
};
use anabranch_proto::v1::{FollowRequest, FollowResponse};
use anabranch_types::SequenceNumber;
use std::time::Duration;
use tokio::sync::mpsc;
use tonic::Status;

/// Pause before a throttled read is tried again, where the refusal has no hint.
const PAUSE: Duration = Duration::from_millis(100);

/// A place in a shard, and how to find it again.
pub(crate) struct Cursor {
    stream: StreamSelector,
    shard: String,
    iterator: ShardIterator,
    /// The last record that was sent.
    last: Option<SequenceNumber>,
}

/// Finds the place where a client wants to begin.
///
/// # Errors
/// Those of GetShardIterator, and fields that cannot be read.
pub(crate) async fn locate<S: Kinesis>(call: &Call<S>, request: FollowRequest) -> Result<Cursor, CallError> {
    let stream = wire::stream_in(request.stream)?;
    let start = wire::position_in(request.position)?;
    let input = GetShardIterator { stream: stream.clone(), shard: request.shard_id.clone(), start };
    let iterator = call.service.get_shard_iterator(&call.context(), input).await?;
    Ok(Cursor { stream, shard: request.shard_id, iterator, last: None })
}

/// Sends what is at `place` and after it, until the shard's end. Dropping the future ends it.
///
/// # Errors
/// The status that ends the stream: the service's, or the node drains, or the client's time is
/// over.
pub(crate) async fn run<S: Kinesis>(
    call: Call<S>,
    mut cursor: Cursor,
    messages: mpsc::Sender<FollowResponse>,
) -> Result<(), Status> {
    let mut wait_max = Duration::ZERO;
    // The first answer is told even if it is empty: it says that the place is found.
    let mut is_first = true;
    loop {
        let Some(page) = while_open(&call, &messages, read(&call, &cursor, wait_max)).await? else { return Ok(()) };
        let page = match page {
            Ok(page) => page,
            Err(error) if error.code == ErrorCode::ProvisionedThroughputExceeded => {
                let pause = call.env.sleep(error.retry_after.unwrap_or(PAUSE));
                if while_open(&call, &messages, pause).await?.is_none() {
                    return Ok(());
                }
                continue;
            }
            Err(error) if error.code == ErrorCode::ExpiredIterator => {
                // The client took nothing for minutes.
                cursor.iterator = renew_iterator(&call, &cursor, error).await.map_err(|error| error.to_status())?;
                continue;
            }
            Err(error) => return Err(CallError::from(error).to_status()),
        };
        cursor.last = page.records.last().map(|record| record.sequence_number).or(cursor.last);
        let next = page.next.clone();
        if is_first || !page.records.is_empty() || next.is_none() {
            let message = message(page);
            let _wait = call.bytes.wait_for_client(held_bytes(&call));
            let sent = async { messages.send(message).await.is_ok() };
            if while_open(&call, &messages, sent).await? != Some(true) {
                return Ok(());
            }
        }
        let Some(next) = next else { return Ok(()) };
        cursor.iterator = next;
        (wait_max, is_first) = (call.shared.options.timeouts.follow_wait, false);
    }
}

/// What a stream holds while its client takes nothing: this message and those before it.
fn held_bytes<S>(call: &Call<S>) -> usize {
    usize::try_from(call.shared.options.limits.follow_bytes)
        .unwrap_or(usize::MAX)
        .saturating_mul(1 + BUFFERED_MESSAGES_MAX)
}

async fn read<S: Kinesis>(call: &Call<S>, cursor: &Cursor, wait_max: Duration) -> Result<GetRecordsOutput, ApiError> {
    let deadline = call.env.clock.monotonic() + wait_max + call.request_timeout();
    let context = call.context_until(call.new_request_id(), deadline);
    let input = GetRecords {
        iterator: cursor.iterator.clone(),
        limit: None,
        stream_arn: None,
        bytes_max: Some(call.shared.options.limits.follow_bytes),
        wait_max,
    };
    call.service.get_records(&context, input).await
}

/// An iterator behind the last record that was sent; without one there is nothing to go by.
async fn renew_iterator<S: Kinesis>(
    call: &Call<S>,
    cursor: &Cursor,
    expired: ApiError,
) -> Result<ShardIterator, CallError> {
    let last = cursor.last.ok_or(expired)?;
    let start = IteratorStart::AfterSequenceNumber(last);
    let context = call.context_until(call.new_request_id(), call.env.clock.monotonic() + call.request_timeout());
    let input = GetShardIterator { stream: cursor.stream.clone(), shard: cursor.shard.clone(), start };
    Ok(call.service.get_shard_iterator(&context, input).await?)
}

fn message(page: GetRecordsOutput) -> FollowResponse {
    FollowResponse {
        records: page.records.into_iter().map(wire::record_out).collect(),
        millis_behind_latest: page.millis_behind_latest,
        child_shards: page.child_shards.into_iter().map(wire::child_out).collect(),
    }
}
