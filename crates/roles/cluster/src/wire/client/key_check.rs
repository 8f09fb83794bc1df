//! Queries whether other nodes have a master key.

use super::PeerLinks;
use anabranch_proto::peer::v1::CheckKeyRequest;
use anabranch_proto::peer::v1::replica_messages_client::ReplicaMessagesClient;
use anabranch_types::{NodeId, StreamUid, WrappedKey};
use futures::future::BoxFuture;
use std::time::Duration;

/// A node may take a second to read its key file.
const TIMEOUT: Duration = Duration::from_secs(3);

impl PeerLinks {
    /// Whether `node` reports that it cannot unwrap `key`. False for this node, and for one that is stopped or too old.
    pub fn lacks_key<'a>(&'a self, node: NodeId, key: &'a WrappedKey, stream: StreamUid) -> BoxFuture<'a, bool> {
        let check = async move {
            let connection = self.link(node).messages.connection().await.ok()?;
            let origin = connection.origin();
            let request = CheckKeyRequest {
                master: key.master.as_str().to_owned(),
                wrapped: key.bytes.clone().into(),
                stream: stream.0,
            };
            let reply = ReplicaMessagesClient::with_origin(connection, origin).check_key(request).await.ok()?;
            Some(reply.get_ref().is_usable)
        };
        let is_other = node != self.common.identification.this.node;
        Box::pin(async move { is_other && tokio::time::timeout(TIMEOUT, check).await == Ok(Some(false)) })
    }
}
