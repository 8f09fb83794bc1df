//! Creates a new cluster (D14).

use crate::controllers::token_keys::new_secret;
use crate::error::MetadataError;
use crate::metadata::Metadata;
use crate::propose::propose;
use anabranch_catalog::{Bootstrap, BootstrapError, NodeAddresses};
use anabranch_types::{ClusterId, Incarnation, NodeId};
use futures::future::BoxFuture;

#[derive(Debug, Clone)]
pub struct FirstNode {
    /// The cluster's id, from the directory.
    pub cluster: ClusterId,
    /// The node's id, from the directory.
    pub node: NodeId,
    pub incarnation: Incarnation,
    pub addresses: NodeAddresses,
    /// The highest feature level that it supports.
    pub feature_level: u16,
    pub data_groups: u32,
}

impl Metadata {
    /// Records the cluster, its first node and its data groups in the catalog.
    ///
    /// Proposes nothing if the catalog already has this node. The log may be full, and the tasks that free it start
    /// later.
    ///
    /// # Errors
    /// [`MetadataError::Bootstrap`] if the catalog belongs to another cluster or rejects the node.
    pub fn bootstrap(&self, first: FirstNode) -> BoxFuture<'_, Result<(), MetadataError>> {
        Box::pin(async move {
            let FirstNode { cluster, node, incarnation, addresses, feature_level, data_groups } = first;
            if self.view.load().map.node(node).is_some_and(|known| known.incarnation == incarnation) {
                return Ok(());
            }

            let command = Bootstrap {
                cluster,
                node,
                incarnation,
                addresses,
                feature_level,
                data_groups,
                token_secret: new_secret(self),
                now: self.env.clock.wall(),
            };
            match propose(&self.group, &command).await? {
                Ok(done) => {
                    tracing::info!(%cluster, groups = done.groups.len(), "cluster bootstrapped");
                    Ok(())
                }
                Err(BootstrapError::AlreadyBootstrapped { cluster: existing }) if existing == cluster => Ok(()),
                Err(rejection) => Err(MetadataError::Bootstrap(rejection.to_string())),
            }
        })
    }
}
