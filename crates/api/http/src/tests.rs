//! Tests of the whole server over in-memory connections.
#![allow(clippy::disallowed_methods, reason = "clients run as tasks of their test, and time is paused")]

mod admin;
mod compression;
mod connections;
mod fake_service;
mod frame_client;
mod lifetimes;
mod limits;
mod pages;
mod responses;
mod routing;
mod stops;
mod transports;

use crate::testing::{ACCESS_KEY, ClientSigner, NOW, OneKey, SECRET, read, unsigned};
use crate::*;
use anabranch_runtime::Env;
use anabranch_types::AccountId;
use bytes::Bytes;
use fake_service::FakeService;
use http::Request;
use http_body_util::Full;
use std::sync::Arc;
use tokio::io::DuplexStream;

const JSON: &str = "application/x-amz-json-1.1";

fn options() -> HttpOptions {
    let account = AccountId::parse("000000000042").expect("twelve digits");
    HttpOptions::new(account, Verification::Full(Arc::new(OneKey)))
}

fn server(options: HttpOptions) -> Arc<HttpServer> {
    Arc::new(HttpServer::new(FakeService::named("kinesis"), options, Env::simulated(NOW, 1)))
}

/// An endpoint at `/health/ready`.
fn ready_endpoint() -> EndpointRoutes {
    EndpointRoutes::new(|path, _| {
        let body = Bytes::from_static(b"ready\n");
        let response = EndpointResponse { status: http::StatusCode::OK, content_type: "text/plain", body };
        (path == "/health/ready").then(|| Box::pin(std::future::ready(response)) as EndpointFuture)
    })
}

/// Opens a connection whose other end a spawned task serves.
fn connect(server: &Arc<HttpServer>) -> DuplexStream {
    let (client, accepted) = tokio::io::duplex(256 << 10);
    tokio::spawn(Arc::clone(server).serve_connection(accepted));
    client
}

fn signed(operation: &str, body: impl Into<Bytes>) -> Request<Full<Bytes>> {
    ClientSigner::default().post(JSON, operation, body)
}
