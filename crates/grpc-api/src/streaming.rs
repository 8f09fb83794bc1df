//! A call that goes on: a task of the port that sends messages until it says how the call ends.
//!
//! Between the task and its client are few messages: a client that does not read stalls its task,
//! and nothing else.

use crate::call::Call;
use anabranch_runtime::OnFailure;
use futures::stream::{self, BoxStream, StreamExt};
use std::future::Future;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};
use tonic::{Response, Status};

/// Messages that wait for the connection to take them.
pub(crate) const BUFFERED_MESSAGES_MAX: usize = 2;

/// What tonic takes as the answer of a call that goes on.
pub(crate) type ResponseStream<T> = BoxStream<'static, Result<T, Status>>;

/// How the task says that the call ends.
type Ended = oneshot::Receiver<Result<(), Status>>;

/// A place for a call that goes on. To be had before the call changes anything.
///
/// # Errors
/// UNAVAILABLE when the node drains, RESOURCE_EXHAUSTED when there are as many streams as may be.
pub(crate) fn admit<S>(call: &Call<S>) -> Result<OwnedSemaphorePermit, Status> {
    if call.env.tasks.stopping().is_cancelled() {
        return Err(draining());
    }
    let permit = Arc::clone(&call.shared.long_streams).try_acquire_owned();
    permit.map_err(|_| Status::resource_exhausted("This node serves as many streams as it may; retry."))
}

/// Starts `run` as a task that has the place. Its messages are the call's answer, and its result the status. The
/// task ends by itself when its messages are not wanted any more.
pub(crate) fn open<S, T, Run>(
    call: &Call<S>,
    permit: OwnedSemaphorePermit,
    name: &'static str,
    run: impl FnOnce(mpsc::Sender<T>) -> Run,
) -> Response<ResponseStream<T>>
where
    T: Send + 'static,
    Run: Future<Output = Result<(), Status>> + Send + 'static,
{
    let (messages, waiting) = mpsc::channel(BUFFERED_MESSAGES_MAX);
    let (end, ended) = oneshot::channel();
    let (running, bytes) = (run(messages), call.bytes.clone());
    call.env.tasks.spawn(name, OnFailure::Log, async move {
        let _permit = permit;
        let result = running.await;
        // The request is done with, however long the client takes to hear of it.
        bytes.release_all();
        // Nobody hears it when the client is gone.
        let _is_received = end.send(result);
    });
    Response::new(response_stream(waiting, ended))
}

/// First the messages, then the end. A task that went without a word was cut off with its group.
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

/// Does `work` while the stream is wanted; none when the client is gone.
///
/// # Errors
/// The status that ends the stream: the node drains, or the client's time is over.
pub(crate) async fn while_open<S, M, T>(
    call: &Call<S>,
    messages: &mpsc::Sender<M>,
    work: impl Future<Output = T>,
) -> Result<Option<T>, Status> {
    let stopping = call.env.tasks.stopping();
    let time_left = call.ends_at.map(|at| at.saturating_sub(call.env.clock.monotonic()));
    tokio::select! {
        done = work => Ok(Some(done)),
        () = messages.closed() => Ok(None),
        () = stopping.cancelled() => Err(draining()),
        () = call.env.sleep(time_left.unwrap_or_default()), if time_left.is_some() => {
            Err(Status::deadline_exceeded("The time that the client granted the stream is over."))
        }
    }
}

/// How long streams end when the node stops.
pub(crate) fn draining() -> Status {
    Status::unavailable("The node is draining; open the stream again.")
}
