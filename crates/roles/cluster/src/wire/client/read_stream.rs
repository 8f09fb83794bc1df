//! Sends reads on one long-lived call per connection.
//!
//! A put can wake hundreds of reads. On the stream they share frames and system calls, and need no headers or tasks.
//! The stream opens in the background. Until it is open, and with a node of an older version, each read is a unary call.

use super::Common;
use super::connection::Connection;
use super::failure::CallFailure;
use super::lane::Lane;
use super::role_call::RoleCall;
use crate::call_deadline;
use crate::wire::charged::{MessageCharge, exhausted};
use crate::wire::coalesce::coalesced;
use crate::wire::config::REPLY_PIECE_BYTES_MAX;
use anabranch_proto::peer::v1::storage_reads_client::StorageReadsClient;
use anabranch_proto::peer::v1::{ForwardedRead, ReadOutcome, ReplyPiece};
use anabranch_runtime::{BudgetExhausted, OnFailure, response_cost};
use anabranch_types::Monotonic;
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tonic::Status;

/// Requests that may wait to be sent. Further reads are unary calls.
const QUEUE_MAX: usize = 4096;
/// The timeout of an attempt to open the stream, and the time between attempts.
const OPEN_INTERVAL: Duration = Duration::from_secs(1);

/// The encoded reply. `None` if the call was not executed and needs a unary call.
type Outcome = Result<Option<Bytes>, CallFailure>;
/// The calls without a complete reply, by tag.
type Callers = Mutex<BTreeMap<u64, Caller>>;

/// The read stream of one connection. Dropping it ends the stream.
#[derive(Default)]
pub(super) struct ReadStream(Mutex<State>);

#[derive(Default)]
struct State {
    open: Option<OpenStream>,
    /// The time of the next attempt to open a stream.
    opens_at: Monotonic,
    next_tag: u64,
}

#[derive(Clone)]
struct OpenStream {
    queue: mpsc::Sender<ForwardedRead>,
    /// Owned by the stream's task, so that its end fails every call.
    callers: Weak<Callers>,
}

struct Caller {
    outcome: oneshot::Sender<Outcome>,
    within: Duration,
    charge: Option<MessageCharge>,
    received: Vec<u8>,
}

/// Cancels an unfinished call when it is dropped. The leader would otherwise charge records that no reader gets.
struct Sent {
    stream: OpenStream,
    tag: u64,
}

impl Drop for Sent {
    fn drop(&mut self) {
        let Some(callers) = self.stream.callers.upgrade() else { return };
        let is_unfinished = callers.lock().remove(&self.tag).is_some();
        if is_unfinished {
            // If the queue is full, the call ends at its timeout.
            let _ = self.stream.queue.try_send(ForwardedRead { tag: self.tag, ..ForwardedRead::default() });
        }
    }
}

/// Makes `call` on the stream of `lane`.
pub(super) async fn call(lane: &Lane, call: &RoleCall) -> Outcome {
    let Some(connection) = lane.connected() else { return Ok(None) };
    let options = &lane.common.options;
    let now = lane.common.env.clock.monotonic();
    let within = call_deadline::left(now).unwrap_or(options.call_max).min(options.transfer_max);

    let (outcome, replied) = oneshot::channel();
    let caller = Caller { outcome, within, charge: call.charge.clone(), received: Vec::new() };
    let Some(_sent) = send(&lane.common, &connection, call, caller) else { return Ok(None) };
    match lane.await_response(&connection, within, replied).await {
        Some(Ok(outcome)) => outcome,
        Some(Err(_)) => Err(CallFailure::Broke(format!("the read stream to node {} ended", lane.node))),
        None => Err(CallFailure::Late(within)),
    }
}

/// Queues `call` if the stream is open and has space. Starts to open a missing stream.
fn send(common: &Common, connection: &Connection, call: &RoleCall, caller: Caller) -> Option<Sent> {
    let mut state = connection.reads().0.lock();
    let Some(callers) = state.open.as_ref().and_then(|open| open.callers.upgrade()) else {
        let now = common.env.clock.monotonic();
        if now >= state.opens_at {
            state.opens_at = now + OPEN_INTERVAL;
            drop(state);
            start(common, connection.clone());
        }
        return None;
    };
    let sent = Sent { stream: state.open.clone()?, tag: state.next_tag };
    state.next_tag += 1;
    drop(state);

    let read = ForwardedRead {
        tag: sent.tag,
        timeout_ms: u32::try_from(caller.within.as_millis()).unwrap_or(u32::MAX),
        method: call.method.to_owned(),
        request: call.message.to_bytes(),
    };
    callers.lock().insert(sent.tag, caller);
    sent.stream.queue.try_send(read).ok()?;
    Some(sent)
}

fn start(common: &Common, connection: Connection) {
    let reply_bytes_max = common.options.call_bytes_max;
    common.env.tasks.spawn_until_stopped("read_stream", OnFailure::Log, async move {
        if let Err(status) = run(connection, reply_bytes_max).await {
            tracing::debug!(%status, "a read stream failed");
        }
    });
}

/// Opens the stream and passes callers their replies. It never waits for a caller.
async fn run(connection: Connection, reply_bytes_max: usize) -> Result<(), Status> {
    let (queue, queued) = mpsc::channel(QUEUE_MAX);
    let (_live, ended) = oneshot::channel::<()>();
    let outgoing = Outgoing(coalesced(queued).take_until(ended).boxed());
    let client = StorageReadsClient::with_origin(connection.clone(), connection.origin());
    let mut client = client.max_decoding_message_size(2 * REPLY_PIECE_BYTES_MAX);
    let opened = timeout(OPEN_INTERVAL, client.forward(outgoing)).await;
    let mut pieces = opened.map_err(|_| Status::deadline_exceeded("the stream did not open in time"))??.into_inner();

    let callers = Arc::new(Callers::default());
    connection.reads().0.lock().open = Some(OpenStream { queue, callers: Arc::downgrade(&callers) });
    // The stream must not keep a replaced connection open.
    drop((client, connection));
    while let Some(piece) = pieces.message().await? {
        deliver(&callers, &piece, reply_bytes_max);
    }
    Ok(())
}

fn deliver(callers: &Callers, piece: &ReplyPiece, reply_bytes_max: usize) {
    let mut callers = callers.lock();
    let Some(caller) = callers.get_mut(&piece.tag) else { return };
    let outcome = match piece.outcome() {
        ReadOutcome::Replied => match caller.append(piece, reply_bytes_max) {
            Ok(()) if piece.remaining_bytes > 0 => return,
            Ok(()) => Ok(Some(Bytes::from(std::mem::take(&mut caller.received)))),
            Err(failure) => Err(failure),
        },
        ReadOutcome::Declined => Ok(None),
        ReadOutcome::Late => Err(CallFailure::Late(caller.within)),
        ReadOutcome::NoMemory => Err(CallFailure::Rejected(exhausted(BudgetExhausted))),
        ReadOutcome::Unspecified => Err(CallFailure::Broke(format!("unknown outcome {} of a read", piece.outcome))),
    };
    let sender = callers.remove(&piece.tag).map(|caller| caller.outcome);
    drop(callers);
    // The caller may have been cancelled.
    let _ = sender.expect("the caller was found above").send(outcome);
}

impl Caller {
    /// Copies the piece, because a slice would keep the stream's whole buffer in memory for a slow client.
    fn append(&mut self, piece: &ReplyPiece, bytes_max: usize) -> Result<(), CallFailure> {
        let remaining = usize::try_from(piece.remaining_bytes).unwrap_or(usize::MAX);
        let bytes = remaining.saturating_add(self.received.len() + piece.data.len());
        if bytes > bytes_max {
            return Err(CallFailure::Broke(format!("reply of {bytes} bytes exceeds the limit of {bytes_max}")));
        }
        if let Some(charge) = &self.charge {
            charge.grow_to(response_cost(bytes))?;
        }
        self.received.reserve_exact(piece.data.len() + remaining);
        self.received.extend_from_slice(&piece.data);
        Ok(())
    }
}

/// With a bare boxed stream, the compiler cannot prove that tonic's call is `Send`.
struct Outgoing(BoxStream<'static, ForwardedRead>);

impl Stream for Outgoing {
    type Item = ForwardedRead;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<ForwardedRead>> {
        self.0.poll_next_unpin(cx)
    }
}
