//! Sends heartbeats, and counts a response that arrives after the next heartbeat is due.
//!
//! openraft sends no heartbeat while one is in flight, so a lost one, or a round trip of half the lease, would cost the
//! leader its lease. A slow heartbeat therefore continues in its own task, and openraft gets its response in reply to a
//! later one.
//!
//! openraft's lease then means only that a majority has responded recently. Reads do not rely on it: they use
//! `group/confirmations.rs`, which credits each response to its own request.

use crate::group::confirmations::Confirmations;
use crate::message::response::decode_append_response;
use crate::message::{Envelope, append_request};
use crate::network::{Client, RpcError, rpc_error, unreachable};
use crate::raft_types::{RaftLogId, RaftTypes};
use crate::transport::{MessageKind, Peer, Transport, TransportError};
use anabranch_types::ReplicaId;
use futures::FutureExt;
use futures::future::BoxFuture;
use openraft::RPCTypes;
use openraft::network::{NetAppend, RPCOption};
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};
use openraft::type_config::TypeConfigExt;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// A response that openraft has not seen yet.
pub(super) struct LateResponse {
    /// The previous log id of its request.
    previous: Option<RaftLogId>,
    response: AppendResult<RaftTypes>,
}

impl LateResponse {
    /// The response to a later heartbeat. A conflict holds only for the log id that the follower checked.
    fn in_reply_to(self, previous: Option<RaftLogId>) -> AppendResult<RaftTypes> {
        match self.response {
            Err(AppendError::Conflict { .. }) if self.previous != previous => Ok(previous),
            response => response.and(Ok(previous)),
        }
    }
}

/// Sends a `request` without entries outside the append stream, and credits the response to `confirmations`.
pub(crate) fn send_heartbeat(
    transport: &dyn Transport,
    confirmations: &Confirmations,
    from: ReplicaId,
    peer: Peer,
    request: AppendEntriesRequest<RaftTypes>,
    within: Duration,
) -> BoxFuture<'static, Result<AppendResult<RaftTypes>, RpcError>> {
    let kind = MessageKind::Heartbeat;
    let confirmations = confirmations.clone();
    let sent = confirmations.send(request.vote.leader_id.term);
    let envelope = Envelope { group: peer.group, from, to: peer.replica };
    let call = transport.request(peer, kind, append_request(envelope, kind.code(), request).into_bytes(), within);

    async move {
        let response = timeout(within, call).await.unwrap_or(Err(TransportError::Timeout { peer, within }));
        let response = response.map_err(|error| rpc_error(from, RPCTypes::AppendEntries, error))?;
        let response = decode_append_response(response, kind.code()).map_err(unreachable)?;
        if !matches!(response, Err(AppendError::HigherVote(_))) {
            confirmations.followed(peer.replica.0, sent);
        }
        Ok(response)
    }
    .boxed()
}

impl Client {
    pub(super) fn heartbeat(
        &self,
        request: AppendEntriesRequest<RaftTypes>,
    ) -> BoxFuture<'static, Result<AppendResult<RaftTypes>, RpcError>> {
        send_heartbeat(&*self.transport, &self.confirmations, self.replica, self.peer, request, self.heartbeat_timeout)
    }
}

impl NetAppend<RaftTypes> for Client {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<RaftTypes>,
        option: RPCOption,
    ) -> Result<AppendResult<RaftTypes>, RpcError> {
        let previous = request.prev_log_id;
        let within = option.soft_ttl();
        let mut heartbeat = self.heartbeat(request);
        let in_time = timeout(within, &mut heartbeat).await;
        let earlier = self.late_response.lock().take();
        if let Ok(response) = in_time {
            return response;
        }

        let timed_out = self.rpc_error(RPCTypes::AppendEntries, TransportError::Timeout { peer: self.peer, within });
        #[cfg(feature = "planted-bugs")]
        if anabranch_runtime::planted::is_planted(anabranch_runtime::planted::Bug::DropsLateHeartbeats) {
            return Err(timed_out);
        }

        let late_response = Arc::clone(&self.late_response);
        drop(RaftTypes::spawn(async move {
            if let Ok(response) = heartbeat.await {
                *late_response.lock() = Some(LateResponse { previous, response });
            }
        }));
        earlier.map(|earlier| earlier.in_reply_to(previous)).ok_or(timed_out)
    }
}
