//! Sends a join request to a seed address.

use super::PeerLinks;
use super::failure::CallFailure;
use crate::error::NodeError;
use crate::node_identity::NodeIdentity;
use crate::roles::joining::{JoinReply, JoinRequest};
use crate::wire::codec;
use crate::wire::config::PeerOptions;
use crate::wire::peers::{PeerAddress, Peers};
use anabranch_proto::peer::v1::joining_client::JoiningClient;
use anabranch_runtime::Env;
use anabranch_types::NodeId;
use futures::future::BoxFuture;
use std::sync::Arc;
use std::time::Duration;

/// A [`Peers`] that knows only the address to join through.
struct SeedAddress(String);

impl Peers for SeedAddress {
    fn peer(&self, node: NodeId) -> Option<PeerAddress> {
        let unknown = NodeIdentity::joining(anabranch_types::Incarnation(0)).incarnation;
        (node == NodeIdentity::ANY_NODE).then(|| PeerAddress { address: self.0.clone(), incarnation: unknown })
    }

    fn may_be_new(&self, _: NodeId) -> bool {
        false
    }
}

/// A join request got no valid reply.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{address}: {reason}")]
pub struct JoinFailed {
    /// The peer address that was called, as `host:port`.
    pub address: String,
    pub reason: String,
}

/// Asks the node at `address` to add this node to its cluster. Cancel-safe.
///
/// A repeated request to any member yields the same node id, because the cluster recognizes the incarnation. An
/// existing member uses this call to announce its current address.
///
/// # Errors
/// [`JoinFailed`] if no valid reply arrives within `within`.
pub fn join<'a>(
    address: &'a str,
    request: &'a JoinRequest,
    options: PeerOptions,
    env: &'a Env,
    within: Duration,
) -> BoxFuture<'a, Result<JoinReply, JoinFailed>> {
    Box::pin(async move {
        let failed = |reason: String| JoinFailed { address: address.to_owned(), reason };
        let env = env.in_group("joining");
        let _ends_with_the_call = env.tasks.stopping().drop_guard();

        let options =
            PeerOptions { listens_at: request.addresses.peer().to_owned(), vitals: Arc::default(), ..options };
        let links = PeerLinks::new(request.caller, Arc::new(SeedAddress(address.to_owned())), options, env.clone());
        let link = links.link(NodeIdentity::ANY_NODE);

        let call = link.calls.call(within, codec::join_out(request), |connection, request| async move {
            let origin = connection.origin();
            JoiningClient::with_origin(connection, origin).join(request).await
        });
        let reply = call.await.map_err(|failure: CallFailure| failed(failure.to_string()));

        // Close the connection and stop its task.
        drop((link, links));
        if let Err(left) = env.tasks.shutdown(Duration::from_secs(1)).await {
            tracing::debug!(%left, "aborted the join connection");
        }
        codec::replied(codec::join_reply_in(reply?)).map_err(|error: NodeError| failed(error.to_string()))
    })
}
