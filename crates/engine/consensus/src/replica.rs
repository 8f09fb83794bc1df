//! Handles the messages that a replica receives from its peers.

mod append_stream;
pub(crate) mod repeats;

use crate::group::Group;
use crate::message::positions::{decode_positions_request, positions_response};
use crate::message::response::{append_response, transfer_response, vote_response};
use crate::message::{Envelope, MessageError, decode_append_request, decode_transfer_request, decode_vote_request};
use crate::raft_types::RaftTypes;
use crate::replica::repeats::BareHeartbeat;
use crate::snapshot::{
    decode_fetch, decode_offer, decode_page_fetch, fetch_response, is_page_fetch, offer_response, page_response,
};
use crate::transport::MessageKind;
use anabranch_types::{GroupId, ReplicaId};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use openraft::raft::{AppendEntriesRequest, AppendResult};
use std::fmt::Display;
use std::sync::Arc;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReplicaError {
    #[error(transparent)]
    Message(#[from] MessageError),
    /// The message is for another replica. Replica ids are never reused (D14).
    #[error("message for replica {target} of group {group} reached replica {this} of group {this_group}")]
    NotThisReplica { group: GroupId, target: ReplicaId, this_group: GroupId, this: ReplicaId },
    #[error("this replica's disk has stopped completing writes")]
    DiskStalled,
    /// The replica voted too recently, relative to the speed of its disk, to grant pre-votes.
    #[error("this replica is waiting for the result of an election")]
    ElectionInProgress,
    #[error("snapshot transfer is not enabled on this node")]
    NoSnapshots,
    /// This replica does not have the requested snapshot data.
    #[error("snapshot piece not found: {reason}")]
    NoSuchPiece { reason: String },
    #[error("this replica has stopped: {reason}")]
    Stopped { reason: String },
}

/// The responses of an append stream, in request order, up to the first error.
pub type ReplicaResponses = BoxStream<'static, Result<Bytes, ReplicaError>>;

/// The type-erased interface of a [`Group`] for incoming messages. A node routes each message by group and replica id.
pub trait Replica: Send + Sync + 'static {
    fn group(&self) -> GroupId;

    fn replica(&self) -> ReplicaId;

    /// Handles one request. Dropping the future does not undo the request's effects.
    fn handle(&self, kind: MessageKind, body: Bytes) -> BoxFuture<'static, Result<Bytes, ReplicaError>>;

    /// Handles an append stream. Each item of `messages` is one whole message. They are consumed as fast as the log
    /// accepts their entries. Both streams end together.
    fn append(&self, messages: BoxStream<'static, Bytes>) -> ReplicaResponses;

    /// Returns a piece or a page of the snapshot that this replica offers.
    fn fetch(&self, request: Bytes) -> BoxFuture<'static, Result<Bytes, ReplicaError>>;
}

impl Replica for Group {
    fn group(&self) -> GroupId {
        self.id()
    }

    fn replica(&self) -> ReplicaId {
        self.replica_id()
    }

    fn handle(&self, kind: MessageKind, body: Bytes) -> BoxFuture<'static, Result<Bytes, ReplicaError>> {
        let group = self.clone();
        async move { group.handle_message(kind, body).await }.boxed()
    }

    fn append(&self, messages: BoxStream<'static, Bytes>) -> ReplicaResponses {
        crate::replica::append_stream::append_stream(self.clone(), messages)
    }

    fn fetch(&self, request: Bytes) -> BoxFuture<'static, Result<Bytes, ReplicaError>> {
        let group = self.clone();
        if is_page_fetch(&request) {
            return async move { group.fetch_page(request).await }.boxed();
        }
        async move { group.fetch_piece(request).await }.boxed()
    }
}

impl Group {
    async fn handle_message(&self, kind: MessageKind, body: Bytes) -> Result<Bytes, ReplicaError> {
        match kind {
            MessageKind::Vote | MessageKind::PreVote => self.handle_vote(kind, body).await,
            MessageKind::Heartbeat => {
                let (envelope, request) = decode_append_request(body, kind.code())?;
                self.check_envelope(envelope)?;
                // openraft gets the heartbeat in any case, so that a stalled replica starts no election.
                let response = self.handle_heartbeat(request).await?;
                if self.append_syncs().is_stalled() {
                    return Err(ReplicaError::DiskStalled);
                }
                Ok(append_response(kind.code(), &response))
            }
            MessageKind::TransferLeader => {
                let (envelope, request) = decode_transfer_request(body)?;
                self.check_envelope(envelope)?;
                let response = self.raft().handle_transfer_leader(request).await.map_err(stopped)?;
                Ok(transfer_response(&response))
            }
            MessageKind::Offer => {
                let (envelope, offer) = decode_offer(body)?;
                self.check_envelope(envelope)?;
                let incoming = self.incoming().ok_or(ReplicaError::NoSnapshots)?;
                Ok(offer_response(&incoming.handle_offer(self, offer)))
            }
            MessageKind::Positions => {
                let (envelope, positions) = decode_positions_request(body)?;
                self.check_envelope(envelope)?;
                if let Some(retention) = self.retention() {
                    retention.record(positions);
                }
                Ok(positions_response())
            }
        }
    }

    async fn handle_vote(&self, kind: MessageKind, body: Bytes) -> Result<Bytes, ReplicaError> {
        let (envelope, mut request) = decode_vote_request(body, kind)?;
        self.check_envelope(envelope)?;
        if request.leadership_transfer_from.is_some() {
            // The successor campaigns in the term after that of the leader that chose it.
            let followed = self.raft().with_raft_state(|state| *state.vote_ref()).await.map_err(stopped)?;
            let is_successor = followed.leader_id.term.checked_add(1) == Some(request.vote.leader_id.term);
            request.leadership_transfer_from = is_successor.then_some(followed);
        }

        let response = if kind == MessageKind::Vote {
            self.raft().vote(request).await
        } else if self.vote_syncs().pauses_pre_votes() {
            return Err(ReplicaError::ElectionInProgress);
        } else {
            self.raft().pre_vote(request).await
        };
        Ok(vote_response(kind, &response.map_err(stopped)?))
    }

    async fn handle_heartbeat(
        &self,
        request: AppendEntriesRequest<RaftTypes>,
    ) -> Result<AppendResult<RaftTypes>, ReplicaError> {
        let bare = BareHeartbeat::of(&request);
        if bare.is_some_and(|bare| self.repeats().confirms(bare)) {
            return Ok(Ok(None));
        }

        let response = self.raft().append_entries(request).await.map_err(stopped)?;
        if let Some(bare) = bare.filter(|_| response.is_ok()) {
            self.repeats().note_accepted(bare);
        }
        Ok(response)
    }

    async fn fetch_piece(&self, request: Bytes) -> Result<Bytes, ReplicaError> {
        let (envelope, fetch) = decode_fetch(request)?;
        self.check_envelope(envelope)?;
        let outgoing = Arc::clone(self.outgoing().ok_or(ReplicaError::NoSnapshots)?);
        let read = anabranch_runtime::blocking(move || outgoing.read(&fetch)).await.map_err(stopped)?;
        read.map(|piece| fetch_response(&piece)).map_err(|reason| ReplicaError::NoSuchPiece { reason })
    }

    async fn fetch_page(&self, request: Bytes) -> Result<Bytes, ReplicaError> {
        let (envelope, fetch) = decode_page_fetch(request)?;
        self.check_envelope(envelope)?;
        let outgoing = Arc::clone(self.outgoing().ok_or(ReplicaError::NoSnapshots)?);
        let read = move || outgoing.read_page(fetch).map(|page| page_response(&page));
        anabranch_runtime::blocking(read).await.map_err(stopped)?.map_err(|reason| ReplicaError::NoSuchPiece { reason })
    }

    pub(crate) fn check_envelope(&self, envelope: Envelope) -> Result<(), ReplicaError> {
        let Envelope { group, to: target, from: _ } = envelope;
        let this_group = self.id();
        let this = self.replica_id();
        if (group, target) == (this_group, this) {
            return Ok(());
        }
        Err(ReplicaError::NotThisReplica { group, target, this_group, this })
    }
}

pub(crate) fn stopped(error: impl Display) -> ReplicaError {
    ReplicaError::Stopped { reason: error.to_string() }
}
