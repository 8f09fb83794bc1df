//! The serving end of a link.

use super::PeerServer;
use super::slots::Slot;
use crate::wire::greeting::SERVICE as GREETING;
use crate::wire::identity::TUNNEL;
use crate::wire::link::frame::{Frame, Kind};
use crate::wire::link::handshake::{read_headers, write_headers};
use crate::wire::link::window::{MESSAGES_MAX, Window};
use crate::wire::link::woken::Woken;
use crate::wire::link::writer::Writer;
use crate::wire::link::{self, Endpoint, invalid};
use crate::wire::network::PeerStream;
use crate::wire::secret::Nonce;
use anabranch_consensus::MessageKind;
use anabranch_proto::peer::v1::replica_appends_server::SERVICE_NAME as APPENDS;
use bytes::{Buf, Bytes};
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use http::HeaderMap;
use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::task::{Context, Poll};
use tokio::sync::mpsc;

struct Calls<'a> {
    server: &'a PeerServer,
    /// The caller's headers, its address and this node's nonce.
    caller: (HeaderMap, IpAddr, Nonce),
    open: BTreeMap<u64, Call>,
}

struct Call {
    responses: Woken<Result<Bytes, String>>,
    /// `None` for a request.
    append: Option<Append>,
}

struct Append {
    /// `None` once the messages have ended.
    messages: Option<mpsc::Sender<Bytes>>,
    window: Window,
}

impl PeerServer {
    /// Authenticates the caller like that of an append stream over HTTP/2, and serves its link.
    pub(super) async fn serve_link(
        &self,
        mut stream: Box<dyn PeerStream>,
        origin: IpAddr,
        slot: &Slot,
        nonce: Nonce,
    ) -> io::Result<()> {
        for service in [GREETING, APPENDS] {
            let headers = read_headers(&mut stream, self.options.header_bytes_max).await?;
            match self.authenticate(service, &headers, origin, slot, nonce) {
                Ok(_) if headers.contains_key(TUNNEL) => return self.serve_tunnel(stream, &headers[TUNNEL]).await,
                Ok(_) => {
                    let responder = HeaderMap::from_iter([self.identification.responder_header()]);
                    write_headers(&mut stream, &responder).await?;
                    let mut calls = Calls { server: self, caller: (headers, origin, nonce), open: BTreeMap::new() };
                    return link::run(stream, &mut calls, &self.options).await;
                }
                Err(response) => {
                    let headers = response.into_parts().0.headers;
                    write_headers(&mut stream, &headers).await?;
                }
            }
        }
        Ok(())
    }
}

impl Calls<'_> {
    fn start(&mut self, mut frame: Frame) -> io::Result<()> {
        let server = self.server;
        let (headers, origin, nonce) = &self.caller;
        // The caller may have been removed since the handshake. Without its link it calls over gRPC, and learns why.
        server.identification.check_caller(headers, *origin, *nonce, &*server.peers, true).map_err(io::Error::other)?;
        if self.open.len() >= server.options.streams_max as usize {
            return Err(invalid("too many calls"));
        }

        let (group, replica) = frame.take_target()?;
        let mut append = None;
        let responses = if frame.kind == Kind::Request {
            let code = frame.body.try_get_u8()?;
            server.served.replicas.get(group, replica).and_then(|replica| {
                let kind = MessageKind::from_code(code).ok_or_else(|| format!("unknown kind {code}"))?;
                Ok(replica.handle(kind, frame.body).into_stream().boxed())
            })
        } else {
            let (messages, mut received) = mpsc::channel(MESSAGES_MAX);
            append = Some(Append { messages: Some(messages), window: Window::default() });
            let received = stream::poll_fn(move |cx| received.poll_recv(cx)).boxed();
            server.served.replicas.get(group, replica).map(|replica| replica.append(received))
        };

        let responses = match responses {
            Ok(responses) => responses.map_err(|rejection| rejection.to_string()).boxed(),
            Err(reason) => stream::iter([Err(reason)]).boxed(),
        };
        self.open.insert(frame.call, Call { responses: Woken::new(responses), append });
        Ok(())
    }
}

impl Endpoint for Calls<'_> {
    const IS_CALLER: bool = false;

    fn receive(&mut self, frame: Frame) -> io::Result<()> {
        let append = self.open.get_mut(&frame.call).and_then(|call| call.append.as_mut());
        match (frame.kind, append) {
            (Kind::Request | Kind::Open, _) => self.start(frame)?,
            (Kind::Message, Some(Append { messages: Some(messages), window })) => {
                if !window.is_open() {
                    return Err(invalid("an append stream exceeded its window"));
                }
                window.add_message(frame.body.len());
                // The window fits in the queue, so this fails only if the replica has ended the stream.
                drop(messages.try_send(frame.body));
            }
            (Kind::End, Some(append)) => append.messages = None,
            // The stream ended while the frame was in flight.
            (Kind::Message | Kind::End, _) => {}
            (Kind::Cancel, _) => drop(self.open.remove(&frame.call)),
            (Kind::Ping | Kind::Response | Kind::Rejection, _) => return Err(frame.unexpected()),
        }
        Ok(())
    }

    fn send(&mut self, cx: &mut Context<'_>, writer: &mut Writer) -> bool {
        if writer.is_full() {
            return false;
        }

        let mut has_sent = false;
        let mut has_waiting_request = false;
        self.open.retain(|number, call| {
            let Poll::Ready(response) = call.responses.poll_next(cx) else {
                has_waiting_request |= call.append.is_none();
                return true;
            };

            has_sent = true;
            match &response {
                Some(Ok(body)) => writer.push(Kind::Response, *number, &[body]),
                Some(Err(reason)) => writer.push(Kind::Rejection, *number, &[reason.as_bytes()]),
                None => writer.push(Kind::End, *number, &[]),
            }
            let (Some(Ok(_)), Some(append)) = (response, &mut call.append) else { return false };
            append.window.add_response();
            true
        });

        writer.expects_more |= has_sent && has_waiting_request;
        has_sent
    }

    fn is_done(&self) -> bool {
        false
    }
}
