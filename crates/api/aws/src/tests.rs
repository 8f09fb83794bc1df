//! Tests of the Kinesis protocol behind a real HTTP server.
#![allow(clippy::disallowed_methods, reason = "clients run as tasks of their test, and time is paused")]

mod event_streams;
mod kcl_pacing;
mod order_of_checks;

use crate::*;
use anabranch_http::testing::{ACCESS_KEY, ClientSigner, NOW, OneKey, read, unsigned};
use anabranch_http::{Backend, HttpOptions, HttpServer, HttpTimeouts, Verification};
use anabranch_runtime::Env;
use anabranch_service::testing::FakeKinesis;
use anabranch_service::{ApiError, ErrorCode, ListStreamsOutput};
use anabranch_types::{AccountId, Timestamp};
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use std::ops::Deref;
use std::sync::Arc;
use tokio::io::DuplexStream;

const ACCOUNT: &str = "000000000042";

/// A server and the backend behind it.
struct TestServer {
    http: Arc<HttpServer>,
    backend: Arc<FakeKinesis>,
}

impl Deref for TestServer {
    type Target = HttpServer;

    fn deref(&self) -> &HttpServer {
        &self.http
    }
}

fn options() -> HttpOptions {
    let account = AccountId::parse(ACCOUNT).expect("twelve digits");
    HttpOptions::new(account, Verification::Full(Arc::new(OneKey)))
}

fn fake_backend() -> Arc<FakeKinesis> {
    let fake = FakeKinesis::default();
    fake.list_streams.returns(ListStreamsOutput { streams: Vec::new(), next_token: None });
    fake.describe_stream.hang();
    fake.put_record.hang();
    fake.subscribe_to_shard.respond(|_| Err(ApiError::new(ErrorCode::ResourceInUse, "taken")));
    Arc::new(fake)
}

fn server(options: HttpOptions) -> TestServer {
    let backend = fake_backend();
    let service = KinesisService::new(Backend::ready(backend.clone()));
    TestServer { http: Arc::new(HttpServer::new(service, options, Env::simulated(NOW, 1))), backend }
}

/// Opens a connection whose other end a spawned task serves.
fn connect(server: &TestServer) -> DuplexStream {
    let (client, accepted) = tokio::io::duplex(256 << 10);
    tokio::spawn(Arc::clone(&server.http).serve_connection(accepted));
    client
}

fn signed(operation: &str, body: impl Into<Bytes>) -> Request<Full<Bytes>> {
    signed_as(Encoding::Json, operation, body)
}

fn signed_as(encoding: Encoding, operation: &str, body: impl Into<Bytes>) -> Request<Full<Bytes>> {
    ClientSigner::default().post(encoding.media_type(), &format!("Kinesis_20131202.{operation}"), body)
}
