//! Nodes that keep their host names and have IP addresses that DNS does not know yet.

use crate::fakes::{Echo, echoed, peer, serving};
use crate::net::{Node, TIMEOUT, identity, soon};
use anabranch_catalog::{Bootstrap, Catalog, Command, FEATURE_LEVEL, NodeAddresses, RegisterNode, TokenSecret};
use anabranch_cluster::{
    ClusterView, JoinRequest, KnownPeers, NodeIdentity, PeerNetwork, PeerOptions, PeerStream, SharedSecret, TcpNetwork,
    ViewWatch, join,
};
use anabranch_consensus::{MessageKind, Peer, Transport, TransportError};
use anabranch_runtime::{BackoffLimits, Env, OnFailure};
use anabranch_types::{NodeId, Timestamp};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, pending, ready};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::Notify;

/// The fake network never passes this address to the operating system.
const OLD_IP: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 99));
/// Longer than any test, so that no timeout or backoff can make one pass.
const HOUR: Duration = Duration::from_secs(3_600);

/// Loopback, where the first part of a host name selects the DNS result.
#[derive(Debug, Default)]
struct StaleDns {
    dialled_old_ip: Notify,
}

impl PeerNetwork for StaleDns {
    fn resolve(&self, address: String) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> {
        let (host, port) = address.split_once(':').unwrap();
        let at = |ip| ready(Ok(vec![SocketAddr::new(ip, port.parse().unwrap())])).boxed();
        match host {
            "current" => at(Ipv4Addr::LOCALHOST.into()),
            "stale" => at(OLD_IP),
            "unknown" => ready(Err(io::ErrorKind::NotFound.into())).boxed(),
            _ => pending().boxed(),
        }
    }

    fn connect(&self, to: SocketAddr) -> BoxFuture<'static, io::Result<Box<dyn PeerStream>>> {
        if to.ip() != OLD_IP {
            return TcpNetwork.connect(to);
        }
        self.dialled_old_ip.notify_one();
        pending().boxed()
    }
}

/// A running node and what it was started with.
struct Member {
    node: Node,
    view: ViewWatch,
    options: PeerOptions,
}

impl Member {
    fn vote(&self, to: u64) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        let to = Peer { node: NodeId(to), ..peer(7) };
        self.node.links.request(to, MessageKind::Vote, Bytes::from_static(b"vote"), TIMEOUT)
    }

    fn introduce(&self) {
        let introductions = self.node.links.clone().introduce_to_members(self.view.clone());
        self.node.env.tasks.spawn_until_stopped("introductions", OnFailure::Log, introductions);
    }
}

pub fn view_of(advertised: &[String]) -> ClusterView {
    let (feature_level, now, mut catalog) = (FEATURE_LEVEL, Timestamp::EPOCH, Catalog::default());
    for (number, address) in (1..).zip(advertised) {
        let NodeIdentity { cluster, node, incarnation } = identity(number);
        let (addresses, token_secret) = (NodeAddresses::new(address, "").unwrap(), TokenSecret::new([1; 32]));
        let command = if number == 1 {
            Bootstrap { cluster, node, incarnation, addresses, feature_level, data_groups: 1, token_secret, now }
                .encode()
        } else {
            RegisterNode { incarnation, addresses, feature_level, now }.encode()
        };
        catalog.apply(number, &command, &mut Vec::new()).unwrap();
    }
    ClusterView { map: catalog.shard_map(), keys: None, feature_level }
}

/// Starts nodes 1 to N, which advertise `hosts`.
async fn cluster<const N: usize>(hosts: [&str; N], network: &Arc<StaleDns>) -> [Member; N] {
    let (mut listeners, mut advertised) = (Vec::new(), Vec::new());
    for host in hosts {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        advertised.push(format!("{host}:{}", listener.local_addr().unwrap().port()));
        listeners.push(listener);
    }
    std::array::from_fn(|index| {
        let options = PeerOptions {
            secret: Some(SharedSecret::new(b"the secret of the cluster").unwrap()),
            listens_at: advertised[index].clone(),
            network: Arc::clone(network) as _,
            connect_max: HOUR,
            reconnect: BackoffLimits { first: HOUR, longest: HOUR, waits_max: None },
            ..PeerOptions::default()
        };
        let view = ViewWatch::new(view_of(&advertised));
        let (peers, served) = (Arc::new(KnownPeers::new(view.clone())), serving([Arc::new(Echo(7)) as _]));
        let node = Node::at(listeners.remove(0), index as u64 + 1, peers, served, options.clone());
        Member { node, view, options }
    })
}

async fn stop(members: impl IntoIterator<Item = Member>) {
    for member in members {
        member.node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_that_is_stuck_at_the_old_ip_completes_when_the_node_introduces_itself() {
    let network = Arc::default();
    let [first, moved] = cluster(["current", "stale"], &network).await;
    let stuck = tokio::spawn(first.vote(2));
    soon("the attempt at the old address", network.dialled_old_ip.notified()).await;
    moved.introduce();
    assert_eq!(stuck.await.unwrap(), Ok(echoed(b"vote")));
    stop([first, moved]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_join_request_ends_the_backoff_for_a_name_that_dns_does_not_know() {
    let [first, new] = cluster(["current", "unknown"], &Arc::default()).await;
    assert!(matches!(first.vote(2).await, Err(TransportError::NotConnected { .. })));
    let caller = NodeIdentity::joining(identity(2).incarnation);
    let addresses = NodeAddresses::new(&new.options.listens_at, "").unwrap();
    let request = JoinRequest { caller, addresses, feature_level: FEATURE_LEVEL, roles: Default::default() };
    // The member has no join handler, but it has authenticated the request.
    join(&first.options.listens_at, &request, new.options.clone(), &Env::system(), TIMEOUT).await.unwrap_err();
    assert_eq!(first.vote(2).await, Ok(echoed(b"vote")));
    stop([first, new]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_moved_nodes_find_each_other_through_a_third() {
    let [first, second, third] = cluster(["current", "stale", "slow"], &Arc::default()).await;
    assert_eq!(second.vote(1).await, Ok(echoed(b"vote")));
    third.introduce();
    assert_eq!(third.vote(2).await, Ok(echoed(b"vote")));
    assert_eq!(second.vote(3).await, Ok(echoed(b"vote")));
    stop([first, second, third]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_node_at_the_source_address_receives_no_call() {
    let [first, second, third] = cluster(["current", "unknown", "current"], &Arc::default()).await;
    // As behind NAT: node 2's source address, with its advertised port, leads to node 3.
    let behind_nat = third.options.listens_at.replace("current", "unknown");
    let advertised = [first.options.listens_at.clone(), behind_nat.clone(), third.options.listens_at.clone()];
    first.view.publish(view_of(&advertised));
    let addresses = NodeAddresses::new(&behind_nat, "").unwrap();
    let request =
        JoinRequest { caller: identity(2), addresses, feature_level: FEATURE_LEVEL, roles: Default::default() };
    join(&advertised[0], &request, second.options.clone(), &Env::system(), TIMEOUT).await.unwrap_err();
    assert!(matches!(first.vote(2).await, Err(TransportError::NotConnected { .. })));
    stop([first, second, third]).await;
}
