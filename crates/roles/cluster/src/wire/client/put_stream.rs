//! Forwards small puts on one long-lived call per connection.
//!
//! A call of its own costs more than a small put itself: headers, authentication, tasks and several system calls. On
//! the stream, each put has a tag and a timeout, and replies arrive in any order. The stream opens in the background.
//! Until it is open, and with a node of an older version, each put is a unary call.

use super::Common;
use super::connection::Connection;
use super::lane::Lane;
use crate::call_deadline;
use crate::error::NodeError;
use crate::roles::storage::{Attempt, PutReply, PutRequest};
use crate::wire::coalesce::coalesced;
use crate::wire::codec::{self, CodecError};
use crate::wire::config::STREAMED_PUT_BYTES_MAX;
use anabranch_proto::peer::v1::storage_puts_client::StoragePutsClient;
use anabranch_proto::peer::v1::{ForwardedPut, ForwardedPutReply, PutReply as ReplyMessage};
use anabranch_runtime::{Clock, OnFailure};
use anabranch_telemetry::is_in_trace;
use anabranch_types::{GroupId, Monotonic};
use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tonic::Status;

/// Puts that may wait to be sent. Further ones are unary calls.
const QUEUE_MAX: usize = 1024;
/// The timeout of an attempt to open the stream, and the time between attempts.
const OPEN_INTERVAL: Duration = Duration::from_secs(1);
/// Upper bound of what the encoding adds to a record and its item, or to the whole message.
const FRAMING_BYTES: usize = 128;

/// The put stream of one connection. Dropping it ends the stream after its last reply.
#[derive(Default)]
pub(super) struct PutStream(Mutex<State>);

#[derive(Default)]
struct State {
    /// Set once a stream is open. It is closed when that stream has ended.
    queue: Option<mpsc::Sender<Queued>>,
    /// The time of the next attempt to open a stream.
    opens_at: Monotonic,
}

struct Queued {
    /// Owned by the caller, so that an abandoned put holds no memory.
    request: Weak<PutRequest>,
    attempt: Attempt,
    is_packed: bool,
    deadline: Monotonic,
    reply: oneshot::Sender<ReplyMessage>,
}

/// The callers of the puts that were sent, by tag.
type Waiting = Arc<Mutex<BTreeMap<u64, oneshot::Sender<ReplyMessage>>>>;

/// Whether `request` travels to the node of `lane` as chunks, on the stream or in a unary call.
pub(super) fn packs(lane: &Lane, request: &PutRequest) -> bool {
    // Compression needs a feature level at which every node accepts chunks.
    let is_compressed = || request.bundle().is_some() || request.items.iter().any(|item| item.records.has_compressed());
    (lane.takes_chunks.load(Ordering::Relaxed) || is_compressed()) && !request.is_lookup()
}

/// Decodes the reply to a put, and learns from it whether the node accepts chunks.
pub(super) fn read_reply(
    lane: &Lane,
    group: GroupId,
    is_packed: bool,
    reply: ReplyMessage,
) -> Result<Result<PutReply, NodeError>, CodecError> {
    let takes_chunks = reply.takes_chunks;
    let reply = codec::put_reply_in(reply)?;
    lane.takes_chunks.store(takes_chunks, Ordering::Relaxed);
    // A node that was rolled back has seen a put without records. The router's next attempt has the form that it knows.
    Ok(if is_packed && !takes_chunks { Err(NodeError::NotLeader { group, leader: None }) } else { reply })
}

/// Sends `request` on the stream of `lane`. Returns `None` if it was not sent and needs a unary call.
pub(super) async fn put(
    lane: &Lane,
    request: &Arc<PutRequest>,
    attempt: Attempt,
    is_packed: bool,
) -> Option<Result<PutReply, NodeError>> {
    // A trace continues in the headers of a call. A large put would delay the others.
    if is_in_trace() || encoded_bytes_max(request) > STREAMED_PUT_BYTES_MAX {
        return None;
    }
    let (now, call_max) = (lane.common.env.clock.monotonic(), lane.common.options.call_max);
    let within = call_deadline::left(now).map_or(call_max, |left| left.min(lane.common.options.transfer_max));
    let (reply, replied) = oneshot::channel();
    enqueue(lane, Queued { request: Arc::downgrade(request), attempt, is_packed, deadline: now + within, reply }, now)?;
    Some(match timeout(within, replied).await {
        Ok(Ok(reply)) => codec::replied(read_reply(lane, request.group, is_packed, reply)),
        Ok(Err(_)) => Err(NodeError::Unknown { reason: format!("the put stream to node {} ended", lane.node) }),
        Err(_) => Err(NodeError::Unknown { reason: format!("no response within {within:?}") }),
    })
}

pub(super) fn encoded_bytes_max(request: &PutRequest) -> usize {
    // The framing of a record covers its identity, but a lookup has no records.
    let framing = request.items.iter().map(|item| item.records.len().max(item.ids.len()) * FRAMING_BYTES);
    FRAMING_BYTES + framing.sum::<usize>() + request.sent_bytes()
}

/// Queues `put` if the stream is open and has space. Starts to open a missing stream.
fn enqueue(lane: &Lane, put: Queued, now: Monotonic) -> Option<()> {
    let connection = lane.connected()?;
    let mut state = connection.puts().0.lock();
    if let Some(queue) = state.queue.as_ref().filter(|queue| !queue.is_closed()) {
        return queue.try_send(put).ok();
    }
    if now >= state.opens_at {
        state.opens_at = now + OPEN_INTERVAL;
        drop(state);
        start(&lane.common, connection.clone());
    }
    None
}

/// Starts the task of a new stream. When it ends, the outcome of every put without a reply is unknown.
fn start(common: &Common, connection: Connection) {
    let (queue, queued) = mpsc::channel(QUEUE_MAX);
    let (live, ended) = oneshot::channel::<()>();
    let outgoing = Outgoing {
        queued: coalesced(queued).take_until(ended).boxed(),
        waiting: Waiting::default(),
        clock: Arc::clone(&common.env.clock),
        next_tag: 0,
    };
    let reply_bytes_max = common.options.call_bytes_max;
    common.env.tasks.spawn_until_stopped("put_stream", OnFailure::Log, async move {
        let _live = live;
        if let Err(status) = run(connection, queue, outgoing, reply_bytes_max).await {
            tracing::debug!(%status, "a put stream failed");
        }
    });
}

/// Opens the stream, offers `queue` to callers and passes them their replies.
async fn run(
    connection: Connection,
    queue: mpsc::Sender<Queued>,
    outgoing: Outgoing,
    reply_bytes_max: usize,
) -> Result<(), Status> {
    let waiting = Arc::clone(&outgoing.waiting);
    let client = StoragePutsClient::with_origin(connection.clone(), connection.origin());
    let mut client = client.max_decoding_message_size(reply_bytes_max);
    let opened = timeout(OPEN_INTERVAL, client.forward(outgoing)).await;
    let mut replies = opened.map_err(|_| Status::deadline_exceeded("the stream did not open in time"))??.into_inner();
    connection.puts().0.lock().queue = Some(queue);
    // The stream must not keep a replaced connection open.
    drop((client, connection));
    while let Some(ForwardedPutReply { tag, reply }) = replies.message().await? {
        let caller = waiting.lock().remove(&tag);
        if let Some(caller) = caller {
            // The caller may have been cancelled.
            let _ = caller.send(reply.unwrap_or_default());
        }
    }
    Ok(())
}

/// The messages of the stream.
struct Outgoing {
    queued: BoxStream<'static, Queued>,
    waiting: Waiting,
    clock: Arc<dyn Clock>,
    next_tag: u64,
}

impl Outgoing {
    /// Encodes `put` and registers its caller. Returns `None` if the caller was cancelled.
    fn message(&mut self, put: Queued) -> Option<ForwardedPut> {
        let request = put.request.upgrade().filter(|_| !put.reply.is_closed())?;
        let left = put.deadline.saturating_sub(self.clock.monotonic());
        let timeout_ms = u32::try_from(left.as_millis()).unwrap_or(u32::MAX);
        let tag = self.next_tag;
        self.next_tag += 1;
        let mut waiting = self.waiting.lock();
        // Every caller has a deadline, so this bounds the table even if the other node never replies.
        while waiting.first_key_value().is_some_and(|(_, caller)| caller.is_closed()) {
            waiting.pop_first();
        }
        waiting.insert(tag, put.reply);
        drop(waiting);
        Some(ForwardedPut { tag, timeout_ms, put: Some(codec::put_out(&request, put.attempt, put.is_packed)) })
    }
}

impl Stream for Outgoing {
    type Item = ForwardedPut;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<ForwardedPut>> {
        while let Some(put) = ready!(self.queued.poll_next_unpin(cx)) {
            if let Some(message) = self.message(put) {
                return Poll::Ready(Some(message));
            }
        }
        Poll::Ready(None)
    }
}
