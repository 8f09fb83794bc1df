//! An impostor at a node's address receives no calls, and its responses are not accepted (D14).

use crate::fakes::peer;
use crate::net::{Book, Node, TIMEOUT, identity};
use anabranch_cluster::{PeerOptions, PeerServices, SharedSecret};
use anabranch_consensus::{MessageKind, Transport, TransportError};
use anabranch_proto::peer::v1 as proto;
use bytes::{BufMut, Bytes};
use http::{HeaderMap, Request, Response};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::server::conn::http2::Builder;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use parking_lot::Mutex;
use prost::Message;
use std::convert::Infallible;
use std::sync::Arc;
use tokio::net::TcpListener;
use tonic::{Code, Status};

fn secret() -> PeerOptions {
    let secret = SharedSecret::new(b"the secret of the cluster").unwrap();
    PeerOptions { secret: Some(secret), ..PeerOptions::default() }
}

/// A vote whose status has the details of a rejection and the code of a success.
fn forged_vote() -> Response<Full<Bytes>> {
    let rejection = proto::Refusal { field: proto::RefusedField::Secret.into(), text: String::new() };
    let status = Status::with_details(Code::Ok, "", rejection.encode_to_vec().into());
    let vote = proto::ask_reply::Outcome::Answer(Bytes::from_static(b"granted"));
    let reply = proto::AskReply { outcome: Some(vote) }.encode_to_vec();
    let mut framed = vec![0];
    framed.put_u32(u32::try_from(reply.len()).unwrap());
    framed.put_slice(&reply);
    status.into_http::<()>().map(|()| Full::new(Bytes::from(framed)))
}

/// Responds to every call with a forged vote, one connection at a time, and records the headers.
async fn pretend(listener: TcpListener, received: Arc<Mutex<Vec<HeaderMap>>>) {
    loop {
        let (stream, _) = listener.accept().await.unwrap();
        let service = service_fn(|request: Request<Incoming>| {
            received.lock().push(request.headers().clone());
            async { Ok::<_, Infallible>(forged_vote()) }
        });
        drop(Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), service).await);
    }
}

/// Requests a vote from an impostor at node 2's address. Returns the result and the headers it received.
async fn request_vote(options: PeerOptions) -> (Result<Bytes, TransportError>, Vec<HeaderMap>) {
    let book = Arc::new(Book::default());
    let caller = Node::start(1, &book, PeerServices::default(), options).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    book.write(2, listener.local_addr().unwrap().to_string(), identity(2).incarnation);
    let received: Arc<Mutex<Vec<HeaderMap>>> = Arc::default();
    let impostor = tokio::spawn(pretend(listener, Arc::clone(&received)));
    let result = caller.links.request(peer(7), MessageKind::Vote, Bytes::new(), TIMEOUT).await;
    caller.stop().await;
    impostor.abort();
    let received = std::mem::take(&mut *received.lock());
    (result, received)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_response_disguised_as_a_rejection_is_still_checked() {
    for options in [PeerOptions::default(), secret()] {
        let (result, _) = request_vote(options).await;
        assert!(matches!(result, Err(TransportError::NotConnected { .. })), "{result:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_listener_without_the_secret_receives_no_call() {
    let (_, received) = request_vote(secret()).await;
    assert!(!received.is_empty(), "it receives a greeting");
    assert!(received.iter().all(|headers| !headers.contains_key("anabranch-caller-bin")), "{received:?}");
}
