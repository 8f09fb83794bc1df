//! The sending side of an append stream: matches responses to requests.
//!
//! openraft waits on the stream without a timeout and treats its end as success. This module therefore distinguishes an
//! idle stream from a stalled or broken one.

use crate::group::confirmations::{Confirmations, Sent};
use crate::log::pending_purge::PendingPurge;
use crate::message::response::decode_append_response;
use crate::message::{Envelope, KIND_APPEND, append_request};
use crate::network::{Client, RpcError, unreachable};
use crate::raft_types::RaftTypes;
use crate::transport::{AppendMessage, AppendResponses, InTransit, Peer, TransportError};
use bytes::Bytes;
use futures::{Stream, StreamExt};
use openraft::RPCTypes;
use openraft::raft::{AppendEntriesRequest, AppendResult};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Poll, ready};

/// Each timeout in a row doubles the next one, up to this many times. A follower that is only slow then catches up.
const DOUBLINGS_MAX: u32 = 3;

/// The requests sent on one append stream.
#[derive(Debug)]
pub(crate) struct StreamState {
    confirmations: Confirmations,
    pending_purge: PendingPurge,
    /// Requests without a response, oldest first.
    outstanding: Mutex<VecDeque<Outstanding>>,
    /// No more requests will be sent.
    ended: AtomicBool,
}

#[derive(Debug)]
struct Outstanding {
    sent: Sent,
    has_entries: bool,
    /// The index before its entries.
    previous: Option<u64>,
    transit: InTransit,
}

impl StreamState {
    pub(crate) fn new(confirmations: Confirmations, pending_purge: PendingPurge) -> Arc<Self> {
        Arc::new(StreamState {
            confirmations,
            pending_purge,
            outstanding: Mutex::default(),
            ended: AtomicBool::new(false),
        })
    }

    /// Encodes and records each request of `input`.
    pub(crate) fn encode<S>(
        self: &Arc<Self>,
        envelope: Envelope,
        mut input: S,
    ) -> impl Stream<Item = AppendMessage> + use<S>
    where
        S: Stream<Item = AppendEntriesRequest<RaftTypes>> + Unpin,
    {
        let state = Arc::clone(self);
        futures::stream::poll_fn(move |context| {
            let Some(request) = ready!(input.poll_next_unpin(context)) else {
                state.ended.store(true, Ordering::Relaxed);
                return Poll::Ready(None);
            };
            let outstanding = Outstanding {
                sent: state.confirmations.send(request.vote.leader_id.term),
                has_entries: !request.entries.is_empty(),
                previous: request.prev_log_id.map(|id| id.index),
                transit: InTransit::default(),
            };
            let message = append_request(envelope, KIND_APPEND, request).tracked_by(&outstanding.transit);
            state.outstanding.lock().push_back(outstanding);
            Poll::Ready(Some(message))
        })
    }

    /// Whether a request has reached the follower's node, and has no response.
    fn waits_for_follower(&self) -> bool {
        self.outstanding.lock().front().is_some_and(|oldest| !oldest.transit.is_held())
    }

    fn blocks_purge(&self) -> bool {
        self.outstanding.lock().front().is_some_and(|oldest| self.pending_purge.abandons(oldest.previous))
    }

    /// Removes the request that the next response belongs to.
    fn pop_oldest(&self) -> Option<Outstanding> {
        self.outstanding.lock().pop_front()
    }

    fn has_outstanding(&self) -> bool {
        !self.outstanding.lock().is_empty()
    }

    fn is_complete(&self) -> bool {
        self.ended.load(Ordering::Relaxed) && !self.has_outstanding()
    }
}

#[derive(Debug, thiserror::Error)]
#[error("the append stream to {0} ended unexpectedly")]
struct StreamBroken(Peer);

/// Ends the stream so that the log can be purged.
#[derive(Debug, thiserror::Error)]
#[error("{0} lags too far behind while the log is under pressure and will get a snapshot")]
struct TooSlow(Peer);

struct ResponseReader<'a> {
    responses: AppendResponses,
    state: Arc<StreamState>,
    client: &'a mut Client,
}

type Response = Result<AppendResult<RaftTypes>, RpcError>;

/// Decodes `responses`. The stream ends at the first error, or after the response to the last request.
///
/// The timeout of a request starts when it has been delivered, so it covers the follower's sync and not the transfer.
/// The transport detects a transfer that has stopped.
pub(crate) fn read_responses(
    responses: AppendResponses,
    state: Arc<StreamState>,
    client: &mut Client,
) -> impl Stream<Item = Response> {
    let reader = ResponseReader { responses, state, client };
    futures::stream::unfold(Some(reader), |reader| async {
        let mut reader = reader?;
        let response = reader.next().await?;
        let continues = matches!(response, Ok(Ok(_)));
        Some((response, continues.then_some(reader)))
    })
}

impl ResponseReader<'_> {
    async fn next(&mut self) -> Option<Response> {
        let Client { peer, append_timeout, append_timeouts, .. } = *self.client;
        let periods_max = 1 << append_timeouts.min(DOUBLINGS_MAX);
        let mut periods = 0;
        while periods < periods_max {
            periods += u32::from(self.state.waits_for_follower());
            #[cfg(feature = "planted-bugs")]
            if anabranch_runtime::planted::is_planted(anabranch_runtime::planted::Bug::AppendTimesOutBySize) {
                periods = periods_max * u32::from(self.state.has_outstanding());
            }
            match tokio::time::timeout(append_timeout, self.responses.next()).await {
                Ok(Some(Ok(bytes))) => return Some(self.decode(bytes)),
                Ok(Some(Err(error))) => return Some(Err(self.client.rpc_error(RPCTypes::AppendEntries, error))),
                Ok(None) if self.state.is_complete() => return None,
                Ok(None) => return Some(Err(unreachable(StreamBroken(peer)))),
                Err(_) if self.state.blocks_purge() => return Some(Err(unreachable(TooSlow(peer)))),
                Err(_) => {}
            }
        }

        self.client.append_timeouts = append_timeouts.saturating_add(1);
        let error = TransportError::Timeout { peer, within: append_timeout * periods };
        Some(Err(self.client.rpc_error(RPCTypes::AppendEntries, error)))
    }

    fn decode(&mut self, bytes: Bytes) -> Response {
        let request = self.state.pop_oldest();
        let response = decode_append_response(bytes, KIND_APPEND).map_err(unreachable)?;
        if let (Some(request), Ok(matched)) = (request, &response) {
            self.state.confirmations.followed(self.client.peer.replica.0, request.sent);
            if request.has_entries {
                self.client.append_timeouts = 0;
                if self.state.pending_purge.abandons(matched.map(|id| id.index)) {
                    return Err(unreachable(TooSlow(self.client.peer)));
                }
            }
        }
        Ok(response)
    }
}
