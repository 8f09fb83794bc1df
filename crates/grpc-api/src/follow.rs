//! Follow: streams a shard's records as they are committed.
//!
//! It reads from iterator to iterator like a client, but each read waits at the tip on the shard's leader, so nothing
//! polls. The next read starts only once the previous result has been queued for the client.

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

/// The pause before retrying a throttled read, if the error has no hint.
const PAUSE: Duration = Duration::from_millis(100);

/// A position in a shard, with the data needed to renew its iterator.
pub(crate) struct Cursor {
    stream: StreamSelector,
    shard: String,
    iterator: ShardIterator,
    /// The last record that was sent.
    last: Option<SequenceNumber>,
}

/// Resolves the requested starting position.
///
/// # Errors
/// Those of GetShardIterator, and invalid fields.
pub(crate) async fn locate<S: Kinesis>(call: &Call<S>, request: FollowRequest) -> Result<Cursor, CallError> {
    let stream = wire::stream_in(request.stream)?;
    let start = wire::position_in(request.position)?;
    let input = GetShardIterator { stream: stream.clone(), shard: request.shard_id.clone(), start };
    let iterator = call.service.get_shard_iterator(&call.context(), input).await?;
    Ok(Cursor { stream, shard: request.shard_id, iterator, last: None })
}

/// Sends the records from `cursor` to the end of the shard. Dropping the future stops it.
///
/// # Errors
/// The final status after a backend error, a drain or the client's deadline.
pub(crate) async fn run<S: Kinesis>(
    call: Call<S>,
    mut cursor: Cursor,
    messages: mpsc::Sender<FollowResponse>,
) -> Result<(), Status> {
    let mut wait_max = Duration::ZERO;
    // The first result is sent even if it is empty, to confirm the position.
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
                // The client has not read for minutes.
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

/// The memory that a stalled stream holds: the current message and the buffered ones.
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

/// Returns an iterator after the last record sent. Fails with `expired` if no record was sent.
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
