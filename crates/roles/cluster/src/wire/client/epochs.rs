//! Exchanges [`Epochs`] with the other members, and holds back Raft messages until they could have objected.

use super::PeerLinks;
use super::failure::CallFailure;
use crate::epochs::{EpochError, Epochs};
use crate::view::ViewWatch;
use anabranch_proto::peer::v1::EpochRequest;
use anabranch_proto::peer::v1::replica_messages_client::ReplicaMessagesClient;
use anabranch_runtime::OnFailure;
use anabranch_types::NodeId;
use futures::future::BoxFuture;
use futures::future::{join, join_all};
use std::sync::Arc;
use std::time::Duration;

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
            let (links, view, stopping) = (self.clone(), view.clone(), self.common.env.tasks.stopping());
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

    /// Waits until this node may send Raft messages to `node`. Only the first call to each node waits.
    pub(super) async fn wait_until_accepted(&self, node: NodeId, within: Duration) -> Result<(), CallFailure> {
        // Nodes that a recovery has given up could form a majority among themselves.
        if self.common.options.removed.initialized() {
            return Err(CallFailure::NotSent("this node was removed from the cluster".to_owned()));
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
        let (options, env) = (&self.common.options, &self.common.env);
        loop {
            if let Err(error) = epochs.save().await {
                return error;
            }
            join(self.exchange_with_members(epochs, view, options.connect_max), env.sleep(options.epoch_every)).await;
        }
    }

    pub(super) async fn exchange_with_members(&self, epochs: &Epochs, view: &ViewWatch, within: Duration) {
        let (map, this) = (Arc::clone(&view.load().map), self.common.identification.this.node);
        let peers: Vec<NodeId> = map.nodes().map(|node| node.id).filter(|node| *node != this).collect();
        epochs.track(&peers, map.next_node());
        let exchanges = peers.into_iter().map(|node| async move {
            if let Err(failure) = self.exchange(epochs, node, within).await {
                tracing::debug!(%node, %failure, "the exchange of epochs failed");
            }
        });
        join_all(exchanges).await;
    }

    /// Announces this node's epoch to `node`. Succeeds if `node` has accepted it.
    async fn exchange(&self, epochs: &Epochs, node: NodeId, within: Duration) -> Result<(), CallFailure> {
        let (link, reply_max) = (self.link(node), self.common.options.message_bytes_max);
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
