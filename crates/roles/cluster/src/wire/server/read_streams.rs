//! Serves the streams on which other nodes send reads. Each read runs the handler of its unary call.

use super::PeerServices;
use super::role_calls::{read_holder, storage_handler};
use crate::node_identity::NodeIdentity;
use crate::wire::coalesce::coalesced;
use crate::wire::config::{PeerOptions, REPLY_PIECE_BYTES_MAX, STREAMED_READS};
use crate::wire::peers::Peers;
use anabranch_proto::peer::v1::storage_reads_server::StorageReads;
use anabranch_proto::peer::v1::{ForwardedRead, ReadOutcome, ReplyPiece};
use anabranch_runtime::{OnFailure, TaskGroup, leaves_room};
use anabranch_types::NodeId;
use bytes::Bytes;
use futures::future::{AbortHandle, AbortRegistration, Abortable};
use futures::stream::{BoxStream, FuturesUnordered};
use futures::{FutureExt, StreamExt};
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::coop::{consume_budget, unconstrained};
use tonic::{Request, Response, Status, Streaming};

/// Pieces that may wait for the connection. A cancellation no longer reaches them.
const PIECES_MAX: usize = 64;
/// The memory of a running read, without its records.
const READ_OVERHEAD_BYTES: usize = 8 << 10;

#[derive(Clone)]
pub(super) struct ReadStreams {
    pub served: Arc<PeerServices>,
    pub peers: Arc<dyn Peers>,
    pub options: PeerOptions,
    pub tasks: TaskGroup,
}

#[tonic::async_trait]
impl StorageReads for ReadStreams {
    type ForwardStream = BoxStream<'static, Result<ReplyPiece, Status>>;

    async fn forward(
        &self,
        request: Request<Streaming<ForwardedRead>>,
    ) -> Result<Response<Self::ForwardStream>, Status> {
        let caller = request.extensions().get::<NodeIdentity>().map(|caller| caller.node);
        let caller = caller.ok_or_else(|| Status::internal("the request has no caller identity"))?;
        let (pieces, queued) = mpsc::channel(PIECES_MAX);
        let stream = OpenStream { node: self.clone(), caller, pieces };
        // A read may hold a scan permit, so it must progress even while the caller reads no replies.
        self.tasks.spawn("read_stream", OnFailure::Log, stream.serve(request.into_inner()));
        Ok(Response::new(coalesced(queued).map(Ok).boxed()))
    }
}

struct OpenStream {
    node: ReadStreams,
    caller: NodeId,
    pieces: mpsc::Sender<ReplyPiece>,
}

impl OpenStream {
    /// Accepts reads until the node stops or the caller is removed from the cluster. It then declines new reads, and
    /// ends after the last reply.
    async fn serve(self, mut reads: Streaming<ForwardedRead>) {
        let stopping = self.node.tasks.stopping();
        let mut stopped = pin!(stopping.cancelled());
        let mut broken = pin!(self.pieces.closed());
        let mut aborts = BTreeMap::<u64, AbortHandle>::new();
        let mut running = FuturesUnordered::new();
        // The set yields whenever it has polled all its futures, which wakes another thread. An idle one prevents that.
        running.push(std::future::pending::<u64>().left_future());
        let mut is_accepting = true;
        while is_accepting || running.len() > 1 {
            // The task yields here. Without a budget, the set would poll every woken read in vain.
            consume_budget().await;
            let has_space = running.len() <= self.node.options.streams_max as usize;
            tokio::select! {
                biased;
                () = &mut broken => return,
                () = &mut stopped, if is_accepting => is_accepting = false,
                Some(tag) = unconstrained(running.next()) => drop(aborts.remove(&tag)),
                read = reads.message(), if has_space => {
                    // A caller ends the stream only when it awaits no reply.
                    let Ok(Some(read)) = read else { return };
                    if let Some(abort) = aborts.remove(&read.tag) {
                        abort.abort();
                    }
                    if !read.method.is_empty() {
                        is_accepting &= self.node.peers.peer(self.caller).is_some();
                        let (abort, registration) = AbortHandle::new_pair();
                        aborts.insert(read.tag, abort);
                        // Waiting reads must not take the memory of puts. A declined read becomes a unary call.
                        let free_bytes = self.node.options.memory.free_bytes();
                        let fits = leaves_room(running.len() * READ_OVERHEAD_BYTES, free_bytes);
                        running.push(self.run(read, is_accepting && fits, registration).right_future());
                    }
                }
            }
        }
    }

    /// Returns the tag of `read` once it is finished or cancelled.
    async fn run(&self, read: ForwardedRead, is_accepted: bool, registration: AbortRegistration) -> u64 {
        let tag = read.tag;
        let _ = Abortable::new(self.respond(read, is_accepted), registration).await;
        tag
    }

    /// Replies take turns piece by piece, so that a large one does not hold up the others.
    async fn respond(&self, read: ForwardedRead, is_accepted: bool) {
        let tag = read.tag;
        let (outcome, mut rest) = match self.execute(read, is_accepted).await {
            Ok(reply) => (ReadOutcome::Replied, reply),
            Err(outcome) => (outcome, Bytes::new()),
        };
        loop {
            let data = rest.split_to(rest.len().min(REPLY_PIECE_BYTES_MAX));
            let piece = ReplyPiece { tag, outcome: outcome.into(), data, remaining_bytes: rest.len() as u64 };
            if self.pieces.send(piece).await.is_err() || rest.is_empty() {
                return;
            }
        }
    }

    /// The encoded reply, which is charged until it is sent (D16).
    async fn execute(&self, read: ForwardedRead, is_accepted: bool) -> Result<Bytes, ReadOutcome> {
        if !is_accepted || !STREAMED_READS.contains(&read.method.as_str()) {
            return Err(ReadOutcome::Declined);
        }
        let options = &self.node.options;
        let handler = storage_handler(&read.method).ok_or(ReadOutcome::Declined)?;
        let mut charge = options.memory.charge(READ_OVERHEAD_BYTES).map_err(|_| ReadOutcome::Declined)?;

        let within = Duration::from_millis(read.timeout_ms.into()).min(options.transfer_max);
        let replied = tokio::time::timeout(within, handler(Arc::clone(&self.node.served), read.request.clone())).await;
        // A handler fails only before it calls the role.
        let reply = replied.map_err(|_| ReadOutcome::Late)?.map_err(|_| ReadOutcome::Declined)?.to_bytes();
        if reply.len() > READ_OVERHEAD_BYTES {
            charge.transfer(read_holder(&read.method, read.request).unwrap_or_default());
        }
        charge.grow_to(reply.len()).map_err(|_| ReadOutcome::NoMemory)?;
        Ok(charge.hold(reply))
    }
}
