//! The calling end of a link.

use crate::wire::config::PeerOptions;
use crate::wire::link::Endpoint;
use crate::wire::link::delivery::Delivery;
use crate::wire::link::frame::{Frame, Kind, target};
use crate::wire::link::round_trip::RoundTrip;
use crate::wire::link::window::{MESSAGES_MAX, Window};
use crate::wire::link::woken::Woken;
use crate::wire::link::writer::{Unsent, Writer};
use anabranch_consensus::{AppendMessage, AppendResponses, MessageKind, Peer, TransportError};
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

/// Calls that wait for the link's task. Further callers wait for space.
const QUEUE_MAX: usize = 1_024;

/// Starts calls on a link. The link closes once all clones are dropped and its calls have ended.
#[derive(Clone)]
pub(super) struct Link(mpsc::Sender<Call>);

/// The calls of a link, which its task owns.
pub(super) struct Calls {
    /// `None` once every [`Link`] is dropped.
    queue: Option<mpsc::Receiver<Call>>,
    open: BTreeMap<u64, Call>,
    next_number: u64,
    open_max: usize,
    message_bytes_max: usize,
    delivery: Delivery,
}

struct Call {
    to: Peer,
    /// `None` once the last response has arrived.
    responses: Option<mpsc::Sender<Result<Bytes, TransportError>>>,
    /// Completes when the caller drops the responses.
    dropped: oneshot::Receiver<()>,
    content: Content,
}

enum Content {
    Request {
        kind: MessageKind,
        body: Bytes,
        begun: Instant,
    },
    Append {
        /// `None` once it has ended.
        messages: Option<Woken<AppendMessage>>,
        unsent: Option<Unsent>,
        window: Window,
    },
}

impl Link {
    pub fn new(options: &PeerOptions, round_trip: Arc<Mutex<RoundTrip>>) -> (Link, Calls) {
        let (link, queue) = mpsc::channel(QUEUE_MAX);
        let open_max = options.streams_max as usize;
        let message_bytes_max = options.append_bytes_max;
        (
            Link(link),
            Calls {
                queue: Some(queue),
                open: BTreeMap::new(),
                next_number: 1,
                open_max,
                message_bytes_max,
                delivery: Delivery::new(round_trip),
            },
        )
    }

    pub fn is_closed(&self) -> bool {
        self.0.is_closed()
    }

    /// Sends one request. Dropping the future cancels it.
    pub async fn request(&self, to: Peer, kind: MessageKind, body: Bytes) -> Result<Bytes, TransportError> {
        let request = Content::Request { kind, body, begun: Instant::now() };
        self.start(to, request).await?.next().await.unwrap_or_else(|| Err(closed(to)))
    }

    /// Opens an append stream, without a round trip.
    pub async fn append(
        &self,
        to: Peer,
        messages: BoxStream<'static, AppendMessage>,
    ) -> Result<AppendResponses, TransportError> {
        let messages = Some(Woken::new(messages));
        self.start(to, Content::Append { messages, unsent: None, window: Window::default() }).await
    }

    async fn start(&self, to: Peer, content: Content) -> Result<AppendResponses, TransportError> {
        let (responses, mut received) = mpsc::channel(MESSAGES_MAX);
        let (live, dropped) = oneshot::channel();
        self.0.send(Call { to, responses: Some(responses), dropped, content }).await.map_err(|_| closed(to))?;
        let received = futures::stream::poll_fn(move |cx| {
            let _live = &live;
            received.poll_recv(cx)
        });
        Ok(received.boxed())
    }
}

fn closed(peer: Peer) -> TransportError {
    TransportError::NotConnected { peer, reason: "the link has closed".to_owned() }
}

impl Calls {
    /// Fails all calls, because the link has ended for `reason`.
    pub fn fail(mut self, reason: &str) {
        let mut queue = self.queue.take();
        queue.iter_mut().for_each(mpsc::Receiver::close);
        let queued = std::iter::from_fn(|| queue.as_mut()?.try_recv().ok());
        for mut call in self.open.into_values().chain(queued) {
            call.fail(TransportError::NotConnected { peer: call.to, reason: format!("the link broke: {reason}") });
        }
    }

    /// Adds the first frame of the next queued call. Returns whether there was one.
    fn start_next(&mut self, cx: &mut Context<'_>, writer: &mut Writer) -> bool {
        let Some(Poll::Ready(call)) = self.queue.as_mut().map(|queue| queue.poll_recv(cx)) else { return false };
        let Some(call) = call else {
            self.queue = None;
            return false;
        };
        let number = self.next_number;
        let target = target(call.to);
        match &call.content {
            Content::Request { kind, body, .. } => {
                writer.push(Kind::Request, number, &[&target, &[kind.code()], body]);
                writer.expects_more = true;
            }
            Content::Append { .. } => writer.push(Kind::Open, number, &[&target]),
        }
        self.open.insert(number, call);
        self.next_number += 1;
        true
    }
}

impl Endpoint for Calls {
    const IS_CALLER: bool = true;

    fn receive(&mut self, frame: Frame) -> io::Result<()> {
        // The call may have been cancelled while the frame was in flight.
        let Some(call) = self.open.get_mut(&frame.call) else { return Ok(()) };
        // The caller may ask for the round trip as soon as it has the response.
        if let Content::Request { begun, .. } = call.content {
            self.delivery.round_trip.lock().observe(begun);
        }

        match frame.kind {
            // A caller that leaves a whole window of responses unread loses its stream.
            Kind::Response => call.responses = call.responses.take().filter(|to| to.try_send(Ok(frame.body)).is_ok()),
            Kind::Rejection => {
                let reason = String::from_utf8_lossy(&frame.body).into_owned();
                call.fail(TransportError::Rejected { peer: call.to, reason });
            }
            Kind::End => call.responses = None,
            Kind::Ping | Kind::Request | Kind::Open | Kind::Message | Kind::Cancel => return Err(frame.unexpected()),
        }

        match &mut call.content {
            Content::Request { .. } => {
                self.open.remove(&frame.call);
            }
            Content::Append { window, .. } => window.add_response(),
        }
        Ok(())
    }

    fn send(&mut self, cx: &mut Context<'_>, writer: &mut Writer) -> bool {
        // Decided once, so that every call gets its turn.
        let has_space = !writer.is_full();
        let has_window = self.delivery.has_space();
        let mut has_sent = false;
        self.delivery.ping_if_due(writer);
        while !writer.is_full() && self.open.len() < self.open_max && self.start_next(cx, writer) {
            has_sent = true;
        }
        self.open.retain(|number, call| {
            // This ignores a full writer, because openraft opens no new stream until the old messages are dropped.
            if call.responses.is_none() || call.dropped.poll_unpin(cx).is_ready() {
                writer.push(Kind::Cancel, *number, &[]);
                has_sent = true;
                return false;
            }
            // A quiet group does not wait for the window that busy ones have filled.
            if has_space && (has_window || call.is_quiet()) {
                has_sent |= call.send_fragment(cx, *number, writer, &mut self.delivery, self.message_bytes_max);
            }
            true
        });
        has_sent
    }

    fn ping(&mut self, writer: &mut Writer) {
        self.delivery.ping(writer);
    }

    fn acknowledge(&mut self, number: u64) {
        self.delivery.acknowledge(number);
    }

    fn is_done(&self) -> bool {
        self.queue.is_none() && self.open.is_empty()
    }
}

impl Call {
    fn fail(&mut self, error: TransportError) {
        if let Some(responses) = self.responses.take() {
            drop(responses.try_send(Err(error)));
        }
    }

    fn is_quiet(&self) -> bool {
        matches!(&self.content, Content::Append { window, .. } if window.is_empty())
    }

    /// Gives an append stream its turn. Returns false if it has to wait.
    fn send_fragment(
        &mut self,
        cx: &mut Context<'_>,
        number: u64,
        writer: &mut Writer,
        delivery: &mut Delivery,
        bytes_max: usize,
    ) -> bool {
        let Content::Append { messages, unsent, window } = &mut self.content else { return false };
        if let Some(rest) = unsent.take() {
            *unsent = delivery.send(writer, number, rest);
            return true;
        }

        match messages.as_mut().filter(|_| window.is_open()).map(|messages| messages.poll_next(cx)) {
            None | Some(Poll::Pending) => return false,
            Some(Poll::Ready(None)) => {
                *messages = None;
                writer.push(Kind::End, number, &[]);
            }
            Some(Poll::Ready(Some(message))) if message.bytes() > bytes_max => {
                tracing::error!(
                    bytes = message.bytes(),
                    bytes_max,
                    "append message exceeds the peer message size limit"
                );
                let reason = format!("message of {} bytes exceeds the limit of {bytes_max}", message.bytes());
                self.fail(TransportError::NotConnected { peer: self.to, reason });
            }
            Some(Poll::Ready(Some(message))) => {
                window.add_message(message.bytes());
                *unsent = delivery.send(writer, number, Unsent::new(&message));
            }
        }
        true
    }
}
