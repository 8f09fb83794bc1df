//! The leader's side of a transfer: offers the snapshot until the receiver has installed it.
//!
//! openraft calls this when a replica needs purged entries, and again after every error. Offers carry no data. The
//! receiver pulls at its own pace and keeps pulling when this side restarts.

use super::message::{Offer, OfferResponse, decode_offer_response, offer};
use super::outgoing::{Format, KeptCopy, Outgoing};
use crate::log::codec::{decode_membership, from_raft_log_id};
use crate::message::append_request;
use crate::message::positions::{Positions, positions_request};
use crate::network::{Client, RpcError, unreachable};
use crate::raft_types::{RaftTypes, RaftVote};
use crate::transport::{MessageKind, Peer, TransportError};
use anabranch_types::{NodeId, ReplicaId};
use openraft::RPCTypes;
use openraft::alias::SnapshotMetaOf;
use openraft::errors::StreamingError;
use openraft::raft::{AppendEntriesRequest, SnapshotResponse};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// A snapshot could not be sent. openraft retries.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SendError {
    #[error("{0} needs purged entries, but snapshot transfer is not enabled on this node")]
    NoSnapshots(Peer),
    #[error("there is no state to send to {0}")]
    NoState(Peer),
    /// The copy was removed because it was idle or this replica lost leadership.
    #[error("the snapshot for {0} is no longer kept")]
    GivenUp(Peer),
    /// The receiver's pull failed.
    #[error("{peer} failed to install the snapshot: {reason}")]
    Failed {
        /// The receiver.
        peer: Peer,
        /// The cause that it reported.
        reason: String,
    },
}

impl Client {
    /// Sends a copy of the state that covers at least `meta`, and waits until it is installed.
    pub(crate) async fn send_snapshot(
        &self,
        outgoing: &Arc<Outgoing>,
        vote: RaftVote,
        meta: &SnapshotMetaOf<RaftTypes>,
    ) -> Result<SnapshotResponse<RaftTypes>, StreamingError<RaftTypes>> {
        let peer = self.peer();
        let at_least =
            meta.last_log_id.as_ref().map(from_raft_log_id).ok_or_else(|| unreachable(SendError::NoState(peer)))?;
        let options = &outgoing.snapshots.0.options;

        // Probe first, because a copy costs a flush, and a copy of files also two reads of the whole state.
        self.probe(vote, options.offer_timeout).await?;
        let format = self.format(outgoing, vote).await?;
        let kept = outgoing.checkpoint(at_least, format).await.map_err(unreachable)?;
        let node = node_of(&kept, self.replica()).ok_or_else(|| unreachable(SendError::NoState(peer)))?;

        let copy = &kept.copy;
        let offered = Offer {
            vote,
            id: copy.id,
            node,
            manifest_bytes: u32::try_from(copy.manifest_bytes.len()).unwrap_or(u32::MAX),
            total_bytes: copy.total_bytes,
        };

        let mut logged_at = Instant::now();
        let mut pulled_bytes = None;
        while outgoing.keeps(&kept) {
            let body = offer(self.envelope(), &offered);
            let response = self.call_within(MessageKind::Offer, body, options.offer_timeout).await;
            let response = response.map_err(|transport_error: TransportError| {
                self.rpc_error(RPCTypes::InstallSnapshot, transport_error)
            })?;

            match decode_offer_response(response).map_err(unreachable)? {
                OfferResponse::Installed { .. } if format == Format::Pages && copy.id.last > at_least => {
                    // openraft must read this copy as its current snapshot before the log is purged past it. It
                    // retries a timeout at once, and backs off after every other error.
                    let retry = TransportError::Timeout { peer, within: Duration::ZERO };
                    return Err(self.rpc_error(RPCTypes::InstallSnapshot, retry).into());
                }
                OfferResponse::Installed { vote } | OfferResponse::HigherVote { vote } => {
                    tracing::info!(%peer, snapshot = %offered.id, "snapshot transfer finished");
                    return Ok(SnapshotResponse::new(vote));
                }
                OfferResponse::Failed { reason } => return Err(unreachable(SendError::Failed { peer, reason }).into()),
                OfferResponse::Waiting => {}
                OfferResponse::Pulling { bytes } => {
                    // The receiver fetches nothing while it verifies the data of an earlier pull.
                    *copy.used.lock() = Instant::now();
                    if pulled_bytes.replace(bytes).is_some_and(|before| before < bytes) {
                        outgoing.catch_up.lock().advance();
                    }
                    if logged_at.elapsed() >= options.progress_every {
                        logged_at = Instant::now();
                        let snapshot = offered.id;
                        let of = offered.total_bytes;
                        tracing::info!(%peer, %snapshot, bytes, of, "snapshot is being pulled");
                    }
                }
            }
            outgoing.snapshots.0.env.sleep(options.offer_every).await;
        }
        Err(unreachable(SendError::GivenUp(peer)).into())
    }

    /// Chooses pages if both sides support them. The builds that do also accept a report of positions.
    async fn format(&self, outgoing: &Outgoing, vote: RaftVote) -> Result<Format, RpcError> {
        if outgoing.pages.is_none() {
            return Ok(Format::Files);
        }
        let within = outgoing.snapshots.0.options.offer_timeout;
        let report = positions_request(self.envelope(), &Positions::new());
        match self.call_within(MessageKind::Positions, report, within).await {
            Ok(_) => Ok(Format::Pages),
            // A replica that has just stopped is rejected too.
            Err(TransportError::Rejected { .. }) => self.probe(vote, within).await.map(|()| Format::Files),
            Err(transport_error) => Err(self.rpc_error(RPCTypes::InstallSnapshot, transport_error)),
        }
    }

    /// Checks that the receiver responds. The heartbeat has no previous log id, so an empty replica accepts it too.
    async fn probe(&self, vote: RaftVote, within: Duration) -> Result<(), RpcError> {
        let kind = MessageKind::Heartbeat;
        let request = AppendEntriesRequest { vote, prev_log_id: None, leader_commit: None, entries: Vec::new() };
        let body = append_request(self.envelope(), kind.code(), request).into_bytes();
        let response = self.call_within(kind, body, within).await;
        response.map(drop).map_err(|transport_error| self.rpc_error(RPCTypes::InstallSnapshot, transport_error))
    }
}

/// The node of `replica`, according to the copy's membership.
fn node_of(kept: &KeptCopy, replica: ReplicaId) -> Option<NodeId> {
    let (_, membership) = kept.copy.manifest.applied.membership.as_ref()?;
    let membership = decode_membership(membership.clone()).ok()?;
    let found = membership.nodes().find(|(id, _)| **id == replica.0);
    found.map(|(_, member)| member.node)
}
