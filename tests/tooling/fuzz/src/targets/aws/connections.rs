//! Raw bytes on a connection to the client port.
#![allow(clippy::disallowed_methods, reason = "the server's end of a connection is a task of its target")]

use super::heads::{NOW, OneKey};
use crate::input::Input;
use crate::service::{Service, account};
use crate::time;
use crate::wire::PIPE_BYTES;
use anabranch_aws_api::KinesisService;
use anabranch_grpc_api::{GrpcApi, GrpcOptions};
use anabranch_http::{HttpOptions, HttpServer, Verification};
use anabranch_runtime::Env;
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// Sends arbitrary bytes in length-prefixed chunks. The connection must close soon after the client does, and no
/// request may reach the service.
pub fn connections(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    time::run(async {
        let (env, verification) = (Env::simulated(NOW, 1), Verification::Full(Arc::new(OneKey)));
        let service = Service::scripted(&[]);
        let backend = service.backend();
        let grpc = GrpcApi::new(backend.clone(), GrpcOptions::new(account(), verification.clone()), env.clone());
        let options = HttpOptions::new(account(), verification);
        let frontend = Arc::new(HttpServer::new(KinesisService::new(backend), options, env).with_protocol(grpc));
        let (mut client, server) = tokio::io::duplex(PIPE_BYTES);
        let serving = tokio::spawn(Arc::clone(&frontend).serve_connection(server));
        while !input.is_empty() {
            // The server may already have closed the connection.
            if client.write_all(input.long()).await.is_err() {
                break;
            }
            tokio::task::yield_now().await;
        }
        drop(client.shutdown().await);
        let mut response = Vec::new();
        client.read_to_end(&mut response).await.expect("a pipe does not break");
        serving.await.expect("nothing panics");
        assert!(service.take_calls().is_empty(), "a request reached the service");
    });
}
