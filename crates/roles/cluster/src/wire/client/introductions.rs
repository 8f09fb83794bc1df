//! Contacts every member once, so that each learns this node's IP address without waiting for DNS.
//!
//! The reply lists the IP addresses that the member knows. Two nodes that have both restarted recently find each other
//! that way, although DNS is wrong for both.

use super::PeerLinks;
use super::failure::CallFailure;
use crate::view::ViewWatch;
use anabranch_proto::peer::v1::Empty;
use anabranch_proto::peer::v1::replica_messages_client::ReplicaMessagesClient;
use anabranch_runtime::{Backoff, OnFailure};
use anabranch_types::NodeId;
use futures::future::{BoxFuture, join};

impl PeerLinks {
    /// Introduces this node to all members in `view`, now and whenever one is added, and probes them until the node
    /// stops. The future runs until it is dropped.
    pub fn introduce_to_members(self, view: ViewWatch) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let tasks = &self.common.env.tasks;
            let this = self.common.identification.this.node;
            // Ids increase, so every member above this one is new.
            let mut highest = NodeId(0);
            loop {
                let grown = view.wait(move |view| view.map.nodes().any(|node| node.id > highest)).await;
                let new: Vec<NodeId> = grown.map.nodes().map(|node| node.id).filter(|node| *node > highest).collect();
                for node in new {
                    highest = node;
                    if node != this {
                        let links = self.clone();
                        tasks.spawn_until_stopped("introduction", OnFailure::Log, async move {
                            join(links.introduce_to(node), links.probe(node)).await;
                        });
                    }
                }
            }
        })
    }

    /// Calls `node` until it responds or is removed.
    async fn introduce_to(&self, node: NodeId) {
        let options = &self.common.options;
        let env = &self.common.env;
        let mut backoff = Backoff::new(options.reconnect);
        while self.common.peers.peer(node).is_some() && options.removed.get().is_none() {
            let link = self.link(node);
            let call = link.messages.call(options.call_max, Empty {}, |connection, request| async move {
                let origin = connection.origin();
                let client = ReplicaMessagesClient::with_origin(connection, origin);
                client.max_decoding_message_size(options.message_bytes_max).introduce(request).await
            });

            match call.await {
                Ok(reply) => return options.sources.import(reply.sources, env.clock.monotonic()),
                // An older version.
                Err(CallFailure::NotServed(_)) => return,
                Err(failure) => tracing::debug!(%node, %failure, "introduction failed"),
            }
            env.sleep(backoff.next_wait(&*env.random).unwrap_or(options.reconnect.longest)).await;
        }
    }
}
