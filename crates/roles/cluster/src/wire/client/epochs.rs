//! Exchanges [`Epochs`] with the other members. Raft messages wait for the exchange, so that a restored node sends
//! none.

use super::PeerLinks;
use super::failure::CallFailure;
use crate::epochs::{EpochError, Epochs};
use crate::view::ViewWatch;
use anabranch_catalog::ShardMap;
use anabranch_consensus::Peer;
use anabranch_proto::peer::v1::EpochRequest;
use anabranch_proto::peer::v1::replica_messages_client::ReplicaMessagesClient;
use anabranch_runtime::OnFailure;
use anabranch_types::{GroupId, NodeId};
use futures::future::BoxFuture;
use futures::future::{join, join_all};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// How many members a round includes in addition to the [`partners`]. They only make a restore more likely to be
/// detected.
const OTHERS_PER_ROUND: usize = 4;

impl PeerLinks {
    /// Gives every member in `view` the chance to object to this node's epoch. Call it once the catalog has replayed
    /// its log, and before any replica is served. It does not wait for the disk.
    ///
    /// A task then continues the exchange. If a peer objects later, that task stops all tasks of the links' [`Env`],
    /// which closes their connections, and shuts the node down.
    ///
    /// [`Env`]: anabranch_runtime::Env
    ///
    /// # Errors
    /// [`EpochError::Restored`].
    pub fn check_epochs<'a>(&'a self, view: &'a ViewWatch) -> BoxFuture<'a, Result<(), EpochError>> {
        Box::pin(async move {
            let Some(epochs) = self.common.options.epochs.clone() else { return Ok(()) };
            self.exchange_with_members(&epochs, view, self.common.options.epoch_check_max).await;
            if epochs.is_restored() {
                return Err(epochs.restored().await);
            }
            epochs.finish_start_check();

            let links = self.clone();
            let view = view.clone();
            let stopping = self.common.env.tasks.stopping();
            self.common.env.tasks.spawn("epochs", OnFailure::ShutDown, async move {
                tokio::select! {
                    biased;
                    _ = epochs.objection() => {}
                    () = stopping.cancelled() => return Ok(()),
                    () = links.watch_for_pauses(&epochs, &view) => return Ok(()),
                    error = links.keep_exchanging(&epochs, &view) => return Err(error),
                }
                stopping.cancel();
                Err(epochs.restored().await)
            });
            Ok(())
        })
    }

    /// Whether this node is marked as restored, and awaits its recovery.
    pub(crate) fn is_held(&self) -> bool {
        self.common.options.hold.is_held()
    }

    /// Waits until this node may send Raft messages to a replica. Only the first call to each node waits.
    pub(super) async fn wait_until_accepted(
        &self,
        Peer { node, group, .. }: Peer,
        within: Duration,
    ) -> Result<(), CallFailure> {
        // Nodes that a recovery has given up could form a majority among themselves.
        if self.common.options.removed.initialized() {
            return Err(CallFailure::NotSent("this node was removed from the cluster".to_owned()));
        }
        if self.is_held() {
            return Err(CallFailure::NotSent(crate::Hold::REASON.to_owned()));
        }
        // As a leader, this replica would write entries that stop the nodes of an old build.
        if group != GroupId::METADATA && self.common.peers.is_below_floor() {
            return Err(CallFailure::NotSent("the cluster's feature level is too low".to_owned()));
        }
        let epochs = self.common.options.epochs.as_ref();
        let Some(epochs) = epochs.filter(|epochs| !epochs.may_send_to(node)) else { return Ok(()) };
        let accepted = async {
            epochs.start_checked().await;
            self.exchange(epochs, node, within).await
        };
        // Boxed, so that the future of every Raft message does not grow by that of a second call.
        tokio::time::timeout(within, Box::pin(accepted)).await.unwrap_or(Err(CallFailure::Late(within)))
    }

    /// Syncs and announces the raised epochs, until the disk fails.
    async fn keep_exchanging(&self, epochs: &Arc<Epochs>, view: &ViewWatch) -> EpochError {
        let options = &self.common.options;
        let env = &self.common.env;
        let mut round = 0;
        loop {
            if let Err(error) = epochs.save().await {
                return error;
            }
            let map = Arc::clone(&view.load().map);
            let partners = partners(&map, self.common.identification.this.node);
            let due = due_in(round, self.track_members(epochs, &map), &partners);
            join(self.exchange_with(epochs, due, options.connect_max), env.sleep(options.epoch_every)).await;
            round += 1;
        }
    }

    pub(super) async fn exchange_with_members(&self, epochs: &Epochs, view: &ViewWatch, within: Duration) {
        let peers = self.track_members(epochs, &view.load().map);
        self.exchange_with(epochs, peers, within).await;
    }

    /// Gives each other member an epoch, and returns them.
    fn track_members(&self, epochs: &Epochs, map: &ShardMap) -> Vec<NodeId> {
        let this = self.common.identification.this.node;
        let peers: Vec<NodeId> = map.nodes().map(|node| node.id).filter(|node| *node != this).collect();
        epochs.track(&peers, map.next_node());
        peers
    }

    async fn exchange_with(&self, epochs: &Epochs, peers: Vec<NodeId>, within: Duration) {
        let exchanges = peers.into_iter().map(|node| async move {
            if let Err(failure) = self.exchange(epochs, node, within).await {
                tracing::debug!(%node, %failure, "the exchange of epochs failed");
            }
        });
        join_all(exchanges).await;
    }

    /// Announces this node's epoch to `node`. Succeeds if `node` has accepted it.
    async fn exchange(&self, epochs: &Epochs, node: NodeId, within: Duration) -> Result<(), CallFailure> {
        let link = self.link(node);
        let reply_max = self.common.options.message_bytes_max;
        let request = EpochRequest { epoch: epochs.announced(node) };
        let call = link.messages.call(within, request, |connection, request| async move {
            let origin = connection.origin();
            let client = ReplicaMessagesClient::with_origin(connection, origin);
            client.max_decoding_message_size(reply_max).exchange_epoch(request).await
        });

        let remembered = match call.await {
            Ok(reply) => Some(reply.remembered),
            // An older version.
            Err(CallFailure::NotServed(_)) => None,
            Err(failure) => return Err(failure),
        };

        epochs.record_reply(node, remembered);
        if epochs.is_restored() {
            return Err(CallFailure::NotSent("this node was restored from an old copy".to_owned()));
        }
        Ok(())
    }
}

/// The nodes that can exchange Raft messages with `this` one, and so rely on its votes and its log.
fn partners(map: &ShardMap, this: NodeId) -> BTreeSet<NodeId> {
    let mut partners = BTreeSet::new();
    for group in map.groups() {
        if group.voters().any(|voter| voter.node == this) {
            partners.extend(group.replicas.iter().map(|replica| replica.node));
        } else if group.replica_on(this).is_some() {
            partners.extend(group.voters().map(|voter| voter.node));
        }
    }
    partners
}

/// All `partners` among `peers`, and the others in turn.
fn due_in(round: usize, peers: Vec<NodeId>, partners: &BTreeSet<NodeId>) -> Vec<NodeId> {
    let (mut due, others): (Vec<_>, Vec<_>) = peers.into_iter().partition(|peer| partners.contains(peer));
    let mut turns = others.chunks(OTHERS_PER_ROUND);
    let turn = round % turns.len().max(1);
    due.extend(turns.nth(turn).unwrap_or_default());
    due
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_round_has_the_partners_and_the_other_members_take_turns() {
        let peers: Vec<NodeId> = (1..=200).map(NodeId).collect();
        let partners = BTreeSet::from([7, 80, 199].map(NodeId));
        let mut called = BTreeSet::new();
        for round in 30..80 {
            let due = BTreeSet::from_iter(due_in(round, peers.clone(), &partners));
            assert!(due.is_superset(&partners) && due.len() <= partners.len() + OTHERS_PER_ROUND);
            called.extend(due);
        }
        assert_eq!(Vec::from_iter(called), peers);
        assert_eq!(due_in(3, Vec::new(), &partners), []);
    }
}
