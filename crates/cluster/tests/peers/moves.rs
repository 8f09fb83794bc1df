//! Nodes that listen elsewhere than the catalogs on their disks say.

use crate::fakes::{Echo, echoed, peer, serving};
use crate::net::{Node, PATIENCE, identity};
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

/// Nodes 1 and 2, at ports where nobody listens.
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

/// A node that has moved and knows the other one by its old catalog; and where it listens now.
async fn moved(number: u64, secret: &SharedSecret) -> (Node, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let listens_at = listener.local_addr().unwrap().to_string();
    let options =
        PeerOptions { secret: Some(secret.clone()), listens_at: listens_at.clone(), ..PeerOptions::default() };
    let peers = Arc::new(KnownPeers::new(ViewWatch::new(old_catalog())));
    (Node::at(listener, number, peers, serving([Arc::new(Echo(7)) as _]), options), listens_at)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_that_have_all_moved_meet_once_one_is_told_where_another_is() {
    let secret = SharedSecret::new(b"the secret of the cluster").unwrap();
    let (first, first_at) = moved(1, &secret).await;
    let (second, second_at) = moved(2, &secret).await;
    let to_first = Peer { node: NodeId(1), ..peer(7) };
    let vote = |from: &Node, to: Peer| from.links.request(to, MessageKind::Vote, Bytes::from_static(b"vote"), PATIENCE);
    for lost in [vote(&first, peer(7)).await, vote(&second, to_first).await] {
        assert!(matches!(lost, Err(TransportError::NotConnected { .. })), "{lost:?}");
    }

    let (caller, addresses) = (identity(2), addresses(&second_at));
    let request = JoinRequest { caller, addresses, feature_level: FEATURE_LEVEL };
    let options = PeerOptions { secret: Some(secret), ..PeerOptions::default() };
    // Nothing of it is served without a catalog that has a leader.
    join(&first_at, &request, options, &Env::system(), PATIENCE).await.unwrap_err();
    assert_eq!(vote(&first, peer(7)).await, Ok(echoed(b"vote")), "it has heard where the second is");
    assert_eq!(vote(&second, to_first).await, Ok(echoed(b"vote")), "and has called it");
    first.stop().await;
    second.stop().await;
}
