//! Nodes whose addresses differ from those in their stored catalogs.

use crate::fakes::{Echo, echoed, peer, serving};
use crate::net::{Node, TIMEOUT, identity};
use anabranch_catalog::{Bootstrap, Catalog, Command, FEATURE_LEVEL, NodeAddresses, RegisterNode, TokenSecret};
use anabranch_cluster::{
    ClusterView, JoinRequest, KnownPeers, NodeIdentity, PeerOptions, SharedSecret, ViewWatch, join,
};
use anabranch_consensus::{MessageKind, Peer, Transport, TransportError};
use anabranch_runtime::Env;
use anabranch_types::{NodeId, Timestamp};
use bytes::Bytes;
use std::sync::Arc;
use tokio::net::TcpListener;

fn addresses(peer: &str) -> NodeAddresses {
    NodeAddresses::new(peer, "").unwrap()
}

/// A catalog with nodes 1 and 2 at unused ports.
fn old_catalog() -> ClusterView {
    let (feature_level, now) = (FEATURE_LEVEL, Timestamp::EPOCH);
    let NodeIdentity { cluster, node, incarnation } = identity(1);
    let (at_first, token_secret) = (addresses("127.0.0.1:1"), TokenSecret::new([1; 32]));
    let founded =
        Bootstrap { cluster, node, incarnation, addresses: at_first, feature_level, data_groups: 1, token_secret, now };
    let NodeIdentity { incarnation, .. } = identity(2);
    let joined = RegisterNode { incarnation, addresses: addresses("127.0.0.1:2"), feature_level, now };
    let mut catalog = Catalog::default();
    for (index, command) in (1..).zip([founded.encode(), joined.encode()]) {
        catalog.apply(index, &command, &mut Vec::new()).expect("a command of this build");
    }
    ClusterView { map: catalog.shard_map(), keys: None, feature_level }
}

/// Starts a node at a new address with the old catalog. Returns it and its address.
async fn moved(number: u64, secret: &SharedSecret) -> (Node, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let listens_at = listener.local_addr().unwrap().to_string();
    let options =
        PeerOptions { secret: Some(secret.clone()), listens_at: listens_at.clone(), ..PeerOptions::default() };
    let peers = Arc::new(KnownPeers::new(ViewWatch::new(old_catalog())));
    (Node::at(listener, number, peers, serving([Arc::new(Echo(7)) as _]), options), listens_at)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_that_have_all_moved_reconnect_after_one_announcement() {
    let secret = SharedSecret::new(b"the secret of the cluster").unwrap();
    let (first, first_at) = moved(1, &secret).await;
    let (second, second_at) = moved(2, &secret).await;
    let to_first = Peer { node: NodeId(1), ..peer(7) };
    let vote = |from: &Node, to: Peer| from.links.request(to, MessageKind::Vote, Bytes::from_static(b"vote"), TIMEOUT);
    for lost in [vote(&first, peer(7)).await, vote(&second, to_first).await] {
        assert!(matches!(lost, Err(TransportError::NotConnected { .. })), "{lost:?}");
    }

    let (caller, addresses) = (identity(2), addresses(&second_at));
    let request = JoinRequest { caller, addresses, feature_level: FEATURE_LEVEL, roles: Default::default() };
    let options = PeerOptions { secret: Some(secret), ..PeerOptions::default() };
    // The join itself fails without a catalog leader, but it announces the address.
    join(&first_at, &request, options, &Env::system(), TIMEOUT).await.unwrap_err();
    assert_eq!(vote(&first, peer(7)).await, Ok(echoed(b"vote")), "the first knows the new address");
    assert_eq!(vote(&second, to_first).await, Ok(echoed(b"vote")), "its call announced its own address");
    first.stop().await;
    second.stop().await;
}
