//! The consensus transport to replicas on other nodes: over a link if one is open, and otherwise over gRPC.

use super::PeerLinks;
use super::append_codec::{AppendCodec, AppendPart};
use super::failure::CallFailure;
use crate::wire::link::window::windowed;
use anabranch_consensus::{
    AppendMessage, AppendResponses, FETCH_RESPONSE_BYTES_MAX, MessageKind, Peer, Transport, TransportError,
};
use anabranch_proto::peer::v1::replica_messages_client::ReplicaMessagesClient;
use anabranch_proto::peer::v1::replica_snapshots_client::ReplicaSnapshotsClient;
use anabranch_proto::peer::v1::{
    AppendOpen, AppendReply, AskRequest, FetchRequest, append_reply, ask_reply, fetch_reply,
};
use anabranch_types::NodeId;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use http::uri::PathAndQuery;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::timeout;
use tonic::client::Grpc;
use tonic::{Request, Streaming};

const APPEND: &str = "/anabranch.peer.v1.ReplicaAppends/Append";

impl Transport for PeerLinks {
    fn request(
        &self,
        to: Peer,
        kind: MessageKind,
        body: Bytes,
        within: Duration,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        let links = self.clone();
        let link = self.link(to.node);
        let reply_max = self.common.options.message_bytes_max;
        async move {
            links.wait_until_accepted(to, within).await.map_err(|failure| failure.into_unreached(to))?;
            if let Some(framed) = link.message_link.current().filter(|_| body.len() <= reply_max) {
                let late = TransportError::Timeout { peer: to, within };
                return timeout(within, framed.request(to, kind, body)).await.unwrap_or(Err(late));
            }

            let request =
                AskRequest { group: to.group.0, to_replica: to.replica.0, kind: u32::from(kind.code()), body };
            let call = link.messages.call(within, request, |connection, request| async move {
                let origin = connection.origin();
                let client = ReplicaMessagesClient::with_origin(connection, origin);
                client.max_decoding_message_size(reply_max).ask(request).await
            });

            let reply = call.await.map_err(|failure| failure.into_unreached(to))?;
            link.message_link.open_in_background();
            match reply.outcome {
                Some(ask_reply::Outcome::Answer(body)) => Ok(body),
                Some(ask_reply::Outcome::Refused(reason)) => Err(TransportError::Rejected { peer: to, reason }),
                None => Err(no_outcome(to)),
            }
        }
        .boxed()
    }

    fn append(
        &self,
        to: Peer,
        messages: BoxStream<'static, AppendMessage>,
        within: Duration,
    ) -> BoxFuture<'static, Result<AppendResponses, TransportError>> {
        let links = self.clone();
        let link = self.link(to.node);
        let append_max = self.common.options.append_bytes_max;
        let reply_max = self.common.options.message_bytes_max;
        async move {
            links.wait_until_accepted(to, within).await.map_err(|failure| failure.into_unreached(to))?;

            let late = TransportError::Timeout { peer: to, within };
            let framed = timeout(within, link.append_link.wait()).await.map_err(|_| late.clone())?;
            if let Some(framed) = framed.map_err(|no_link| CallFailure::from(no_link).into_unreached(to))? {
                return timeout(within, framed.append(to, messages)).await.unwrap_or(Err(late));
            }

            let (replies_live, replies_dropped) = oneshot::channel::<()>();
            let open = AppendPart::Open(AppendOpen { group: to.group.0, to_replica: to.replica.0 });
            // Without a window per stream, a few stalled groups would fill the connection's HTTP/2 window.
            let (messages, add_response) = windowed(messages);
            let entries = messages.map(AppendPart::Entries).take_until(replies_dropped.map(drop));
            let parts = futures::stream::iter([open]).chain(entries);

            let opened = link.appends.call(within, parts, |connection, request: Request<_>| async move {
                let origin = connection.origin();
                let mut client = Grpc::with_origin(connection, origin).max_decoding_message_size(reply_max);
                client.ready().await.map_err(|error| tonic::Status::from_error(error.into()))?;
                let codec = AppendCodec { bytes_max: append_max };
                client.streaming(request, PathAndQuery::from_static(APPEND), codec).await
            });
            let replies = opened.await.map_err(|failure| failure.into_unreached(to))?;

            // End this stream with a timeout once a link opens. Consensus then reopens it at once, on the link.
            let replaced = Arc::clone(&link.append_link).retry().map(move |()| late);
            Ok(reply_stream(replies, to, replies_live, replaced.boxed()).inspect(move |_| add_response()).boxed())
        }
        .boxed()
    }

    fn fetch(&self, from: Peer, request: Bytes, within: Duration) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        let link = self.link(from.node);
        async move {
            let request = FetchRequest { group: from.group.0, from_replica: from.replica.0, body: request };
            let fetched = link.snapshots.call(within, request, |connection, request| async move {
                let origin = connection.origin();
                let client = ReplicaSnapshotsClient::with_origin(connection, origin);
                client.max_decoding_message_size(FETCH_RESPONSE_BYTES_MAX + FRAME_BYTES_MAX).fetch(request).await
            });
            let reply = fetched.await.map_err(|failure| failure.into_unreached(from))?;
            match reply.outcome {
                Some(fetch_reply::Outcome::Piece(piece)) => Ok(piece),
                Some(fetch_reply::Outcome::Refused(reason)) => Err(TransportError::Rejected { peer: from, reason }),
                None => Err(no_outcome(from)),
            }
        }
        .boxed()
    }

    fn until_heartbeat(&self, interval: Duration) -> Duration {
        self.common.env.until_multiple_of(interval)
    }

    fn round_trip(&self, to: NodeId) -> Duration {
        self.links.lock().get(&to).map_or(Duration::ZERO, |link| link.round_trip.lock().floor())
    }
}

/// Maximum overhead of a fetch reply in addition to its snapshot piece.
const FRAME_BYTES_MAX: usize = 1 << 10;

/// The stream of replies, which ends after the first error or with that of `replaced`. Dropping it drops `live`.
fn reply_stream(
    replies: Streaming<AppendReply>,
    peer: Peer,
    live: oneshot::Sender<()>,
    replaced: BoxFuture<'static, TransportError>,
) -> impl futures::Stream<Item = Result<Bytes, TransportError>> + Send + 'static {
    futures::stream::unfold(Some((replies, live, replaced)), move |replies| async move {
        let (mut replies, live, mut replaced) = replies?;
        let reply = tokio::select! {
            biased;
            error = &mut replaced => return Some((Err(error), None)),
            reply = replies.message() => reply,
        };

        let error = match reply {
            Ok(Some(AppendReply { outcome: Some(append_reply::Outcome::Answer(body)) })) => {
                return Some((Ok(body), Some((replies, live, replaced))));
            }
            Ok(Some(AppendReply { outcome: Some(append_reply::Outcome::Refused(reason)) })) => {
                TransportError::Rejected { peer, reason }
            }
            Ok(Some(AppendReply { outcome: None })) => no_outcome(peer),
            Ok(None) => return None,
            Err(status) => CallFailure::of_status(status).into_unreached(peer),
        };
        Some((Err(error), None))
    })
}

fn no_outcome(peer: Peer) -> TransportError {
    TransportError::NotConnected { peer, reason: "the reply has no outcome known to this version".to_owned() }
}
