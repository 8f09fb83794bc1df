//! An in-process transport between replicas.

use anabranch_consensus::{
    AppendMessage, AppendResponses, MessageKind, Peer, Replica, ReplicaError, Transport, TransportError,
};
use anabranch_types::{NodeId, ReplicaId};
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::RwLock;

#[derive(Clone, Default)]
pub struct LocalTransport {
    pub replicas: Arc<Mutex<BTreeMap<ReplicaId, Arc<dyn Replica>>>>,
    /// It is only reported, and delays nothing.
    pub round_trip: Arc<Mutex<Duration>>,
    /// Its write lock holds back the responses to appends.
    pub responses: Arc<RwLock<()>>,
}

impl LocalTransport {
    fn replica(&self, peer: Peer) -> Result<Arc<dyn Replica>, TransportError> {
        let no_link = TransportError::NotConnected { peer, reason: "it is not running".to_owned() };
        self.replicas.lock().get(&peer.replica).cloned().ok_or(no_link)
    }
}

impl fmt::Debug for LocalTransport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LocalTransport")
    }
}

fn rejected(peer: Peer, rejected: &ReplicaError) -> TransportError {
    TransportError::Rejected { peer, reason: rejected.to_string() }
}

impl Transport for LocalTransport {
    fn request(
        &self,
        to: Peer,
        kind: MessageKind,
        body: Bytes,
        _: Duration,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        let replica = self.replica(to);
        async move { replica?.handle(kind, body).await.map_err(|error| rejected(to, &error)) }.boxed()
    }

    fn append(
        &self,
        to: Peer,
        messages: BoxStream<'static, AppendMessage>,
        _: Duration,
    ) -> BoxFuture<'static, Result<AppendResponses, TransportError>> {
        let replica = self.replica(to);
        let responses = Arc::clone(&self.responses);
        async move {
            let replies = replica?.append(messages.map(AppendMessage::into_bytes).boxed());
            let replies = replies.then(move |reply| Arc::clone(&responses).read_owned().map(|_| reply));
            Ok(replies.map(move |reply| reply.map_err(|error| rejected(to, &error))).boxed())
        }
        .boxed()
    }

    fn round_trip(&self, _: NodeId) -> Duration {
        *self.round_trip.lock()
    }

    fn fetch(&self, from: Peer, request: Bytes, _: Duration) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        let replica = self.replica(from);
        async move { replica?.fetch(request).await.map_err(|error| rejected(from, &error)) }.boxed()
    }
}
