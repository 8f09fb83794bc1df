//! The proxy ports of all nodes, and the execution of commands.

use crate::command::{Command, LinkSelector};
use crate::connection;
use crate::link::Link;
use crate::links::{Links, UNKNOWN};
use crate::source;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;

/// The connection limit across all ports. Further clients wait in the accept queue.
const CONNECTIONS_MAX: usize = 2048;

/// A command's output, or why it failed.
pub type CommandResult = Result<String, String>;

/// The proxy ports and links. Clones share them.
#[derive(Clone)]
pub struct Proxy {
    inner: Arc<Inner>,
}

struct Inner {
    links: Links,
    /// Each node's own address.
    nodes: Mutex<BTreeMap<String, SocketAddr>>,
    permits: Arc<Semaphore>,
}

impl Default for Proxy {
    fn default() -> Self {
        let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        Proxy { inner: Arc::new(Inner { links: Links::default(), nodes: Mutex::default(), permits }) }
    }
}

impl Proxy {
    /// Executes `command`. Ports and connections run as tasks on the current tokio runtime.
    ///
    /// # Errors
    /// Why the command failed.
    pub async fn execute(&self, command: Command) -> CommandResult {
        match command {
            Command::Listen { node, address } => self.listen(node, address).await,
            Command::Set(selector, pace) => self.each(&selector, |link| link.set(pace)),
            Command::Stall(selector) => self.each(&selector, Link::stall),
            Command::Cut(selector) => self.each(&selector, Link::cut),
            Command::Reset(selector) => self.each(&selector, Link::reset),
            Command::Heal(selector) => self.each(&selector, Link::heal),
            Command::Show => Ok(self.inner.links.summary()),
        }
    }

    fn each(&self, selector: &LinkSelector, act: impl Fn(&Link)) -> CommandResult {
        let nodes = self.nodes();
        for end in [&selector.from, &selector.to].into_iter().flatten() {
            if !nodes.contains_key(end) && end != UNKNOWN {
                let known: Vec<&str> = nodes.keys().map(String::as_str).collect();
                return Err(format!("there is no node {end:?} (known nodes: {})", known.join(", ")));
            }
        }
        self.inner.links.matching(selector).iter().for_each(|link| act(link));
        Ok(String::new())
    }

    async fn listen(&self, node: String, address: SocketAddr) -> CommandResult {
        if self.nodes().contains_key(&node) {
            return Err(format!("node {node:?} already has a proxy port"));
        }
        let port = open_port().map_err(|error| format!("cannot open a proxy port: {error}"))?;
        let bound = port.local_addr().map_err(|error| format!("cannot open a proxy port: {error}"))?;
        self.inner.nodes.lock().unwrap_or_else(PoisonError::into_inner).insert(node.clone(), address);
        let nodes: Vec<String> = self.nodes().into_keys().collect();
        self.inner.links.join(&nodes);
        tokio::spawn(self.clone().accept_loop(port, node, address));
        Ok(bound.to_string())
    }

    /// Accepts connections for `node` until the runtime stops.
    async fn accept_loop(self, port: TcpListener, node: String, address: SocketAddr) {
        loop {
            let Ok(permit) = self.inner.permits.clone().acquire_owned().await else { return };
            // The client disconnected before it was accepted.
            let Ok((client, _)) = port.accept().await else { continue };
            let (proxy, node) = (self.clone(), node.clone());
            tokio::spawn(async move {
                proxy.carry(client, &node, address).await;
                drop(permit);
            });
        }
    }

    async fn carry(&self, client: TcpStream, node: &str, address: SocketAddr) {
        let _ = client.set_nodelay(true);
        let (Ok(origin), Ok(port)) = (client.peer_addr(), client.local_addr()) else { return };
        let from = self.identify(origin, port).await.ok().flatten().unwrap_or_else(|| UNKNOWN.to_owned());
        let (out, back) = (self.inner.links.between(&from, node), self.inner.links.between(node, &from));
        let connection = connection::Connection { out: &out, back: &back };
        connection.join(client, address, u64::from(origin.port())).await;
    }

    /// Returns the node that connected from `origin` to `port`.
    async fn identify(&self, origin: SocketAddr, port: SocketAddr) -> io::Result<Option<String>> {
        let nodes = self.nodes();
        tokio::task::spawn_blocking(move || source::node_at(origin, port, &nodes)).await.map_err(io::Error::other)?
    }

    fn nodes(&self) -> BTreeMap<String, SocketAddr> {
        self.inner.nodes.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

fn open_port() -> io::Result<TcpListener> {
    let address = SocketAddr::from(([127, 0, 0, 1], 0));
    let socket = connection::socket(address)?;
    socket.bind(address)?;
    socket.listen(CONNECTIONS_MAX as u32)
}
