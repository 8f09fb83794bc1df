//! The network interface between the replicas of a group.
//!
//! A transport carries opaque bytes. It is responsible for addresses, authentication, connections and keep-alives. It
//! never retries, because openraft does.

use anabranch_types::{GroupId, NodeId, ReplicaId};
use bytes::{Bytes, BytesMut};
use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// The destination of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Peer {
    pub group: GroupId,
    /// The replica. A message must not reach another replica of the group on the same node (D14).
    pub replica: ReplicaId,
    /// Its node according to the membership. The address is in the catalog.
    pub node: NodeId,
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "replica {} of group {} on node {}", self.replica, self.group, self.node)
    }
}

/// The kind of a unary request.
///
/// These requests are small and urgent. A transport must not queue them behind append streams, or a busy leader would
/// appear dead.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum MessageKind {
    /// A candidate requests a vote.
    Vote,
    /// A replica checks whether it could win an election.
    PreVote,
    Heartbeat,
    TransferLeader,
    /// The leader offers a snapshot or polls the progress of the pull.
    Offer,
    /// The leader reports how far each voter has replicated.
    Positions,
}

impl MessageKind {
    /// The wire code. It never changes.
    #[must_use]
    pub fn code(self) -> u8 {
        match self {
            MessageKind::Vote => 1,
            MessageKind::PreVote => 2,
            MessageKind::Heartbeat => 3,
            MessageKind::TransferLeader => 4,
            // 5 is a message of an append stream, and 7 and 9 are fetches.
            MessageKind::Offer => 6,
            MessageKind::Positions => 8,
        }
    }

    /// The kind for a wire code, or `None` if the code is unknown.
    #[must_use]
    pub fn from_code(code: u8) -> Option<Self> {
        match code {
            1 => Some(MessageKind::Vote),
            2 => Some(MessageKind::PreVote),
            3 => Some(MessageKind::Heartbeat),
            4 => Some(MessageKind::TransferLeader),
            6 => Some(MessageKind::Offer),
            8 => Some(MessageKind::Positions),
            _ => None,
        }
    }
}

/// One message of an append stream, as a sequence of parts. The bodies are shared with the log, so a transport with
/// vectored writes copies nothing.
#[derive(Debug, Clone)]
pub struct AppendMessage {
    head: Bytes,
    bodies: Vec<Bytes>,
    transit: Weak<()>,
}

/// Postpones the timeout of an [`AppendMessage`] until it is dropped.
#[derive(Debug, Default)]
pub struct InTransit(Arc<()>);

impl InTransit {
    /// Whether the transport holds one for the same message.
    pub(crate) fn is_held(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }
}

impl AppendMessage {
    /// Creates a message from its parts. Tests of a transport may pass any bytes.
    pub fn new(head: Bytes, bodies: Vec<Bytes>) -> Self {
        AppendMessage { head, bodies, transit: Weak::new() }
    }

    pub(crate) fn tracked_by(self, transit: &InTransit) -> Self {
        AppendMessage { transit: Arc::downgrade(&transit.0), ..self }
    }

    /// A transport that detects a stopped transfer holds this until the message has reached the other node.
    #[must_use]
    pub fn in_transit(&self) -> InTransit {
        InTransit(self.transit.upgrade().unwrap_or_default())
    }

    /// The parts in order.
    pub fn parts(&self) -> impl Iterator<Item = &Bytes> {
        std::iter::once(&self.head).chain(&self.bodies)
    }

    #[must_use]
    pub fn bytes(&self) -> usize {
        self.parts().map(Bytes::len).sum()
    }

    /// Concatenates the parts. Copies unless there is only one.
    #[must_use]
    pub fn into_bytes(self) -> Bytes {
        if self.bodies.is_empty() {
            return self.head;
        }
        let mut whole = BytesMut::with_capacity(self.bytes());
        self.parts().for_each(|part| whole.extend_from_slice(part));
        whole.freeze()
    }
}

/// A request or its response was not delivered, or the peer rejected the request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TransportError {
    /// There is no connection and connecting failed.
    #[error("{peer} cannot be reached: {reason}")]
    NotConnected { peer: Peer, reason: String },
    /// No response arrived in time.
    #[error("{peer} did not respond within {within:?}")]
    Timeout { peer: Peer, within: Duration },
    /// The peer returned a [`crate::ReplicaError`], or its node has no such replica.
    #[error("{peer} rejected the request: {reason}")]
    Rejected { peer: Peer, reason: String },
}

/// The responses of an append stream, one per message and in order, up to the first error.
pub type AppendResponses = BoxStream<'static, Result<Bytes, TransportError>>;

/// Sends messages to replicas on other nodes. All groups of a node share one transport.
///
/// The receiving node looks up the [`crate::Replica`] by group and replica id. Requests may be lost, duplicated or
/// delayed. An append stream must deliver in order and without gaps, or end.
pub trait Transport: fmt::Debug + Send + Sync + 'static {
    /// Sends one request and returns its response. Times out after `within`, but does not abort a connection attempt in
    /// progress.
    fn request(
        &self,
        to: Peer,
        kind: MessageKind,
        body: Bytes,
        within: Duration,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>>;

    /// Opens an append stream, timing out after `within`.
    ///
    /// `messages` is polled only as fast as the peer consumes them, so the bytes in flight are bounded. The stream ends
    /// on both sides when `messages` has ended and all responses have arrived, when the responses are dropped, or when
    /// the connection fails. The transport must detect dead connections itself.
    fn append(
        &self,
        to: Peer,
        messages: BoxStream<'static, AppendMessage>,
        within: Duration,
    ) -> BoxFuture<'static, Result<AppendResponses, TransportError>>;

    /// Fetches a snapshot piece or page of up to [`FETCH_RESPONSE_BYTES_MAX`] bytes. It must time out after `within`,
    /// unless bytes are still arriving. A transport must keep this bulk traffic from delaying other messages.
    fn fetch(&self, from: Peer, request: Bytes, within: Duration) -> BoxFuture<'static, Result<Bytes, TransportError>>;

    /// The time until a group's next heartbeat, above zero and at most `interval`. A transport that combines the
    /// heartbeats of all groups gives them the same moment.
    fn until_heartbeat(&self, interval: Duration) -> Duration {
        interval
    }

    /// The network's round trip to a node, without the waits for CPUs and disks. Zero if it is unknown.
    fn round_trip(&self, _to: NodeId) -> Duration {
        Duration::ZERO
    }
}

/// The maximum size of a fetch response. A page can hold as much as the largest log entry.
pub const FETCH_RESPONSE_BYTES_MAX: usize = 32 << 20;

/// A transport on which every call fails, for groups of one replica.
#[derive(Debug, Clone, Copy, Default)]
pub struct NoPeers;

impl NoPeers {
    fn transport_error(peer: Peer) -> TransportError {
        TransportError::NotConnected { peer, reason: "this node has no node-to-node transport".to_owned() }
    }
}

impl Transport for NoPeers {
    fn request(
        &self,
        to: Peer,
        _: MessageKind,
        _: Bytes,
        _: Duration,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        async move { Err(Self::transport_error(to)) }.boxed()
    }

    fn append(
        &self,
        to: Peer,
        _: BoxStream<'static, AppendMessage>,
        _: Duration,
    ) -> BoxFuture<'static, Result<AppendResponses, TransportError>> {
        async move { Err(Self::transport_error(to)) }.boxed()
    }

    fn fetch(&self, from: Peer, _: Bytes, _: Duration) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        async move { Err(Self::transport_error(from)) }.boxed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_message_kind_has_a_unique_code() {
        let known: Vec<MessageKind> = (0..=u8::MAX).filter_map(MessageKind::from_code).collect();
        assert_eq!(known.len(), 6);
        assert!(known.iter().all(|kind| MessageKind::from_code(kind.code()) == Some(*kind)));
    }

    #[test]
    fn into_bytes_concatenates_the_parts_in_order() {
        let message = AppendMessage::new(Bytes::from_static(b"head"), vec![Bytes::from_static(b"one"), Bytes::new()]);
        assert_eq!(message.bytes(), 7);
        assert_eq!(message.into_bytes(), "headone");
    }
}
