//! An HTTP/1.1 client, with or without TLS.
//!
//! It sends the caller's URL and headers unchanged, and adds only `Host` and the body's length. It uses no proxy by
//! default, follows no redirect, and never repeats a request that it has begun to send. Signatures and credentials rely
//! on that.

mod body;
mod ca_file;
mod pieces;
mod proxy;
#[cfg(test)]
mod tests;

pub use body::{BodyError, counted, next_chunk, read_body, read_until_close};
pub use ca_file::read_roots;
pub use hyper::body::Incoming;
pub use hyper_util::client::legacy::{Error as SendError, ResponseFuture};
pub use pieces::Pieces;
pub use proxy::Proxies;
pub use rustls::{RootCertStore, pki_types::ServerName};

use ca_file::Version;
use http::{Request, header::PROXY_AUTHORIZATION};
use hyper_rustls::{FixedServerNameResolver, HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::{Client, connect::HttpConnector};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use proxy::Connector;
use std::error::Error;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

#[derive(Debug, Clone, Default)]
pub struct HttpsOptions {
    /// Rejects `http://` URLs.
    pub requires_tls: bool,
    /// The name that certificates must have, instead of the URL's host.
    pub server_name: Option<ServerName<'static>>,
    /// When this file changes, its authorities and the system's replace the trusted ones.
    pub ca_file: Option<PathBuf>,
    /// Covers TCP's handshake, but not that of TLS. Unlimited by default.
    pub connect_timeout: Option<Duration>,
    /// How long an unused connection is kept. The default is 90 s.
    pub idle_time: Option<Duration>,
    /// The buffer of each connection, at least 8 KiB. The default is about 400 KiB.
    pub buffer_bytes_max: Option<usize>,
}

type Pool = Client<HttpsConnector<Connector>, Pieces>;

/// Keeps a pool of connections.
#[derive(Debug)]
pub struct HttpsClient {
    /// With the last version of the CA file that was read.
    pool: Mutex<(Pool, Option<Version>)>,
    options: HttpsOptions,
    proxies: Proxies,
}

impl HttpsClient {
    /// Trusts only `roots`. It does not connect.
    pub fn new(roots: RootCertStore, options: HttpsOptions) -> Self {
        Self::with_proxies(roots, options, Proxies::default())
    }

    pub fn with_proxies(roots: RootCertStore, options: HttpsOptions, proxies: Proxies) -> Self {
        let version = options.ca_file.as_deref().and_then(Version::of);
        HttpsClient { pool: Mutex::new((new_pool(roots, &options, &proxies), version)), options, proxies }
    }

    /// Resolves with the head of the response. The caller limits the time.
    pub fn send(&self, mut request: Request<impl Into<Pieces>>) -> ResponseFuture {
        if let Some(authorization) = self.proxies.authorization(request.uri()) {
            request.headers_mut().insert(PROXY_AUTHORIZATION, authorization);
        }

        let (pool, known) = &mut *self.pool.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(roots) = self.changed_roots(known) {
            *pool = new_pool(roots, &self.options, &self.proxies);
        }
        pool.request(request.map(Into::into))
    }

    /// A file that is missing or half written changes nothing.
    fn changed_roots(&self, known: &mut Option<Version>) -> Option<RootCertStore> {
        let path = self.options.ca_file.as_deref()?;
        let version = Version::of(path).filter(|version| Some(version) != known.as_ref())?;
        let mut roots = read_roots(path).ok()?;
        add_system_roots(&mut roots);
        *known = Some(version);
        Some(roots)
    }
}

fn new_pool(roots: RootCertStore, options: &HttpsOptions, proxies: &Proxies) -> Pool {
    let tls = rustls::ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .expect("the default provider supports the default versions")
        .with_root_certificates(roots)
        .with_no_client_auth();

    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    tcp.set_nodelay(true);
    tcp.set_connect_timeout(options.connect_timeout);
    let connector = HttpsConnectorBuilder::new().with_tls_config(tls);
    let mut connector = if options.requires_tls { connector.https_only() } else { connector.https_or_http() };
    if let Some(name) = options.server_name.clone() {
        connector = connector.with_server_name_resolver(FixedServerNameResolver::new(name));
    }

    let mut client = Client::builder(TokioExecutor::new());
    client.pool_timer(TokioTimer::new());
    if let Some(time) = options.idle_time {
        client.pool_idle_timeout(time);
    }
    if let Some(bytes) = options.buffer_bytes_max {
        client.http1_max_buf_size(bytes);
    }
    let connector = connector.enable_http1().wrap_connector(Connector { tcp, proxies: proxies.clone() });
    client.build(connector)
}

/// Adds the system's certificate authorities, and returns the errors of those that it could not load. It reads files.
pub fn add_system_roots(roots: &mut RootCertStore) -> Vec<rustls_native_certs::Error> {
    let found = rustls_native_certs::load_native_certs();
    roots.add_parsable_certificates(found.certs);
    found.errors
}

/// The innermost cause. The outer ones name only the step that failed, such as "client error (Connect)".
pub fn root_cause(error: &dyn Error) -> String {
    match error.source() {
        Some(source) => root_cause(source),
        None => error.to_string(),
    }
}
