//! Implements openraft's network traits on a [`Transport`].
//!
//! openraft uses three clients per peer. Entries are pipelined on one append stream. Heartbeats, votes and leadership
//! transfers are separate requests, as are snapshot offers. The receiver pulls the snapshot data.

mod append_stream;
pub(crate) mod commit_delay;
pub(crate) mod heartbeats;
mod probe;

use crate::group::confirmations::Confirmations;
use crate::log::pending_purge::PendingPurge;
use crate::machine::adapter::SnapshotData;
use crate::message::response::{decode_transfer_response, decode_vote_response};
use crate::message::{Envelope, transfer_request, vote_request};
use crate::network::append_stream::{StreamState, read_responses};
use crate::network::commit_delay::{AwaitedCommits, delay_commits};
use crate::network::heartbeats::LateResponse;
use crate::raft_types::{Member, RaftTypes, RaftVote};
use crate::replica::ReplicaError;
use crate::slow_disk::VoteSyncs;
use crate::snapshot::{Outgoing, SendError};
use crate::transport::{MessageKind, Peer, Transport, TransportError};
use anabranch_types::{GroupId, ReplicaId};
use bytes::Bytes;
use futures::{FutureExt, Stream, StreamExt};
use openraft::alias::SnapshotOf;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::{
    Backoff, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote, RPCOption, RaftNetworkFactory,
    stream_append_sequential,
};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest,
    VoteResponse,
};
use openraft::{OptionalSend, RPCTypes};
use parking_lot::Mutex;
use std::error::Error;
use std::future::Future;
use std::sync::{Arc, Weak};
use std::time::Duration;

pub(crate) type RpcError = RPCError<RaftTypes>;

/// Creates the clients of one replica.
pub(crate) struct Network {
    pub group: GroupId,
    pub replica: ReplicaId,
    pub transport: Arc<dyn Transport>,
    pub vote_syncs: Arc<VoteSyncs>,
    pub confirmations: Confirmations,
    /// How long to wait for the response to an append.
    pub append_timeout: Duration,
    /// The same for a heartbeat, and for the opening of an append stream.
    pub heartbeat_timeout: Duration,
    pub pending_purge: PendingPurge,
    pub awaited_commits: AwaitedCommits,
    /// Empty if the node does not transfer snapshots. Weak because openraft lets requests finish after a stop, and they
    /// must not keep the store open.
    pub outgoing: Weak<Outgoing>,
}

impl Network {
    fn client(&self, target: u64, member: &Member, heartbeats: bool) -> Client {
        Client {
            peer: Peer { group: self.group, replica: ReplicaId(target), node: member.node },
            replica: self.replica,
            transport: Arc::clone(&self.transport),
            vote_syncs: Arc::clone(&self.vote_syncs),
            confirmations: self.confirmations.clone(),
            append_timeout: self.append_timeout,
            append_timeouts: 0,
            heartbeat_timeout: self.heartbeat_timeout,
            late_response: Arc::default(),
            pending_purge: self.pending_purge.clone(),
            awaited_commits: self.awaited_commits.clone(),
            outgoing: self.outgoing.clone(),
            heartbeats,
        }
    }
}

impl RaftNetworkFactory<RaftTypes> for Network {
    type Network = Client;

    async fn new_client(&mut self, target: u64, member: &Member) -> Client {
        self.client(target, member, false)
    }

    async fn new_heartbeat_client(&mut self, target: u64, member: &Member) -> Client {
        self.client(target, member, true)
    }
}

#[derive(Clone)]
pub(crate) struct Client {
    peer: Peer,
    replica: ReplicaId,
    transport: Arc<dyn Transport>,
    vote_syncs: Arc<VoteSyncs>,
    confirmations: Confirmations,
    append_timeout: Duration,
    /// How many append streams have timed out since the follower last accepted entries.
    append_timeouts: u32,
    heartbeat_timeout: Duration,
    late_response: Arc<Mutex<Option<LateResponse>>>,
    pending_purge: PendingPurge,
    awaited_commits: AwaitedCommits,
    outgoing: Weak<Outgoing>,
    /// Sends appends as single heartbeat requests, so that they never queue behind entries.
    heartbeats: bool,
}

impl Client {
    pub(crate) fn peer(&self) -> Peer {
        self.peer
    }

    pub(crate) fn replica(&self) -> ReplicaId {
        self.replica
    }

    pub(crate) fn envelope(&self) -> Envelope {
        Envelope { group: self.peer.group, from: self.replica, to: self.peer.replica }
    }

    pub(crate) async fn call_within(
        &self,
        kind: MessageKind,
        body: Bytes,
        within: Duration,
    ) -> Result<Bytes, TransportError> {
        let timeout = TransportError::Timeout { peer: self.peer, within };
        tokio::time::timeout(within, self.transport.request(self.peer, kind, body, within))
            .await
            .unwrap_or(Err(timeout))
    }

    async fn request_vote(
        &self,
        kind: MessageKind,
        request: VoteRequest<RaftTypes>,
        within: Duration,
    ) -> Result<VoteResponse<RaftTypes>, RpcError> {
        let response = self.call_within(kind, vote_request(self.envelope(), kind, &request), within).await;
        let response = response.map_err(|transport_error| self.rpc_error(RPCTypes::Vote, transport_error))?;
        decode_vote_response(response, kind).map_err(unreachable)
    }

    pub(crate) fn rpc_error(&self, action: RPCTypes, transport_error: TransportError) -> RpcError {
        rpc_error(self.replica, action, transport_error)
    }
}

/// Converts to openraft's error. openraft retries a timeout immediately and backs off after the others.
pub(crate) fn rpc_error(replica: ReplicaId, action: RPCTypes, transport_error: TransportError) -> RpcError {
    match transport_error {
        TransportError::Timeout { peer, within } => {
            RPCError::Timeout(Timeout { action, id: replica.0, target: peer.replica.0, timeout: within })
        }
        TransportError::NotConnected { .. } | TransportError::Rejected { .. } => unreachable(transport_error),
    }
}

pub(crate) fn unreachable(error: impl Error + 'static) -> RpcError {
    RPCError::Unreachable(Unreachable::new(&error))
}

impl NetBackoff<RaftTypes> for Client {
    fn backoff(&self) -> Option<Backoff> {
        None
    }
}

impl NetVote<RaftTypes> for Client {
    async fn vote(
        &mut self,
        request: VoteRequest<RaftTypes>,
        _: RPCOption,
    ) -> Result<VoteResponse<RaftTypes>, RpcError> {
        self.request_vote(MessageKind::Vote, request, self.vote_syncs.request_timeout()).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<RaftTypes>,
        option: RPCOption,
    ) -> Result<VoteResponse<RaftTypes>, RpcError> {
        if self.vote_syncs.pauses_pre_votes() {
            return Err(unreachable(ReplicaError::ElectionInProgress));
        }
        self.request_vote(MessageKind::PreVote, request, option.hard_ttl()).await
    }
}

impl NetTransferLeader<RaftTypes> for Client {
    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<RaftTypes>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<RaftTypes>, RpcError> {
        let body = transfer_request(self.envelope(), &request);
        let response = self.call_within(MessageKind::TransferLeader, body, option.hard_ttl()).await;
        let response = response.map_err(|transport_error| self.rpc_error(RPCTypes::TransferLeader, transport_error))?;
        decode_transfer_response(response).map_err(unreachable)
    }
}

impl NetStreamAppend<RaftTypes> for Client {
    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<RaftTypes>, RpcError>>, RpcError>>
    where
        S: Stream<Item = AppendEntriesRequest<RaftTypes>> + OptionalSend + Unpin + 'static,
    {
        if self.heartbeats {
            return stream_append_sequential(self, input, option);
        }

        let within = self.heartbeat_timeout;
        let state = StreamState::new(self.confirmations.clone(), self.pending_purge.clone());
        let requests =
            self.clone().trim_first(delay_commits(input, self.awaited_commits.watch(self.peer.node)).boxed());
        let messages = state.encode(self.envelope(), requests.boxed());
        let opening = self.transport.append(self.peer, messages.boxed(), within);

        async move {
            let timeout = TransportError::Timeout { peer: self.peer, within };
            let opened = tokio::time::timeout(within, opening).await.unwrap_or(Err(timeout));
            let responses =
                opened.map_err(|transport_error| self.rpc_error(RPCTypes::AppendEntries, transport_error))?;
            let responses: BoxStream<'s, _> = read_responses(responses, state, self).boxed();
            Ok(responses)
        }
        .boxed()
    }
}

impl NetSnapshot<RaftTypes> for Client {
    type SnapshotData = SnapshotData;

    /// Has no timeout. `cancel` resolves when this replica loses leadership.
    async fn full_snapshot(
        &mut self,
        vote: RaftVote,
        snapshot: SnapshotOf<RaftTypes, SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<RaftTypes>, StreamingError<RaftTypes>> {
        let Some(outgoing) = &self.outgoing.upgrade() else {
            return Err(unreachable(SendError::NoSnapshots(self.peer)).into());
        };
        tokio::select! {
            sent = self.send_snapshot(outgoing, vote, &snapshot.meta) => sent,
            closed = cancel => Err(StreamingError::Closed(closed)),
        }
    }
}
