//! Test nodes, each with a listener, and their address book.

use anabranch_cluster::{NodeIdentity, PeerAddress, PeerLinks, PeerOptions, PeerServer, PeerServices, Peers};
use anabranch_runtime::{Env, OnFailure};
use anabranch_types::{ClusterId, Incarnation, NodeId};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;

pub const TIMEOUT: Duration = Duration::from_secs(60);

pub async fn soon<T>(what: &str, future: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, future).await.unwrap_or_else(|_| panic!("timed out waiting for {what}"))
}

/// A stand-in for the catalog's node addresses.
#[derive(Default)]
pub struct Book(Mutex<HashMap<NodeId, PeerAddress>>);

impl Book {
    pub fn write(&self, node: u64, address: String, incarnation: Incarnation) {
        self.0.lock().insert(NodeId(node), PeerAddress { address, incarnation });
    }
}

impl Peers for Book {
    fn peer(&self, node: NodeId) -> Option<PeerAddress> {
        self.0.lock().get(&node).cloned()
    }

    fn may_be_new(&self, node: NodeId) -> bool {
        self.0.lock().keys().all(|known| *known < node)
    }
}

pub fn identity(node: u64) -> NodeIdentity {
    NodeIdentity { cluster: ClusterId(42), node: NodeId(node), incarnation: Incarnation(1000 + u128::from(node)) }
}

/// One node: it listens, is in the book, and has links to the others.
pub struct Node {
    pub env: Env,
    pub served: PeerServices,
    pub links: PeerLinks,
}

impl Node {
    pub async fn start(number: u64, book: &Arc<Book>, served: PeerServices, options: PeerOptions) -> Node {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        book.write(number, listener.local_addr().unwrap().to_string(), identity(number).incarnation);
        Node::at(listener, number, book.clone(), served, options)
    }

    /// Starts a node on `listener` that looks up the others in `peers`.
    pub fn at(
        listener: TcpListener,
        number: u64,
        peers: Arc<dyn Peers>,
        served: PeerServices,
        options: PeerOptions,
    ) -> Node {
        let (this, env) = (identity(number), Env::system());
        let server = PeerServer::new(this, served.clone(), Arc::clone(&peers), options.clone(), env.clone());
        env.tasks.spawn("peer_listener", OnFailure::Log, Arc::new(server).serve(listener));
        let links = PeerLinks::new(this, peers, options, env.clone());
        Node { env, served, links }
    }

    pub async fn stop(self) {
        self.env.tasks.shutdown(TIMEOUT).await.unwrap();
    }
}

/// Node 1, which calls, and node 2, which serves.
pub async fn pair(served: PeerServices) -> (Node, Node, Arc<Book>) {
    pair_with(served, [PeerOptions::default(), PeerOptions::default()]).await
}

pub async fn pair_with(served: PeerServices, [caller, callee]: [PeerOptions; 2]) -> (Node, Node, Arc<Book>) {
    let book = Arc::new(Book::default());
    let caller = Node::start(1, &book, PeerServices::default(), caller).await;
    let callee = Node::start(2, &book, served, callee).await;
    (caller, callee, book)
}
