//! A new node is admitted by the secret alone, and may only send join requests.

use crate::fakes::Script;
use crate::net::{Book, Node, TIMEOUT};
use anabranch_catalog::NodeAddresses;
use anabranch_cluster::{
    JoinReply, JoinRequest, NodeError, NodeIdentity, PeerLinks, PeerOptions, PeerServices, Role, SharedSecret,
    StorageNode, Welcome, join,
};
use anabranch_runtime::Env;
use anabranch_types::{ClusterId, Incarnation, NodeId, ReplicaId};
use std::sync::Arc;

fn options(secret: &str) -> PeerOptions {
    PeerOptions { secret: Some(SharedSecret::new(secret.as_bytes()).unwrap()), ..PeerOptions::default() }
}

fn request() -> JoinRequest {
    let addresses = NodeAddresses::new("127.0.0.1:4569", "127.0.0.1:4567").unwrap();
    JoinRequest {
        caller: NodeIdentity::joining(Incarnation(77)),
        addresses,
        feature_level: 2,
        roles: anabranch_catalog::NodeRoles::from_bits(5).unwrap(),
    }
}

/// Starts a node that handles joins with `script`. Returns it and its address.
async fn member(script: Arc<Script>, secret: &str) -> (Node, String) {
    let book = Arc::new(Book::default());
    let served = PeerServices { joining: Role::of(script as _), ..PeerServices::default() };
    let node = Node::start(2, &book, served, options(secret)).await;
    let address = anabranch_cluster::Peers::peer(&*book, NodeId(2)).unwrap().address;
    (node, address)
}

const SECRET: &str = "the secret of the cluster";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_joining_node_receives_the_reply_of_the_member() {
    let script = Arc::new(Script::default());
    let (node, address) = member(script.clone(), SECRET).await;
    let env = Env::system();
    let welcome = Welcome { cluster: ClusterId(1 << 100), node: NodeId(4), metadata_replica: ReplicaId(17) };
    let rejected = JoinReply::Rejected { reason: "too old".to_owned() };
    for reply in [JoinReply::Welcome(welcome), JoinReply::NoCluster, rejected] {
        *script.joined.lock() = Ok(reply.clone());
        let received = join(&address, &request(), options(SECRET), &env, TIMEOUT).await.unwrap();
        assert_eq!(received, reply);
    }
    *script.joined.lock() = Err(NodeError::Unknown { reason: "no majority".to_owned() });
    let failed = join(&address, &request(), options(SECRET), &env, TIMEOUT).await.unwrap_err();
    assert_eq!(failed.to_string(), format!("{address}: outcome unknown: no majority"));
    assert!(script.calls.lock().iter().all(|call| *call == format!("{:?}", request())));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_the_secret_cannot_join() {
    let script = Arc::new(Script::default());
    let (node, address) = member(script.clone(), SECRET).await;
    let env = Env::system();
    for other in [options("the secret of another cluster"), PeerOptions::default()] {
        let failed = join(&address, &request(), other, &env, TIMEOUT).await.unwrap_err();
        assert!(failed.reason.contains("rejected (secret)"), "{failed}");
    }
    assert_eq!(*script.calls.lock(), Vec::<String>::new());
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_joining_node_cannot_make_other_calls() {
    let script = Arc::new(Script::default());
    let book = Arc::new(Book::default());
    let served = PeerServices { storage: Role::of(script.clone() as _), ..PeerServices::default() };
    let node = Node::start(2, &book, served, options(SECRET)).await;
    let env = Env::system();
    let links = PeerLinks::new(NodeIdentity::joining(Incarnation(77)), book, options(SECRET), env.clone());
    let rejected = links.storage(NodeId(2)).report().await.unwrap_err();
    assert!(matches!(rejected, NodeError::NotLeader { leader: None, .. }), "{rejected}");
    assert_eq!(*script.calls.lock(), Vec::<String>::new());
    env.tasks.shutdown(TIMEOUT).await.unwrap();
    node.stop().await;
}
