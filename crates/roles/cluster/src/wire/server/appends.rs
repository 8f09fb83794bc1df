//! Append streams over gRPC, from nodes that have no link to this one.

use super::{Replicas, malformed};
use crate::node_identity::NodeIdentity;
use crate::wire::codec::CodecError;
use anabranch_proto::peer::v1::append_reply::Outcome;
use anabranch_proto::peer::v1::append_request::Part;
use anabranch_proto::peer::v1::replica_appends_server::ReplicaAppends;
use anabranch_proto::peer::v1::{AppendReply, AppendRequest};
use anabranch_types::NodeId;
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

/// Group, replica and sending node.
type StreamKey = (u32, u64, NodeId);

/// The open streams. A new stream ends the previous one with the same key.
///
/// HTTP/2 does not signal that a sender dropped a stream while its messages are unread. A stuck follower would
/// otherwise accumulate every stream that its leader reopens.
#[derive(Default)]
struct Open {
    slots: Mutex<HashMap<StreamKey, Slot>>,
    /// Streams get unique numbers, so that the end of an old stream cannot remove a new one.
    entered: AtomicU64,
}

struct Slot {
    number: u64,
    _ends_stream: oneshot::Sender<()>,
}

pub(super) struct Appends {
    replicas: Replicas,
    open: Arc<Open>,
    stopping: CancellationToken,
}

impl Appends {
    pub fn new(replicas: Replicas, stopping: CancellationToken) -> Self {
        Appends { replicas, open: Arc::default(), stopping }
    }
}

#[tonic::async_trait]
impl ReplicaAppends for Appends {
    type AppendStream = BoxStream<'static, Result<AppendReply, Status>>;

    async fn append(&self, request: Request<Streaming<AppendRequest>>) -> Result<Response<Self::AppendStream>, Status> {
        let caller = request.extensions().get::<NodeIdentity>().copied();
        let caller = caller.ok_or_else(|| Status::internal("the request has no caller identity"))?;
        let mut requests = request.into_inner();
        let Some(AppendRequest { part: Some(Part::Open(open)) }) = requests.message().await? else {
            return Err(malformed(CodecError::Missing { field: "open" }));
        };

        let replica = match self.replicas.get(open.group, open.to_replica) {
            Ok(replica) => replica,
            Err(reason) => {
                let rejection = Ok(reply(Outcome::Refused(reason)));
                return Ok(Response::new(futures::stream::iter([rejection]).boxed()));
            }
        };

        let (slot, ended) = self.open.enter((open.group, open.to_replica, caller.node));
        let replies = replica.append(entries(requests)).map(|result| {
            Ok(reply(match result {
                Ok(body) => Outcome::Answer(body),
                Err(rejection) => Outcome::Refused(rejection.to_string()),
            }))
        });

        let stopping = self.stopping.clone();
        let ends = async move {
            tokio::select! {
                _ = ended => {}
                () = stopping.cancelled() => {}
            }
        };
        let replies = replies.take_until(ends.boxed()).map(move |result| {
            let _place = &slot;
            result
        });
        Ok(Response::new(replies.boxed()))
    }
}

/// The entries of an append stream, up to its end, an error or an unexpected message.
fn entries(requests: Streaming<AppendRequest>) -> BoxStream<'static, Bytes> {
    let entries = futures::stream::unfold(requests, |mut requests| async {
        match requests.message().await {
            // Copied, because a slice would keep tonic's whole buffer for as long as the log or the store keeps an entry.
            Ok(Some(AppendRequest { part: Some(Part::Entries(entries)) })) => {
                Some((Bytes::copy_from_slice(&entries), requests))
            }
            Ok(Some(_)) => {
                tracing::warn!("closed an append stream after an unexpected message");
                None
            }
            Ok(None) => None,
            Err(status) => {
                tracing::debug!(%status, "an append stream broke off");
                None
            }
        }
    });
    entries.boxed()
}

fn reply(outcome: Outcome) -> AppendReply {
    AppendReply { outcome: Some(outcome) }
}

impl Open {
    /// Registers a stream under `key`. The receiver completes when another stream replaces it or the guard is dropped.
    fn enter(self: &Arc<Self>, key: StreamKey) -> (SlotGuard, oneshot::Receiver<()>) {
        let (ends_stream, ended) = oneshot::channel();
        let number = self.entered.fetch_add(1, Ordering::Relaxed);
        self.slots.lock().insert(key, Slot { number, _ends_stream: ends_stream });
        (SlotGuard { open: Arc::clone(self), key, number }, ended)
    }
}

struct SlotGuard {
    open: Arc<Open>,
    key: StreamKey,
    number: u64,
}

impl Drop for SlotGuard {
    fn drop(&mut self) {
        let mut slots = self.open.slots.lock();
        if slots.get(&self.key).is_some_and(|slot| slot.number == self.number) {
            slots.remove(&self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_stream_ends_only_the_previous_one_with_its_key() {
        let open = Arc::new(Open::default());
        let (first, mut first_ended) = open.enter((1, 2, NodeId(3)));
        let (_other, mut other_ended) = open.enter((1, 2, NodeId(4)));
        assert!(first_ended.try_recv() == Err(oneshot::error::TryRecvError::Empty));
        let (second, mut second_ended) = open.enter((1, 2, NodeId(3)));
        assert_eq!(first_ended.try_recv(), Err(oneshot::error::TryRecvError::Closed));
        drop(first);
        assert_eq!(second_ended.try_recv(), Err(oneshot::error::TryRecvError::Empty));
        assert_eq!(other_ended.try_recv(), Err(oneshot::error::TryRecvError::Empty));
        // An old stream ends late, after others have come and gone.
        let (third, _) = open.enter((1, 2, NodeId(3)));
        drop(third);
        let (fourth, mut fourth_ended) = open.enter((1, 2, NodeId(3)));
        drop(second);
        assert_eq!(fourth_ended.try_recv(), Err(oneshot::error::TryRecvError::Empty));
        drop(fourth);
        assert_eq!(open.slots.lock().len(), 1);
    }
}
