//! Serves the streams on which other nodes forward small puts. The puts of a stream run concurrently.

use super::Role;
use crate::error::NodeError;
use crate::node_identity::NodeIdentity;
use crate::roles::storage::{PutReply, StorageNode};
use crate::wire::coalesce::coalesced;
use crate::wire::codec;
use crate::wire::config::PeerOptions;
use crate::wire::peers::Peers;
use anabranch_proto::peer::v1::storage_puts_server::StoragePuts;
use anabranch_proto::peer::v1::{ForwardedPut, ForwardedPutReply};
use anabranch_runtime::{OnFailure, TaskGroup};
use anabranch_types::NodeId;
use bytes::Bytes;
use futures::stream::{BoxStream, FuturesUnordered};
use futures::{FutureExt, StreamExt};
use prost::Message;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tonic::{Request, Response, Status, Streaming};

/// Replies that may wait for the connection.
const REPLIES_MAX: usize = 256;
/// The memory of a running put, without its records.
const PUT_OVERHEAD_BYTES: usize = 4 << 10;

#[derive(Clone)]
pub(super) struct PutStreams {
    pub storage: Role<dyn StorageNode>,
    pub peers: Arc<dyn Peers>,
    pub options: PeerOptions,
    pub tasks: TaskGroup,
}

#[tonic::async_trait]
impl StoragePuts for PutStreams {
    type ForwardStream = BoxStream<'static, Result<ForwardedPutReply, Status>>;

    async fn forward(
        &self,
        request: Request<Streaming<ForwardedPut>>,
    ) -> Result<Response<Self::ForwardStream>, Status> {
        let caller = request.extensions().get::<NodeIdentity>().map(|caller| caller.node);
        let caller = caller.ok_or_else(|| Status::internal("the request has no caller identity"))?;
        let (replies, queued) = mpsc::channel(REPLIES_MAX);
        let stream = OpenStream { storage: Arc::clone(self.storage.get()?), node: self.clone(), caller, replies };
        // A put may be writing its group's entry, so it must progress even while the caller reads no replies.
        self.tasks.spawn("put_stream", OnFailure::Log, stream.serve(request.into_inner()));
        Ok(Response::new(coalesced(queued).map(Ok).boxed()))
    }
}

struct OpenStream {
    storage: Arc<dyn StorageNode>,
    node: PutStreams,
    caller: NodeId,
    replies: mpsc::Sender<ForwardedPutReply>,
}

impl OpenStream {
    /// Accepts puts until the stream ends, the node stops or the caller is removed from the cluster. Accepted puts
    /// still get their replies, unless the connection breaks. Until then, new puts get `NotLeader`, so that they do not
    /// wait for a stalled one.
    async fn serve(self, mut puts: Streaming<ForwardedPut>) {
        let stopping = self.node.tasks.stopping();
        let mut stopped = pin!(stopping.cancelled());
        let mut broken = pin!(self.replies.closed());
        let mut running = FuturesUnordered::new();
        // The set yields whenever it has polled all its futures, which wakes another thread. An idle one prevents that.
        running.push(std::future::pending::<()>().left_future());
        let (mut is_reading, mut is_accepting) = (true, true);
        while (is_reading && is_accepting) || running.len() > 1 {
            let has_space = running.len() <= self.node.options.streams_max as usize;
            tokio::select! {
                biased;
                () = &mut broken => return,
                () = &mut stopped, if is_accepting => is_accepting = false,
                Some(()) = running.next() => {}
                put = puts.message(), if is_reading && has_space => match put {
                    Ok(Some(put)) => {
                        is_accepting &= self.node.peers.peer(self.caller).is_some();
                        running.push(self.respond(put, is_accepting).right_future());
                    }
                    Ok(None) | Err(_) => is_reading = false,
                },
            }
        }
    }

    async fn respond(&self, put: ForwardedPut, is_accepted: bool) {
        let (tag, is_packed) = (put.tag, put.put.as_ref().is_some_and(|put| !put.packed_items.is_empty()));
        let reply = Some(codec::put_reply_out(self.put(put, is_accepted).await, is_packed));
        // `serve` notices a broken connection.
        let _ = self.replies.send(ForwardedPutReply { tag, reply }).await;
    }

    async fn put(&self, put: ForwardedPut, is_accepted: bool) -> Result<PutReply, NodeError> {
        let options = &self.node.options;
        let within = Duration::from_millis(put.timeout_ms.into()).min(options.transfer_max);
        // The records, and the command that copies them into the log (D16).
        let charge = options.memory.charge(2 * put.encoded_len() + PUT_OVERHEAD_BYTES);
        let _charge = charge?;
        let mut message = put.put.unwrap_or_default();
        // A slice would keep the stream's whole read buffer in memory while its group is stalled.
        for item in &mut message.packed_items {
            item.chunks = Bytes::copy_from_slice(&item.chunks);
        }
        let decoded = codec::put_in(message);
        let (request, attempt) = decoded.map_err(NodeError::unavailable)?;
        if !is_accepted {
            return Err(NodeError::NotLeader { group: request.group, leader: None });
        }
        match tokio::time::timeout(within, self.storage.put(Arc::new(request), attempt)).await {
            Ok(reply) => reply,
            Err(_) => Err(NodeError::Unknown { reason: format!("the put exceeded its timeout of {within:?}") }),
        }
    }
}
