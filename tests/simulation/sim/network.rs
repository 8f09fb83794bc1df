//! Implements the peer transport on turmoil's network.

use crate::bandwidth::Bandwidth;
use anabranch_cluster::{PeerListener, PeerNetwork, PeerStream, Protection};
use futures::FutureExt;
use futures::future::BoxFuture;
use std::io;
use std::net::SocketAddr;
use turmoil::net::{TcpListener, TcpStream};

/// The port for other nodes.
pub const PEER_PORT: u16 = 4600;

pub const CLIENT_PORT: u16 = 4567;

/// The host of all clients.
pub const CLIENTS: &str = "clients";

pub fn host(node: usize) -> String {
    format!("node-{node}")
}

pub fn peer_address(node: usize) -> String {
    format!("{}:{PEER_PORT}", host(node))
}

/// turmoil's network, with a bandwidth in some runs.
#[derive(Debug, Clone)]
pub struct SimulatedNetwork(pub Option<Bandwidth>);

impl SimulatedNetwork {
    fn carry(&self, stream: TcpStream) -> io::Result<Box<dyn PeerStream>> {
        match &self.0 {
            Some(bandwidth) => bandwidth.limit(stream),
            None => Ok(Box::new(stream)),
        }
    }
}

impl PeerNetwork for SimulatedNetwork {
    fn resolve(&self, address: String) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> {
        async move {
            let unknown = || io::Error::new(io::ErrorKind::NotFound, format!("{address} is not HOST:PORT"));
            let (host, port) = address.split_once(':').ok_or_else(unknown)?;
            let port = port.parse().map_err(|_| unknown())?;
            Ok(vec![SocketAddr::new(turmoil::lookup(host), port)])
        }
        .boxed()
    }

    fn connect(&self, to: SocketAddr) -> BoxFuture<'static, io::Result<Box<dyn PeerStream>>> {
        let network = self.clone();
        async move { network.carry(TcpStream::connect(to).await?) }.boxed()
    }

    /// Checksums add buffering, which matters on a limited link.
    fn protections(&self) -> &'static [Protection] {
        if self.0.is_some() { &[Protection::Checksums, Protection::None] } else { &[Protection::None] }
    }
}

/// Accepts connections of other nodes.
pub struct SimulatedListener {
    pub listener: TcpListener,
    pub network: SimulatedNetwork,
}

impl PeerListener for SimulatedListener {
    type Stream = Box<dyn PeerStream>;

    async fn accept(&mut self) -> io::Result<(Self::Stream, SocketAddr)> {
        let (stream, origin) = self.listener.accept().await?;
        Ok((self.network.carry(stream)?, origin))
    }
}
