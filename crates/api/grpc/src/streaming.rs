//! Runs a streaming call as a task that sends messages and then a final status.
//!
//! Only a few messages are buffered, so a client that does not read stalls only its own task.

use crate::call::Call;
use crate::errors::CallError;
use anabranch_memory::{Grant, Pool, Share};
use anabranch_runtime::{OnFailure, PoolUnit, Pools};
use anabranch_service::expired_token;
use anabranch_telemetry::{keep_if_traced, trace_only_first_reads};
use anabranch_types::Holder;
use futures::stream::{self, BoxStream, Stream, StreamExt, TryStreamExt};
use std::future::Future;
use std::pin::pin;
use tokio::sync::{mpsc, oneshot};
use tonic::{Response, Status};
use tracing::{Instrument, Span};

/// The messages buffered between a task and its connection.
const BUFFERED_MESSAGES_MAX: usize = 2;

pub(crate) type ResponseStream<T> = BoxStream<'static, Result<T, Status>>;

/// The result of a streaming method's handler.
pub(crate) type StreamResult<T> = Result<Response<ResponseStream<T>>, Status>;

/// Receives the task's final status.
type Ended = oneshot::Receiver<Result<(), Status>>;

/// The open streaming calls of all connections, by user.
pub(crate) struct StreamingCalls {
    all: Pool,
    /// A part of `all`. Readers need a call for each shard, and can poll instead. Producers and workers cannot, and may
    /// have the same user.
    shard_reads: Pool,
}

/// The place of one call.
pub(crate) struct Permit {
    _of_all: Share,
    _of_shard_reads: Option<Share>,
}

impl StreamingCalls {
    /// A user that is alone gets `shard_reads` calls that read one shard each.
    pub fn new(shard_reads: usize, pools: &Pools) -> Self {
        let pressure = pools.pressure("streaming_calls", PoolUnit::Slots);
        let shard_reads = Pool::new(Pool::capacity_for(shard_reads), pressure.clone());
        StreamingCalls { all: Pool::new(Pool::capacity_for(shard_reads.capacity()), pressure), shard_reads }
    }
}

/// Acquires a permit for a Produce or Consume call. Call it before the call has any effect.
///
/// # Errors
/// UNAVAILABLE if the node is draining, RESOURCE_EXHAUSTED at the stream limit.
pub(crate) fn admit(call: &Call) -> Result<Permit, Status> {
    Ok(Permit { _of_all: take(&call.shared.long_streams.all, call)?, _of_shard_reads: None })
}

/// [`admit`] for a call that reads one shard.
///
/// # Errors
/// Those of [`admit`].
pub(crate) fn admit_shard_read(call: &Call) -> Result<Permit, Status> {
    let StreamingCalls { all, shard_reads } = &call.shared.long_streams;
    let of_shard_reads = take(shard_reads, call)?;
    Ok(Permit { _of_all: take(all, call)?, _of_shard_reads: Some(of_shard_reads) })
}

fn take(pool: &Pool, call: &Call) -> Result<Share, Status> {
    if call.env.tasks.is_stopping() {
        return Err(draining());
    }
    let principal = &call.caller.principal;
    let share = pool.try_take(Holder::of_user(principal.user()), principal.origin.address, 1);
    share.ok_or_else(|| Status::resource_exhausted("This node has reached its limit of streaming calls; retry."))
}

/// Spawns `run` as a task that holds `permit`. Its messages form the response, and its result is the status. `run`
/// must return once the receiver of its messages is gone.
pub(crate) fn open<T, Run>(
    call: &Call,
    permit: Permit,
    name: &'static str,
    run: impl FnOnce(mpsc::Sender<T>) -> Run,
) -> Response<ResponseStream<T>>
where
    T: Send + 'static,
    Run: Future<Output = Result<(), Status>> + Send + 'static,
{
    let (messages, waiting) = mpsc::channel(BUFFERED_MESSAGES_MAX);
    let (end, ended) = oneshot::channel();
    let running = run(messages).instrument(keep_if_traced(Span::current));
    let bytes = call.bytes.clone();
    call.env.tasks.spawn(name, OnFailure::Log, async move {
        let _permit = permit;
        let result = running.await;
        // The request is processed, however slowly the client reads the response.
        bytes.release_all();
        // This fails if the client is gone.
        let _is_received = end.send(result);
    });
    Response::new(response_stream(waiting, ended))
}

/// [`open`] for a call that sends `messages` of records. It may read for days, so its trace shows only the beginning.
pub(crate) fn open_reader<T: Send + 'static>(
    call: &Call,
    permit: Permit,
    name: &'static str,
    messages: impl Stream<Item = Result<T, CallError>> + Send + 'static,
) -> ResponseStream<T> {
    call.bytes.release_all();
    trace_only_first_reads();
    let sender = call.clone();
    open(call, permit, name, |queue| async move {
        // It takes the next message only once the last is queued.
        let sending = async {
            let mut messages = pin!(messages);
            while let Some(message) = messages.try_next().await.map_err(|error| error.to_status())?
                && queue.send(message).await.is_ok()
            {}
            Ok(())
        };
        while_open(&sender, &queue, sending).await?.unwrap_or(Ok(()))
    })
    .into_inner()
}

/// [`open_reader`] for `messages` that tonic encodes. Each grant passes to the chunk that holds its message.
pub(crate) fn open_encoded<T: Send + 'static>(
    call: &Call,
    permit: Permit,
    name: &'static str,
    messages: impl Stream<Item = Result<(T, Option<Grant>), CallError>> + Send + 'static,
) -> Response<ResponseStream<T>> {
    let memory = call.bytes.clone();
    let pass_grant = move |(message, grant)| {
        memory.send_next_with(grant);
        message
    };
    Response::new(open_reader(call, permit, name, messages).map_ok(pass_grant).boxed())
}

/// Yields the messages and then the status. A task that ends without a status was aborted by a drain.
fn response_stream<T: Send + 'static>(waiting: mpsc::Receiver<T>, ended: Ended) -> ResponseStream<T> {
    let next = |state: Option<(mpsc::Receiver<T>, Ended)>| async {
        let (mut waiting, ended) = state?;
        match waiting.recv().await {
            Some(message) => Some((Ok(message), Some((waiting, ended)))),
            None => match ended.await.unwrap_or_else(|_| Err(draining())) {
                Ok(()) => None,
                Err(status) => Some((Err(status), None)),
            },
        }
    };
    stream::unfold(Some((waiting, ended)), next).boxed()
}

/// Runs `work` while the stream is open. Returns `None` if the client is gone.
///
/// # Errors
/// The final status after a drain, the session's expiry or the client's deadline.
pub(crate) async fn while_open<M, T>(
    call: &Call,
    messages: &mpsc::Sender<M>,
    work: impl Future<Output = T>,
) -> Result<Option<T>, Status> {
    let stopping = call.env.tasks.stopping();
    let time_left = call.ends_at.map(|at| at.saturating_sub(call.env.clock.monotonic()));
    tokio::select! {
        done = work => Ok(Some(done)),
        () = messages.closed() => Ok(None),
        () = stopping.cancelled() => Err(draining()),
        () = call.session_expiry() => Err(expired()),
        () = call.env.sleep(time_left.unwrap_or_default()), if time_left.is_some() => {
            Err(deadline_reached())
        }
    }
}

/// The status that ends streams when the node drains.
pub(crate) fn draining() -> Status {
    Status::unavailable("The node is draining; open the stream again.")
}

pub(crate) fn deadline_reached() -> Status {
    Status::deadline_exceeded("The stream has reached the client's deadline.")
}

/// The status that ends streams when their session expires.
pub(crate) fn expired() -> Status {
    CallError::from(expired_token()).to_status()
}
