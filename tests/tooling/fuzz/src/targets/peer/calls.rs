//! Arbitrary calls from a peer, as the called node decodes them.

use super::world::{BothNodes, CALLEE, CALLER, SPLIT_CALL, caller, greeting, identity, network};
use crate::input::Input;
use crate::nodes::{NodeCall, Nodes};
use crate::time;
use crate::wire::{Client, framed};
use anabranch_cluster::{
    JoinNode, MetadataNode, NodeError, NodeIdentity, PeerLinks, PeerOptions, PeerServer, PeerServices, Role,
    SharedSecret, StorageNode, join,
};
use anabranch_consensus::{MessageKind, Replica, ReplicaError, ReplicaResponses};
use anabranch_runtime::{Env, OnFailure};
use anabranch_types::{GroupId, Incarnation, NodeId, ReplicaId, Timestamp};
use bytes::Bytes;
use futures::future::{BoxFuture, ready};
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

/// The timeout of a join.
const JOIN_MAX: Duration = Duration::from_secs(5);

const METHODS: [&str; 21] = [
    "/anabranch.peer.v1.StorageCalls/Put",
    "/anabranch.peer.v1.StorageCalls/Read",
    "/anabranch.peer.v1.StorageCalls/Locate",
    "/anabranch.peer.v1.StorageCalls/CreateShards",
    "/anabranch.peer.v1.StorageCalls/DropStream",
    "/anabranch.peer.v1.StorageCalls/TransferLeader",
    "/anabranch.peer.v1.StorageCalls/StateHash",
    "/anabranch.peer.v1.StorageCalls/Report",
    "/anabranch.peer.v1.MetadataCalls/CreateStream",
    "/anabranch.peer.v1.MetadataCalls/Unknown",
    "/anabranch.peer.v1.MetadataCalls/Propose",
    "/anabranch.peer.v1.MetadataCalls/Version",
    "/anabranch.peer.v1.ReplicaMessages/Ask",
    "/anabranch.peer.v1.ReplicaAppends/Append",
    "/anabranch.peer.v1.ReplicaSnapshots/Fetch",
    JOIN,
    "/anabranch.peer.v1.StorageCalls/Seal",
    "/anabranch.peer.v1.StorageCalls/SetRetention",
    "/anabranch.peer.v1.StorageCalls/Loads",
    "/anabranch.peer.v1.StorageCalls/WallTimes",
    GREET,
];
const SPLIT: &str = "/anabranch.peer.v1.StorageCalls/Split";
const GREET: &str = "/anabranch.peer.v1.Greeting/Greet";
const JOIN: &str = "/anabranch.peer.v1.Joining/Join";

/// Replica 2 of group 1, which echoes its requests.
struct Echo;

impl Replica for Echo {
    fn group(&self) -> GroupId {
        GroupId(1)
    }

    fn replica(&self) -> ReplicaId {
        ReplicaId(2)
    }

    fn handle(&self, _: MessageKind, body: Bytes) -> BoxFuture<'static, Result<Bytes, ReplicaError>> {
        ready(Ok(body)).boxed()
    }

    fn append(&self, messages: BoxStream<'static, Bytes>) -> ReplicaResponses {
        messages.map(Ok).boxed()
    }

    fn fetch(&self, request: Bytes) -> BoxFuture<'static, Result<Bytes, ReplicaError>> {
        ready(Ok(request)).boxed()
    }
}

/// Every call ends with a status. A decoded request and its response survive a round trip through our own client. A
/// caller without the secret never reaches a role.
pub fn calls(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let path = match input.byte() {
        SPLIT_CALL => SPLIT,
        method => METHODS[usize::from(method) % METHODS.len()],
    };
    let (kind, script) = (input.byte() % 8, input.short());
    let header = if kind < 2 { Some(input.short()) } else { None };
    let body = framed(input.rest());
    time::run(async {
        let nodes = Arc::new(Nodes::scripted(script));
        let (network, listener) = network();
        let mut options = network.options();
        if kind == 0 {
            options.secret = Some(SharedSecret::new(b"an unguessable secret").expect("it is long enough"));
        }
        let env = Env::simulated(Timestamp::EPOCH, 1);
        let server = PeerServer::new(identity(CALLEE), served(&nodes), Arc::new(BothNodes), options, env.clone());
        env.tasks.spawn("listener", OnFailure::Log, Arc::new(server).serve(listener));
        let mut client = Client::over(network.open()).await;
        let (name, of_node) = match path {
            GREET => ("anabranch-greeting-bin", greeting(NodeId(0), &[])),
            JOIN => ("anabranch-caller-bin", caller(NodeIdentity::joining(Incarnation(7)), NodeId(0))),
            _ => ("anabranch-caller-bin", caller(identity(CALLER), CALLEE)),
        };
        let header = header.unwrap_or(of_node.as_bytes());
        let Some(reply) = client.call(path, &[(name, header)], body).await else { return };
        assert!(kind > 0 || reply.status > 0, "{path}: a caller without the secret succeeded");
        let (calls, response) = (nodes.take_calls(), nodes.last_response());
        assert!(calls.len() <= 1 && (kind > 0 || calls.is_empty()), "{path}: {calls:?}");
        if let Some(call) = calls.into_iter().next() {
            let again = repeat(&call, network.options(), &env).await;
            assert_eq!(again.as_ref().unwrap_or(&response), &response, "the response to {call:?}");
            assert_eq!(format!("{:?}", nodes.take_calls()), format!("{:?}", [call]));
        }
        env.tasks.shutdown(Duration::from_secs(60)).await.expect("all tasks end");
    });
}

fn served(nodes: &Arc<Nodes>) -> PeerServices {
    let served = PeerServices {
        storage: Role::of(nodes.clone() as Arc<dyn StorageNode>),
        metadata: Role::of(nodes.clone() as Arc<dyn MetadataNode>),
        joining: Role::of(nodes.clone() as Arc<dyn JoinNode>),
        ..PeerServices::default()
    };
    served.replicas.insert(Arc::new(Echo));
    served
}

fn shown<T: Debug>(result: Result<T, NodeError>) -> String {
    format!("{result:?}")
}

/// Repeats the request over node 1's links. Returns the response in debug format, or `None` for a failed join.
async fn repeat(call: &NodeCall, options: PeerOptions, env: &Env) -> Option<String> {
    let links = PeerLinks::new(identity(CALLER), Arc::new(BothNodes), options.clone(), env.clone());
    let (storage, metadata) = (links.storage(CALLEE), links.metadata(CALLEE));
    Some(match call.clone() {
        NodeCall::Put(request, attempt) => shown(storage.put(request, attempt).await),
        NodeCall::Read(request) => shown(storage.read(request).await),
        NodeCall::Locate(group, shard, start) => shown(storage.locate(group, shard, start).await),
        NodeCall::Create(group, new) => shown(storage.create_shards(group, new).await),
        NodeCall::Seal(group, stream, shards) => shown(storage.seal(group, stream, shards).await),
        NodeCall::Drop(group, stream) => shown(storage.drop_stream(group, stream).await),
        NodeCall::Retain(group, new) => shown(storage.set_retention(group, new).await),
        NodeCall::Loads(group, streams) => shown(storage.loads(group, streams).await),
        NodeCall::Split(group, call) => shown(storage.split(group, call).await),
        NodeCall::Transfer(group, to) => shown(storage.transfer_leader(group, to).await),
        NodeCall::Hash(group) => shown(storage.state_hash(group).await),
        NodeCall::Report => shown(storage.report().await),
        NodeCall::Time => shown(storage.wall_times().await),
        NodeCall::CreateStream(request, account, name, shards) => {
            shown(metadata.create_stream(request, account, name, shards).await)
        }
        NodeCall::DeleteStream(account, name) => shown(metadata.delete_stream(account, name).await),
        NodeCall::Propose(command) => shown(metadata.propose(command).await),
        NodeCall::Version => shown(metadata.version().await),
        NodeCall::Join(request) => match join("node:1", &request, options, env, JOIN_MAX).await {
            Ok(reply) => shown(Ok(reply)),
            // A join error is converted to a message, so it does not round-trip.
            Err(_) => return None,
        },
    })
}
