//! Relays a connection between two nodes that cannot reach each other.
//!
//! The relay only copies bytes. The two ends run TLS and the greeting with each other, as on a direct connection.

use super::PeerServer;
use crate::wire::identity::TUNNEL;
use crate::wire::link::handshake::write_headers;
use crate::wire::link::invalid;
use crate::wire::network::PeerStream;
use crate::wire::watched::watched;
use anabranch_types::NodeId;
use http::{HeaderMap, HeaderValue};
use std::io;
use tokio::io::copy_bidirectional_with_sizes;
use tokio::time::timeout;

/// Tunnels may use this share of the authenticated connections, so that the relay itself stays reachable.
pub(super) const SLOTS_DIVISOR: usize = 3;
/// The buffer of each direction.
const BUFFER_BYTES: usize = 32 << 10;

impl PeerServer {
    /// Connects the authenticated `caller` to the node whose id is `target`. A caller cannot choose an address, and a
    /// tunnel never leads into another tunnel.
    pub(super) async fn serve_tunnel(&self, mut caller: Box<dyn PeerStream>, target: &HeaderValue) -> io::Result<()> {
        let options = &self.options;
        let node = target.to_str().ok().and_then(|id| id.parse().ok()).map(NodeId);
        let socket = node.and_then(|node| options.vitals.direct_socket(node));
        let socket = socket.ok_or_else(|| invalid("this node has no direct path to the target of the tunnel"))?;

        let Ok(_permit) = self.tunnels.try_acquire() else {
            tracing::warn!("cannot relay more connections: repair the paths that `anabranch health` names");
            return Ok(());
        };

        let onward = timeout(options.connect_max, options.network.connect(socket)).await??;
        let mut response = HeaderMap::from_iter([self.identification.responder_header()]);
        response.insert(TUNNEL, target.clone());
        write_headers(&mut caller, &response).await?;

        let mut caller = watched(caller, options.silence_max());
        let mut onward = watched(onward, options.silence_max());
        copy_bidirectional_with_sizes(&mut caller, &mut onward, BUFFER_BYTES, BUFFER_BYTES).await.map(drop)
    }
}
