//! Forwards small puts on a [`CallStream`]. When that ends, the outcome of every put without a reply is unknown.

use super::call_stream::{self, CallStream, Caller, Callers, timeout_ms};
use super::connection::Connection;
use super::lane::Lane;
use crate::call_deadline;
use crate::error::NodeError;
use crate::roles::storage::{Attempt, PutReply, PutRequest};
use crate::wire::codec::{self};
use crate::wire::config::{PeerOptions, STREAMED_PUT_BYTES_MAX};
use crate::wire::untyped::AnyMessage;
use anabranch_proto::peer::v1::{ForwardedPut, ForwardedPutReply, PutReply as ReplyMessage, storage_puts_server};
use anabranch_runtime::Clock;
use anabranch_telemetry::is_in_trace;
use anabranch_types::Monotonic;
use std::sync::{Arc, Weak};
use tokio::sync::oneshot;
use tokio::time::timeout;

/// Upper bound of what the encoding adds to a record and its item, or to the whole message.
const FRAMING_BYTES: usize = 128;

pub(super) type PutStream = CallStream<PutCaller>;

pub(super) struct PutCaller(oneshot::Sender<ReplyMessage>);

pub(super) struct QueuedPut {
    request: Arc<PutRequest>,
    attempt: Attempt,
    deadline: Monotonic,
}

impl Caller for PutCaller {
    const SERVICE: &str = storage_puts_server::SERVICE_NAME;
    const QUEUE_MAX: usize = 1024;
    /// Owned by the caller, so that an abandoned put holds no memory and is not sent.
    type Queued = Weak<QueuedPut>;
    type Reply = ForwardedPutReply;

    fn stream(connection: &Connection) -> &PutStream {
        connection.puts()
    }

    fn reply_bytes_max(options: &PeerOptions) -> usize {
        options.call_bytes_max
    }

    fn message(tag: u64, queued: Weak<QueuedPut>, clock: &dyn Clock) -> Option<AnyMessage> {
        let queued = queued.upgrade()?;
        let timeout_ms = timeout_ms(queued.deadline.saturating_sub(clock.monotonic()));
        let put = Some(codec::put_out(&queued.request, queued.attempt));
        Some(AnyMessage::new(ForwardedPut { tag, timeout_ms, put }))
    }

    /// A sent put may already be in the log.
    fn cancellation() -> Option<Self::Queued> {
        None
    }

    fn deliver(callers: &Callers<Self>, ForwardedPutReply { tag, reply }: ForwardedPutReply) {
        let Some(PutCaller(caller)) = callers.lock().remove(&tag) else { return };
        // The caller may have been cancelled.
        let _ = caller.send(reply.unwrap_or_default());
    }
}

/// Sends `request` on the stream of `lane`. Returns `None` if it was not sent and needs a unary call.
pub(super) async fn put(
    lane: &Lane,
    request: &Arc<PutRequest>,
    attempt: Attempt,
) -> Option<Result<PutReply, NodeError>> {
    // A trace continues in the headers of a call. A large put would delay the others.
    if is_in_trace() || encoded_bytes_max(request) > STREAMED_PUT_BYTES_MAX {
        return None;
    }

    let now = lane.common.env.clock.monotonic();
    let call_max = lane.common.options.call_max;
    let within = call_deadline::left(now).map_or(call_max, |left| left.min(lane.common.options.transfer_max));

    let queued = Arc::new(QueuedPut { request: Arc::clone(request), attempt, deadline: now + within });
    let (reply, replied) = oneshot::channel();
    let _sent = call_stream::send(&lane.common, &lane.connected()?, Arc::downgrade(&queued), PutCaller(reply))?;

    Some(match timeout(within, replied).await {
        Ok(Ok(reply)) => codec::replied(codec::put_reply_in(reply)),
        Ok(Err(_)) => Err(NodeError::Unknown { reason: format!("the put stream to node {} ended", lane.node) }),
        Err(_) => Err(NodeError::Unknown { reason: format!("no response within {within:?}") }),
    })
}

pub(super) fn encoded_bytes_max(request: &PutRequest) -> usize {
    // The framing of a record covers its identity, but a lookup has no records.
    let framing = request.items.iter().map(|item| item.records.len().max(item.ids.len()) * FRAMING_BYTES);
    FRAMING_BYTES + framing.sum::<usize>() + request.sent_bytes()
}
