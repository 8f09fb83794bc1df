//! The sending side of an append stream: matches responses to requests.
//!
//! openraft waits on the stream without a timeout and treats its end as success. This module therefore distinguishes an
//! idle stream from a stalled or broken one.

use crate::group::confirmations::{Confirmations, Sent};
use crate::log::pending_purge::PendingPurge;
use crate::message::KIND_APPEND;
use crate::message::response::decode_append_response;
use crate::network::{RpcError, rpc_error, unreachable};
use crate::raft_types::RaftTypes;
use crate::transport::{AppendResponses, Peer, TransportError};
use anabranch_types::ReplicaId;
use futures::{Stream, StreamExt};
use openraft::RPCTypes;
use openraft::raft::{AppendEntriesRequest, StreamAppendResult};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;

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

    /// Passes `input` through and records each request.
    pub(crate) fn track<S>(self: &Arc<Self>, mut input: S) -> impl Stream<Item = S::Item> + use<S>
    where
        S: Stream<Item = AppendEntriesRequest<RaftTypes>> + Unpin,
    {
        let state = Arc::clone(self);
        futures::stream::poll_fn(move |context| {
            let next = input.poll_next_unpin(context);
            if let Poll::Ready(item) = &next {
                match item {
                    Some(request) => {
                        let sent = state.confirmations.send(request.vote.leader_id.term);
                        let has_entries = !request.entries.is_empty();
                        state.outstanding.lock().push_back(Outstanding { sent, has_entries });
                    }
                    None => state.ended.store(true, Ordering::Relaxed),
                }
            }
            next
        })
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

struct ResponseReader {
    responses: AppendResponses,
    state: Arc<StreamState>,
    replica: ReplicaId,
    peer: Peer,
    timeout: Duration,
}

/// Decodes `responses`. The stream ends at the first error, or after the response to the last request.
///
/// A request times out after `timeout`, or up to twice that while earlier responses still arrive. openraft's own limit
/// of three quarters of a heartbeat is too short: a response waits for the follower's sync, which alone takes that long
/// on a busy machine.
pub(crate) fn read_responses(
    responses: AppendResponses,
    state: Arc<StreamState>,
    replica: ReplicaId,
    peer: Peer,
    timeout: Duration,
) -> impl Stream<Item = Result<StreamAppendResult<RaftTypes>, RpcError>> {
    let reader = ResponseReader { responses, state, replica, peer, timeout };
    futures::stream::unfold(Some(reader), |reader| async {
        let mut reader = reader?;
        let response = reader.next().await?;
        let continues = matches!(response, Ok(Ok(_)));
        Some((response, continues.then_some(reader)))
    })
}

impl ResponseReader {
    async fn next(&mut self) -> Option<Result<StreamAppendResult<RaftTypes>, RpcError>> {
        loop {
            let had_outstanding = self.state.has_outstanding();
            match tokio::time::timeout(self.timeout, self.responses.next()).await {
                Ok(Some(Ok(bytes))) => {
                    let message = self.state.pop_oldest();
                    let response = decode_append_response(bytes, KIND_APPEND).map_err(unreachable);
                    if let (Some(Outstanding { sent, has_entries }), Ok(Ok(matched))) = (message, &response) {
                        self.state.confirmations.followed(self.peer.replica.0, sent);
                        if has_entries && self.state.pending_purge.abandons(matched.as_ref().map(|id| id.index)) {
                            return Some(Err(unreachable(TooSlow(self.peer))));
                        }
                    }
                    return Some(response);
                }
                Ok(Some(Err(transport_error))) => {
                    return Some(Err(rpc_error(self.replica, RPCTypes::AppendEntries, transport_error)));
                }
                Ok(None) if self.state.is_complete() => return None,
                Ok(None) => return Some(Err(unreachable(StreamBroken(self.peer)))),
                Err(_) if had_outstanding => {
                    let error = TransportError::Timeout { peer: self.peer, within: self.timeout };
                    return Some(Err(rpc_error(self.replica, RPCTypes::AppendEntries, error)));
                }
                Err(_) => {}
            }
        }
    }
}
