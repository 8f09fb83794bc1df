//! The receiving side: how a replica answers the others of its group.

mod append_stream;

use crate::group::Group;
use crate::machine::Machine;
use crate::message::response::{append_response, transfer_response, vote_response};
use crate::message::{Envelope, MessageError, decode_append_request, decode_transfer_request, decode_vote_request};
use crate::snapshot::{decode_fetch, decode_offer, fetch_response, offer_response};
use crate::transport::MessageKind;
use anabranch_types::{GroupId, ReplicaId};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

/// A message is not answered.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReplicaError {
    /// It does not parse.
    #[error(transparent)]
    Message(#[from] MessageError),
    /// It is for another replica: ids are never used again (D14).
    #[error("message for replica {target} of group {group} reached replica {this} of group {this_group}")]
    NotThisReplica {
        /// The group it is for.
        group: GroupId,
        /// The replica it is for.
        target: ReplicaId,
        /// The group of this replica.
        this_group: GroupId,
        /// This replica.
        this: ReplicaId,
    },
    /// Votes are not granted so soon after a restart (D1).
    #[error("this replica just restarted and will not vote for another {left:?}")]
    JustStarted {
        /// For how much longer.
        left: Duration,
    },
    /// The node is not set up to move snapshots.
    #[error("snapshot transfer is not enabled on this node")]
    NoSnapshots,
    /// The snapshot, or that part of it, is not here.
    #[error("snapshot piece not found: {reason}")]
    NoSuchPiece {
        /// Why.
        reason: String,
    },
    /// The replica stopped.
    #[error("this replica has stopped: {reason}")]
    Stopped {
        /// Why.
        reason: String,
    },
}

/// The answers to an append stream, in the order of its messages, until an error.
pub type ReplicaResponses = BoxStream<'static, Result<Bytes, ReplicaError>>;

/// A [`Group`] of any machine, as other replicas see it. A node keeps a table of them by group
/// and replica id and hands each message to the one that it is for.
pub trait Replica: Send + Sync + 'static {
    /// Its group.
    fn group(&self) -> GroupId;

    /// Which of the group's replicas it is.
    fn replica(&self) -> ReplicaId;

    /// Answers one message. Dropping the future does not undo what the message did.
    fn handle(&self, kind: MessageKind, body: Bytes) -> BoxFuture<'static, Result<Bytes, ReplicaError>>;

    /// Answers an append stream. The messages, each in one piece, are taken as fast as the log takes
    /// their entries; both streams end together.
    fn append(&self, messages: BoxStream<'static, Bytes>) -> ReplicaResponses;

    /// Answers a fetch: bytes of a snapshot that this replica offers.
    fn fetch(&self, request: Bytes) -> BoxFuture<'static, Result<Bytes, ReplicaError>>;
}

impl<M: Machine> Replica for Group<M> {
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
        async move { group.fetch_piece(request).await }.boxed()
    }
}

impl<M: Machine> Group<M> {
    async fn handle_message(&self, kind: MessageKind, body: Bytes) -> Result<Bytes, ReplicaError> {
        match kind {
            MessageKind::Vote | MessageKind::PreVote => {
                let (envelope, request) = decode_vote_request(body, kind)?;
                self.check_envelope(envelope)?;
                if let (Some(left), false) = (self.guard().left(), request.leadership_transfer) {
                    return Err(ReplicaError::JustStarted { left });
                }
                let response = if kind == MessageKind::Vote {
                    self.raft().vote(request).await
                } else {
                    self.raft().pre_vote(request).await
                };
                Ok(vote_response(kind, &response.map_err(stopped)?))
            }
            MessageKind::Heartbeat => {
                let (envelope, request) = decode_append_request(body, kind.code())?;
                self.check_envelope(envelope)?;
                let before = request.prev_log_id;
                let response = self.raft().append_entries(request).await.map_err(stopped)?;
                // openraft itself unwraps `before` on a conflict: without one nothing conflicts.
                Ok(append_response(kind.code(), &response.into_stream_result(before, before)))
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
        }
    }

    async fn fetch_piece(&self, request: Bytes) -> Result<Bytes, ReplicaError> {
        let (envelope, fetch) = decode_fetch(request)?;
        self.check_envelope(envelope)?;
        let outgoing = Arc::clone(self.outgoing().ok_or(ReplicaError::NoSnapshots)?);
        let read = anabranch_runtime::blocking(move || outgoing.read(&fetch)).await.map_err(stopped)?;
        read.map(|piece| fetch_response(&piece)).map_err(|reason| ReplicaError::NoSuchPiece { reason })
    }

    pub(crate) fn check_envelope(&self, envelope: Envelope) -> Result<(), ReplicaError> {
        let Envelope { group, to: target, from: _ } = envelope;
        let (this_group, this) = (self.id(), self.replica_id());
        if (group, target) == (this_group, this) {
            return Ok(());
        }
        Err(ReplicaError::NotThisReplica { group, target, this_group, this })
    }
}

pub(crate) fn stopped(error: impl Display) -> ReplicaError {
    ReplicaError::Stopped { reason: error.to_string() }
}
