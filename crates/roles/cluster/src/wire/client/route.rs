//! How a connection reaches its node: directly, or through a relay while that path is broken. `probes.rs` decides.

use super::Common;
use super::connection::{Connection, Driver, OpenError, open, open_framed};
use super::lane::{Lane, NoLink};
use crate::wire::config::PeerOptions;
use crate::wire::identity::{RELAYED, TUNNEL};
use crate::wire::network::PeerStream;
use anabranch_types::NodeId;
use futures::future::BoxFuture;
use http::HeaderMap;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// A relayed connection needs the handshakes with the relay, and then its own over two paths.
const RELAYED_CONNECT_FACTOR: u32 = 3;

#[derive(Clone)]
pub(super) struct Route {
    /// The node's listener, or that of the detour's relay.
    pub socket: SocketAddr,
    pub detour: Option<Detour>,
}

impl From<SocketAddr> for Route {
    fn from(socket: SocketAddr) -> Self {
        Route { socket, detour: None }
    }
}

impl Route {
    pub fn connect_max(&self, options: &PeerOptions) -> Duration {
        options.connect_max * if self.detour.is_some() { RELAYED_CONNECT_FACTOR } else { 1 }
    }

    /// Names the relay, if any, in the `headers` of a call.
    pub fn mark(&self, headers: &mut HeaderMap) {
        if let Some(detour) = &self.detour {
            headers.insert(RELAYED, detour.relay.0.into());
        }
    }

    /// Whether new calls need another connection.
    pub fn has_ended(&self) -> bool {
        self.detour.as_ref().is_some_and(|detour| detour.ended.is_cancelled())
    }

    /// Waits until the route has ended, and its replacement has had the time to connect.
    pub async fn replaced(&self, common: &Common) {
        let Some(detour) = &self.detour else { return std::future::pending().await };
        detour.ended.cancelled().await;
        common.env.sleep(common.options.ping_every + common.options.connect_max).await;
    }
}

/// The decision to reach `target` through `relay`. Clones share it.
#[derive(Clone)]
pub(super) struct Detour {
    pub relay: NodeId,
    target: NodeId,
    /// Cancelled when its connections are to be replaced.
    pub ended: CancellationToken,
}

impl Detour {
    pub fn new(relay: NodeId, target: NodeId) -> Self {
        Detour { relay, target, ended: CancellationToken::new() }
    }

    /// Connects to the lane's node, which advertises `address`.
    pub async fn dial(self, lane: &Lane, address: &str) -> Result<(Connection, Driver), NoLink> {
        let options = &lane.common.options;
        let relay = self.relay;
        let failed = |reason: &str| NoLink(format!("{address}, through node {relay}: {reason}"));
        let socket = options.vitals.direct_socket(relay).ok_or_else(|| failed("that node does not respond"))?;
        let route = Route { socket, detour: Some(self) };
        let opened = timeout(route.connect_max(options), open(lane, address, route)).await;
        opened.map_err(|_| failed("it timed out"))?.map_err(|error| failed(&error.to_string()))
    }

    /// Opens a stream to the target's listener, through the relay's listener at `socket`.
    pub fn tunnel<'a>(
        &'a self,
        common: &'a Common,
        socket: SocketAddr,
    ) -> BoxFuture<'a, Result<Box<dyn PeerStream>, OpenError>> {
        Box::pin(async move {
            let failed = |reason: &str| OpenError::Unreached(reason.to_owned());
            let relay = common.peers.dial_address(self.relay).ok_or_else(|| failed("the relay was removed"))?;
            let mut request = HeaderMap::new();
            request.insert(TUNNEL, self.target.0.into());
            let (stream, response) = open_framed(common, self.relay, &relay, &socket.into(), request).await?;
            // A relay that was rolled back has opened a link instead.
            if response.contains_key(TUNNEL) { Ok(stream) } else { Err(failed("the relay is of an older version")) }
        })
    }
}
