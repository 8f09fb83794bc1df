//! Arbitrary responses from a peer, as the calling node decodes them.
#![allow(clippy::disallowed_methods, reason = "the called node's end of a connection is a task of its target")]

use super::world::{BothNodes, CALLEE, CALLER, Network, SPLIT_CALL, answerer, greeting, identity, network};
use crate::input::Input;
use crate::time;
use crate::wire::framed;
use anabranch_catalog::NodeAddresses;
use anabranch_cluster::{
    Attempt, JoinRequest, MetadataNode, NodeIdentity, PeerLinks, PeerOptions, PutItem, PutRecordIn, PutRequest,
    ReadRequest, ReadStart, RemoteStorage, ShardKey, SharedSecret, SplitCall, StorageNode, join,
};
use anabranch_consensus::{AppendMessage, MessageKind, Peer, Transport};
use anabranch_runtime::Env;
use anabranch_types::{
    AccountId, Counter, GroupId, HashKey, Incarnation, PartitionKey, ReplicaId, RequestId, ShardId, StreamName,
    StreamUid, Timestamp,
};
use bytes::Bytes;
use futures::StreamExt;
use http::{HeaderMap, HeaderValue, Response};
use http_body_util::{BodyExt, Full};
use hyper::server::conn::http2::Builder;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use std::convert::Infallible;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::DuplexStream;

const TIMEOUT: Duration = Duration::from_secs(5);

/// The response of the fake peer to every call.
#[derive(Clone)]
struct FakeResponse {
    body: Bytes,
    /// Its identity header.
    answerer: HeaderValue,
    /// Its greeting header.
    greeting: HeaderValue,
    status: Option<HeaderValue>,
    /// The details of a status.
    details: Option<HeaderValue>,
    /// Whether the status comes before the body.
    status_first: bool,
}

async fn serve_fake(io: DuplexStream, fake: FakeResponse) {
    let service = service_fn(move |_| {
        let fake = fake.clone();
        async move {
            let (mut headers, mut trailers) = (HeaderMap::new(), HeaderMap::new());
            let texts = [("grpc-status", fake.status), ("grpc-status-details-bin", fake.details)];
            let status = if fake.status_first { &mut headers } else { &mut trailers };
            for (name, value) in texts {
                value.map(|value| status.insert(name, value));
            }
            let body = Full::new(fake.body).with_trailers(async { Some(Ok::<_, Infallible>(trailers)) });
            let mut response = Response::new(body);
            *response.headers_mut() = headers;
            response.headers_mut().insert("content-type", HeaderValue::from_static("application/grpc"));
            response.headers_mut().insert("anabranch-greeting-bin", fake.greeting);
            response.headers_mut().insert("anabranch-answerer-bin", fake.answerer);
            Ok::<_, Infallible>(response)
        }
    });
    // This ends when the caller disconnects or the connection fails.
    drop(Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(io), service).await);
}

/// Returns a network on which every connection gets this response.
fn responding_with(fake: FakeResponse) -> Network {
    let (network, mut listener) = network();
    tokio::spawn(async move {
        while let Some(io) = listener.0.recv().await {
            tokio::spawn(serve_fake(io, fake.clone()));
        }
    });
    network
}

fn secret() -> SharedSecret {
    SharedSecret::new(b"an unguessable secret").expect("it is long enough")
}

/// Any response decodes to a valid reply or an error, and partition keys are UTF-8. If the caller has a secret that the
/// peer does not know, it is always an error.
pub fn responses(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let call = input.byte();
    let flags = input.byte();
    let answerer = if flags & 1 == 0 { Some(answerer().into_bytes()) } else { None };
    let answerer = answerer.unwrap_or_else(|| input.short().to_vec());
    let status = if flags & 2 == 0 { Some(HeaderValue::from_static("0")) } else { text(input.short()) };
    let details = if flags & 4 == 0 { None } else { text(input.short()) };
    let Ok(answerer) = HeaderValue::try_from(answerer) else { return };
    let rest = input.rest();
    // A well-formed greeting with an arbitrary authentication tag.
    let greeting = if flags & 1 == 0 { text(greeting(CALLEE, rest).as_bytes()) } else { None };
    let greeting = greeting.unwrap_or_else(|| answerer.clone());
    let body = if flags & 8 == 0 { framed(rest) } else { Bytes::copy_from_slice(rest) };
    time::run(async {
        let network =
            responding_with(FakeResponse { body, answerer, greeting, status, details, status_first: flags & 32 != 0 });
        let secret = (flags & 16 != 0).then(secret);
        let is_secret = secret.is_some();
        let succeeded = make_call(call, PeerOptions { secret, ..network.options() }).await;
        assert!(!(is_secret && succeeded), "call {call} succeeded although the peer does not know the secret");
    });
}

fn text(bytes: &[u8]) -> Option<HeaderValue> {
    HeaderValue::from_bytes(bytes).ok()
}

/// Makes one call, which must terminate. Returns whether it succeeded.
async fn make_call(call: u8, options: PeerOptions) -> bool {
    let env = Env::simulated(Timestamp::EPOCH, 1);
    let links = PeerLinks::new(identity(CALLER), Arc::new(BothNodes), options.clone(), env.clone());
    let (storage, metadata, group) = (links.storage(CALLEE), links.metadata(CALLEE), GroupId(1));
    let shard = ShardKey { stream: StreamUid(1), shard: ShardId(1) };
    let succeeded = match call % 15 {
        _ if call == SPLIT_CALL => storage.split(group, SplitCall::Run(GroupId(2))).await.is_ok(),
        0 => storage.put(Arc::new(put(shard)), Attempt::First).await.is_ok(),
        1 => read(&storage, shard).await,
        2 => storage.locate(group, shard, ReadStart::Latest).await.is_ok(),
        3 => storage.drop_stream(group, shard.stream).await.is_ok(),
        4 => storage.state_hash(group).await.is_ok(),
        5 => storage.report().await.is_ok(),
        6 => metadata.create_stream(RequestId(1), AccountId::DEFAULT, name(), NonZeroU32::MIN).await.is_ok(),
        7 | 8 => metadata.propose(Bytes::new()).await.is_ok(),
        9 => metadata.version().await.is_ok(),
        10 => {
            let addresses = NodeAddresses::new("a:1", "a:2").expect("two addresses");
            let request = JoinRequest {
                caller: NodeIdentity::joining(Incarnation(7)),
                addresses,
                feature_level: 1,
                roles: Default::default(),
            };
            join("node:1", &request, options, &env, TIMEOUT).await.is_ok()
        }
        14 => storage.seal(group, shard.stream, Arc::new([shard.shard])).await.is_ok(),
        call => carry(call, &links).await,
    };
    env.tasks.shutdown(TIMEOUT).await.expect("all tasks end");
    succeeded
}

fn name() -> StreamName {
    StreamName::new("orders").expect("a name")
}

fn put(shard: ShardKey) -> PutRequest {
    let record = PutRecordIn {
        hash_key: HashKey::MIN,
        partition_key: Some(PartitionKey::new("key".to_owned()).expect("a key")),
        data: Bytes::new(),
    };
    let items = vec![PutItem { shard, records: [record].into_iter().collect(), ids: Vec::new() }];
    PutRequest { group: GroupId(1), request_id: RequestId(1), issued: Timestamp::EPOCH, items, routed_by: None }
}

async fn read(storage: &RemoteStorage, shard: ShardKey) -> bool {
    let (from, wait_max) = (Counter::ZERO, Duration::ZERO);
    let (group, records_max, bytes_max) = (GroupId(1), 9, 99);
    let (subscription, attempt) = (None, Attempt::First);
    let request =
        ReadRequest { group, shard, from, records_max, bytes_max, wait_max, subscription, attempt, confirmation: None };
    let Ok(reply) = storage.read(request).await else { return false };
    let Ok(records) = reply.records.clone().into_records().map(Vec::from_iter) else { return false };
    let keys = records.iter().filter_map(|record| record.partition_key.as_deref());
    let texts = keys.map(std::str::from_utf8).all(|key| key.is_ok());
    assert!(texts, "keys are UTF-8: {reply:?}");
    true
}

/// Makes one of the consensus calls.
async fn carry(call: u8, links: &PeerLinks) -> bool {
    let to = Peer { group: GroupId(1), replica: ReplicaId(2), node: CALLEE };
    match call {
        11 => links.request(to, MessageKind::Vote, Bytes::new(), TIMEOUT).await.is_ok(),
        12 => links.fetch(to, Bytes::new(), TIMEOUT).await.is_ok(),
        _ => {
            let messages = futures::stream::iter([AppendMessage::new(Bytes::new(), Vec::new())]).boxed();
            let Ok(replies) = links.append(to, messages, TIMEOUT).await else { return false };
            let replies: Vec<_> = replies.collect().await;
            let errors = replies.iter().filter(|result| result.is_err()).count();
            assert!(errors <= 1, "a stream ends with its first error: {replies:?}");
            true
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_without_the_secret_is_rejected_for_its_authentication_tag() {
        let answerer = text(answerer().as_bytes()).expect("base64");
        let greeting = text(greeting(CALLEE, b"guessed").as_bytes()).expect("base64");
        let (body, status) = (framed(&[]), text(b"0"));
        let fake = FakeResponse { body, answerer, greeting, status, details: None, status_first: false };
        let result = time::run(async {
            let options = PeerOptions { secret: Some(secret()), ..responding_with(fake).options() };
            let env = Env::simulated(Timestamp::EPOCH, 1);
            let links = PeerLinks::new(identity(CALLER), Arc::new(BothNodes), options, env.clone());
            let to = Peer { group: GroupId(1), replica: ReplicaId(2), node: CALLEE };
            let result = links.request(to, MessageKind::Vote, Bytes::new(), TIMEOUT).await;
            env.tasks.shutdown(TIMEOUT).await.expect("all tasks end");
            result
        });
        let error = result.expect_err("the peer does not know the secret").to_string();
        assert!(error.contains("rejected (secret)"), "{error}");
    }
}
