//! Node 1 has no path to node 2, and reaches it through node 3 or 4.

use crate::fakes::{Echo, peer, serving};
use crate::net::{Book, Node, TIMEOUT, soon};
use anabranch_cluster::{PeerNetwork, PeerOptions, PeerStream, Peers, SharedSecret, TcpNetwork};
use anabranch_consensus::{MessageKind, Transport};
use anabranch_runtime::OnFailure;
use anabranch_types::{Monotonic, NodeId};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

const TARGET: NodeId = NodeId(2);

/// Loopback, without one address.
#[derive(Debug)]
struct Firewall(Mutex<Option<SocketAddr>>);

impl PeerNetwork for Firewall {
    fn resolve(&self, address: String) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> {
        TcpNetwork.resolve(address)
    }

    fn connect(&self, to: SocketAddr) -> BoxFuture<'static, io::Result<Box<dyn PeerStream>>> {
        if *self.0.lock() == Some(to) {
            return ready(Err(io::ErrorKind::HostUnreachable.into())).boxed();
        }
        TcpNetwork.connect(to)
    }
}

fn options() -> PeerOptions {
    let secret = Some(SharedSecret::new(b"the secret of this cluster").unwrap());
    PeerOptions { secret, ping_every: Duration::from_millis(50), ..PeerOptions::default() }
}

async fn start(number: u64, book: &Arc<Book>, options: PeerOptions, probed: &[u64]) -> Node {
    let node = Node::start(number, book, serving([Arc::new(Echo(7)) as _]), options).await;
    for other in probed.iter().copied().map(NodeId) {
        let links = node.links.clone();
        let stopping = node.env.tasks.stopping();
        node.env.tasks.spawn("probes", OnFailure::Log, async move {
            stopping.run_until_cancelled(links.probe(other)).await;
        });
    }
    node
}

/// Waits until the target responds through another relay than `old`, calls it, and returns that relay.
async fn next_relay(caller: &Node, options: &PeerOptions, old: Option<NodeId>) -> Option<NodeId> {
    loop {
        let path = options.vitals.own(Monotonic::ZERO).paths.remove(&TARGET);
        if let Some(path) = path.filter(|path| path.round_trip.is_some() && path.relay != old) {
            caller.links.request(peer(7), MessageKind::Vote, Bytes::from_static(b"vote"), TIMEOUT).await.unwrap();
            return path.relay;
        }
        caller.env.tick(options.ping_every).await;
    }
}

#[tokio::test]
async fn calls_take_a_relay_then_another_one_and_at_last_the_repaired_path() {
    let book = Arc::new(Book::default());
    let _target = start(2, &book, options(), &[]).await;
    let mut relays = BTreeMap::new();
    for number in [3, 4] {
        relays.insert(NodeId(number), start(number, &book, options(), &[2]).await);
    }
    let firewall = Arc::new(Firewall(Mutex::new(book.peer(TARGET).unwrap().address.parse().ok())));
    let options = PeerOptions { network: firewall.clone(), ..options() };
    let caller = start(1, &book, options.clone(), &[2, 3, 4]).await;

    let first = soon("a relay", next_relay(&caller, &options, None)).await;
    relays.remove(&first.unwrap()).unwrap().stop().await;
    let second = soon("the other relay", next_relay(&caller, &options, first)).await;
    assert!(relays.contains_key(&second.unwrap()));
    *firewall.0.lock() = None;
    assert_eq!(soon("the direct path", next_relay(&caller, &options, second)).await, None);
}
