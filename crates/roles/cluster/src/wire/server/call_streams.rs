//! Serves the streams that carry many small calls of another node. The calls of a stream run concurrently.

use super::PeerServices;
use crate::node_identity::NodeIdentity;
use crate::wire::coalesce::coalesced;
use crate::wire::config::PeerOptions;
use crate::wire::peers::Peers;
use anabranch_runtime::{OnFailure, TaskGroup};
use anabranch_types::NodeId;
use futures::future::{AbortHandle, Abortable};
use futures::stream::{BoxStream, FuturesUnordered};
use futures::{FutureExt, StreamExt};
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::task::coop::{consume_budget, unconstrained};
use tonic::{Request, Response, Status, Streaming};

pub(super) type Replies<R> = BoxStream<'static, Result<R, Status>>;

/// A message of the caller.
pub(super) trait StreamedCall: Send + 'static {
    /// Replies that may wait for the connection. A cancellation no longer reaches them.
    const REPLIES_MAX: usize;
    type Reply: Send;

    /// Set if the end of the stream, or a later message with this tag, cancels the call.
    fn cancellable_tag(&self) -> Option<u64>;

    /// `running` is the number of the stream's calls. A call that is not accepted must have no effect.
    fn respond(
        self,
        node: &CallStreams,
        replies: &mpsc::Sender<Self::Reply>,
        is_accepted: bool,
        running: usize,
    ) -> impl Future<Output = ()> + Send;
}

#[derive(Clone)]
pub(super) struct CallStreams {
    pub served: Arc<PeerServices>,
    pub peers: Arc<dyn Peers>,
    pub options: PeerOptions,
    pub tasks: TaskGroup,
}

impl CallStreams {
    pub fn open<C: StreamedCall>(&self, request: Request<Streaming<C>>) -> Result<Response<Replies<C::Reply>>, Status> {
        let caller = request.extensions().get::<NodeIdentity>().map(|caller| caller.node);
        let caller = caller.ok_or_else(|| Status::internal("the request has no caller identity"))?;

        let (replies, queued) = mpsc::channel(C::REPLIES_MAX);
        // A call may write its group's entry or hold a scan permit, so it must progress while the caller reads nothing.
        self.tasks.spawn("call_stream", OnFailure::Log, self.clone().serve(caller, request.into_inner(), replies));
        Ok(Response::new(coalesced(queued).map(Ok).boxed()))
    }

    /// Accepts calls until the stream ends, the node stops or the caller is removed from the cluster. Accepted calls
    /// still get their replies, unless the connection breaks. Until then, new calls are declined, so that they do not
    /// wait for a stalled one.
    async fn serve<C: StreamedCall>(self, caller: NodeId, mut calls: Streaming<C>, replies: mpsc::Sender<C::Reply>) {
        let stopping = self.tasks.stopping();
        let mut stopped = pin!(stopping.cancelled());
        let mut broken = pin!(replies.closed());
        let mut aborts = BTreeMap::<u64, AbortHandle>::new();
        let mut running = FuturesUnordered::new();
        // `FuturesUnordered` yields whenever it has polled all its futures, which wakes another thread. A future that
        // is never woken prevents that.
        running.push(std::future::pending::<Option<u64>>().left_future());

        let mut is_reading = true;
        let mut is_accepting = true;
        while (is_reading && is_accepting) || running.len() > 1 {
            // The task yields here. Without a budget, the set would poll every woken call in vain.
            consume_budget().await;
            let has_space = running.len() <= self.options.streams_max as usize;
            tokio::select! {
                biased;
                () = &mut broken => return,
                () = &mut stopped, if is_accepting => is_accepting = false,
                Some(tag) = unconstrained(running.next()) => drop(tag.and_then(|tag| aborts.remove(&tag))),
                call = calls.message(), if is_reading && has_space => {
                    let Ok(Some(call)) = call else {
                        is_reading = false;
                        aborts.values().for_each(AbortHandle::abort);
                        continue;
                    };
                    let tag = call.cancellable_tag();
                    let (abort, registration) = AbortHandle::new_pair();
                    if let Some(earlier) = tag.and_then(|tag| aborts.insert(tag, abort)) {
                        earlier.abort();
                    }

                    is_accepting &= self.peers.peer(caller).is_some();
                    let response = call.respond(&self, &replies, is_accepting, running.len());
                    running.push(Abortable::new(response, registration).map(move |_| tag).right_future());
                }
            }
        }
    }
}
