//! The HTTP server that all client APIs share.
//!
//! It accepts connections, terminates TLS, serves HTTP/1.1 and HTTP/2, enforces the limits on
//! connections, time and memory, verifies SigV4 and decompresses gzip. It routes each request to one of:
//!
//! - an [`Http2Protocol`] such as gRPC, which reads and authenticates its own requests;
//! - an [`EndpointRoutes`] path: a `GET` or `HEAD` for health, status or metrics;
//! - [`Pages`]: the files of the web console;
//! - an [`AdminRoutes`] path: an operator's signed `POST`;
//! - a [`Service`] such as Kinesis, chosen by the service name in the signature.
//!
//! It does not parse request bodies, render AWS errors or authorize callers.
//!
//! Start with `server.rs`, then follow a request through `request.rs`. To add an AWS service,
//! implement [`Service`] and pass it to [`HttpServer::with_service`].

mod admin;
mod backend;
mod body;
mod connection;
mod cors;
mod dates;
mod endpoints;
mod gzip;
mod metrics;
mod missing_service;
mod options;
mod outage;
mod pages;
mod pieces;
mod protocol;
mod request;
mod require_tls;
mod response;
mod server;
mod service;
mod sigv4;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
mod text;
mod tls;
mod trace;
mod unauthenticated;
mod writer_id;

pub use admin::{AdminHandler, AdminRoutes, BACKUP_PATH, admin_error};
pub use backend::Backend;
pub use connection::{ConnectionMemory, Listener};
pub use endpoints::{EndpointFuture, EndpointResponse, EndpointRoutes, Visibility};
pub use gzip::{GzipError, gunzip, is_gzip};
pub use metrics::describe as describe_metrics;
pub use options::{HttpLimits, HttpOptions, HttpTimeouts};
pub use outage::Outage;
pub use pages::Pages;
pub use pieces::Pieces;
pub use protocol::{ConnectionContext, Http2Protocol, ProtocolBody, ProtocolFuture};
pub use response::{BufferedBody, ResponseBody, StreamingBody};
pub use server::HttpServer;
pub use service::{Call, OperationInfo, Rejection, Reply, ReplyFuture, Service, transfer_grace};
pub use sigv4::{Credentials, SecretKey, Signer, Verification, Verifier};
pub use text::shortened;
pub use tls::{
    InvalidTlsName, TlsError, TlsIdentity, TlsName, read_authorities, read_certificates, read_key, report_expiry,
};
pub use writer_id::writer_id;
