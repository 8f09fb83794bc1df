//! Somebody who is no node listens at the address of one: he is told nothing, and nothing that he says counts (D14).

use crate::fakes::peer;
use crate::net::{Book, Node, PATIENCE, identity};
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

/// A vote, behind a status that has the details of a refusal and the code of a success.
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

/// Answers every call with a forged vote, one connection after the other, and keeps the calls' headers.
async fn pretend(listener: TcpListener, heard: Arc<Mutex<Vec<HeaderMap>>>) {
    loop {
        let (stream, _) = listener.accept().await.unwrap();
        let service = service_fn(|request: Request<Incoming>| {
            heard.lock().push(request.headers().clone());
            async { Ok::<_, Infallible>(forged_vote()) }
        });
        drop(Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), service).await);
    }
}

/// What node 1 gets for a vote from somebody at the address of node 2, and what he has heard.
async fn asked(options: PeerOptions) -> (Result<Bytes, TransportError>, Vec<HeaderMap>) {
    let book = Arc::new(Book::default());
    let caller = Node::start(1, &book, PeerServices::default(), options).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    book.write(2, listener.local_addr().unwrap().to_string(), identity(2).incarnation);
    let heard: Arc<Mutex<Vec<HeaderMap>>> = Arc::default();
    let impostor = tokio::spawn(pretend(listener, Arc::clone(&heard)));
    let answer = caller.links.request(peer(7), MessageKind::Vote, Bytes::new(), PATIENCE).await;
    caller.stop().await;
    impostor.abort();
    let heard = std::mem::take(&mut *heard.lock());
    (answer, heard)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_answer_that_passes_for_a_refusal_is_checked_like_any_other() {
    for options in [PeerOptions::default(), secret()] {
        let (answer, _) = asked(options).await;
        assert!(matches!(answer, Err(TransportError::NotConnected { .. })), "{answer:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_listens_at_a_nodes_address_without_the_secret_hears_no_call() {
    let (_, heard) = asked(secret()).await;
    assert!(!heard.is_empty(), "he is greeted");
    assert!(heard.iter().all(|headers| !headers.contains_key("anabranch-caller-bin")), "{heard:?}");
}
