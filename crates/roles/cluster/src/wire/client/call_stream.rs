//! Carries many small calls on one long-lived call per connection.
//!
//! A call of its own costs more than a small put or read: headers, authentication, tasks and several system calls. On a
//! stream, each call has a tag, and replies arrive in any order. The stream opens in the background. Until it is open,
//! each call is unary.

use super::Common;
use super::connection::Connection;
use crate::wire::coalesce::coalesced;
use crate::wire::config::PeerOptions;
use crate::wire::untyped::{AnyMessage, UntypedCodec, decode};
use anabranch_runtime::{Clock, OnFailure};
use anabranch_types::Monotonic;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::future::ready;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tonic::client::Grpc;
use tonic::{Request, Status};

/// The timeout of an attempt to open a stream, and the time between attempts.
const OPEN_INTERVAL: Duration = Duration::from_secs(1);

/// The calls without a complete reply, by tag.
pub(super) type Callers<C> = Mutex<BTreeMap<u64, C>>;

/// A call that awaits its reply. Its type defines the stream.
pub(super) trait Caller: Sized + Send + 'static {
    const SERVICE: &str;
    /// Calls that may wait to be sent. Further ones are unary.
    const QUEUE_MAX: usize;
    type Queued: Send;
    type Reply: prost::Message + Default;

    fn stream(connection: &Connection) -> &CallStream<Self>;

    fn reply_bytes_max(options: &PeerOptions) -> usize;

    /// Called when the connection is ready for the message. `None` sends nothing.
    fn message(tag: u64, queued: Self::Queued, clock: &dyn Clock) -> Option<AnyMessage>;

    /// What to send for an abandoned call.
    fn cancellation() -> Option<Self::Queued>;

    /// Removes the caller once its reply is complete.
    fn deliver(callers: &Callers<Self>, reply: Self::Reply);
}

/// One stream of a connection. Dropping it ends the stream after its last call.
pub(super) struct CallStream<C: Caller>(Mutex<State<C>>);

struct State<C: Caller> {
    queue: Option<mpsc::Sender<(u64, C::Queued)>>,
    /// Owned by the stream's task, so that its end drops every caller.
    callers: Weak<Callers<C>>,
    /// The time of the next attempt to open a stream.
    opens_at: Monotonic,
    next_tag: u64,
}

impl<C: Caller> Default for CallStream<C> {
    fn default() -> Self {
        CallStream(Mutex::new(State { queue: None, callers: Weak::new(), opens_at: Monotonic::ZERO, next_tag: 0 }))
    }
}

/// Abandons an unfinished call when it is dropped.
pub(super) struct Sent<C: Caller> {
    queue: mpsc::Sender<(u64, C::Queued)>,
    callers: Weak<Callers<C>>,
    tag: u64,
}

impl<C: Caller> Drop for Sent<C> {
    fn drop(&mut self) {
        let Some(callers) = self.callers.upgrade() else { return };
        let is_unfinished = callers.lock().remove(&self.tag).is_some();
        if is_unfinished && let Some(cancellation) = C::cancellation() {
            // If the queue is full, the call ends at its timeout.
            let _ = self.queue.try_send((self.tag, cancellation));
        }
    }
}

/// Queues a call if the stream is open and has space. Starts to open a missing stream.
pub(super) fn send<C: Caller>(common: &Common, connection: &Connection, call: C::Queued, caller: C) -> Option<Sent<C>> {
    let mut state = C::stream(connection).0.lock();
    let Some(callers) = state.callers.upgrade() else {
        let now = common.env.clock.monotonic();
        if now >= state.opens_at {
            state.opens_at = now + OPEN_INTERVAL;
            drop(state);
            start::<C>(common, connection.clone());
        }
        return None;
    };
    let sent = Sent { queue: state.queue.clone()?, callers: Arc::downgrade(&callers), tag: state.next_tag };
    state.next_tag += 1;
    drop(state);

    callers.lock().insert(sent.tag, caller);
    sent.queue.try_send((sent.tag, call)).ok()?;
    Some(sent)
}

pub(super) fn timeout_ms(within: Duration) -> u32 {
    u32::try_from(within.as_millis()).unwrap_or(u32::MAX)
}

fn start<C: Caller>(common: &Common, connection: Connection) {
    let running = run::<C>(connection, Arc::clone(&common.env.clock), C::reply_bytes_max(&common.options));
    common.env.tasks.spawn_until_stopped("call_stream", OnFailure::Log, async move {
        if let Err(status) = running.await {
            tracing::debug!(%status, service = C::SERVICE, "a stream of calls failed");
        }
    });
}

/// Opens the stream and passes callers their replies. It never waits for a caller.
async fn run<C: Caller>(connection: Connection, clock: Arc<dyn Clock>, reply_bytes_max: usize) -> Result<(), Status> {
    let (queue, queued) = mpsc::channel(C::QUEUE_MAX);
    let (_live, ended) = oneshot::channel::<()>();
    let messages = coalesced(queued).filter_map(move |(tag, call)| ready(C::message(tag, call, &*clock)));
    let request = Request::new(Outgoing(messages.take_until(ended).boxed()));

    let path = format!("/{}/Forward", C::SERVICE).try_into().expect("names of peer.proto form a path");
    let mut client =
        Grpc::with_origin(connection.clone(), connection.origin()).max_decoding_message_size(reply_bytes_max);
    let opened = timeout(OPEN_INTERVAL, client.streaming(request, path, UntypedCodec)).await;
    let mut replies = opened.map_err(|_| Status::deadline_exceeded("the stream did not open in time"))??.into_inner();

    let callers = Arc::new(Callers::default());
    {
        let mut state = C::stream(&connection).0.lock();
        state.queue = Some(queue);
        state.callers = Arc::downgrade(&callers);
    }
    // The stream must not keep a replaced connection open.
    drop((client, connection));

    while let Some(reply) = replies.message().await? {
        C::deliver(&callers, decode(reply)?);
    }
    Ok(())
}

/// With a bare boxed stream, the compiler cannot prove that tonic's call is `Send`.
struct Outgoing(BoxStream<'static, AnyMessage>);

impl Stream for Outgoing {
    type Item = AnyMessage;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<AnyMessage>> {
        self.0.poll_next_unpin(cx)
    }
}
