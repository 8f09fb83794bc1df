//! Finds what a higher feature level would break: a link that cannot pass TLS, or a user that would lose its rights.

use super::Upgrade;
use anabranch_catalog::{EXPLICIT_OPERATORS_LEVEL, PEER_ENCRYPTION_LEVEL};
use anabranch_types::NodeId;
use futures::future::join_all;
use std::sync::Arc;

/// The sentences of each kind. A proxy usually breaks all links.
const LISTED_MAX: usize = 3;

/// Returns the names of the users that have neither `policies` nor `operator`.
pub type ImplicitOperators = Box<dyn Fn() -> Vec<Arc<str>> + Send + Sync>;

impl Upgrade {
    fn would_reach(&self, level: u16) -> bool {
        (self.view.load().feature_level + 1..=self.update.feature_level).contains(&level)
    }

    /// The peers whose links must pass TLS before the level rises.
    pub(super) fn unchecked_peers(&self) -> Vec<NodeId> {
        let applies = self.encrypts && self.would_reach(PEER_ENCRYPTION_LEVEL);
        self.view.load().map.nodes().map(|node| node.id).filter(|node| applies && *node != self.update.node).collect()
    }

    /// Those of them that have reported a build with TLS. A check of an older build says nothing about its link, and the
    /// result would outlast the peer's upgrade.
    pub(super) fn upgraded_peers(&self) -> Vec<NodeId> {
        let builds = self.builds.lock();
        self.unchecked_peers().into_iter().filter(|peer| builds.level(*peer) >= Some(PEER_ENCRYPTION_LEVEL)).collect()
    }

    /// Updates this node's obstacles from its users and its links to `peers`, and returns whether it has any.
    pub(super) async fn check_obstacles(&self, peers: Vec<NodeId>) -> bool {
        let this = self.update.node;
        let check = |peer| async move { self.links.needs_plaintext(peer).await.then_some(peer) };
        let peers = join_all(peers.into_iter().map(check)).await;
        let links = peers.into_iter().flatten().take(LISTED_MAX).map(|peer| {
            format!(
                "node {this} reaches node {peer} only without TLS: let the proxy between them forward TCP, or set \
                 ANABRANCH_SERVER_CLUSTER_ENCRYPT=false on every node"
            )
        });

        let users = if self.would_reach(EXPLICIT_OPERATORS_LEVEL) { (self.implicit_operators)() } else { Vec::new() };
        let users = users.iter().take(LISTED_MAX).map(|user| {
            format!(
                "the user {user} has no policies in the users file of node {this}, and would lose all rights: give it \
                 operator = true, or policies"
            )
        });

        let mut obstacles = self.obstacles.lock();
        *obstacles = links.chain(users).collect();
        !obstacles.is_empty()
    }

    /// Those of all nodes, as warnings.
    pub fn obstacle_warnings(&self) -> Vec<String> {
        let obstacles = self.status().map(|status| status.obstacles).unwrap_or_default();
        obstacles.iter().map(|obstacle| format!("the upgrade cannot finish, because {obstacle}")).collect()
    }
}
