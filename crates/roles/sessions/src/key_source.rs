//! Reads an issuer's key set from the configured file or URL. It uses no proxy and follows no redirect.

use crate::issuer::IssuerConfig;
use anabranch_https::{HttpsClient, HttpsOptions, RootCertStore, add_system_roots, read_body};
use anabranch_runtime::blocking;
use anabranch_types::read_small;
use bytes::Bytes;
use http::header::{ACCEPT, AUTHORIZATION, USER_AGENT};
use http::{Request, StatusCode};
use std::error::Error;
use std::fs::File;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const BYTES_MAX: usize = 256 << 10;
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Reads one issuer's files. A read on a hung mount cannot be cancelled, so at most one runs at a time.
#[derive(Debug, Default)]
pub(crate) struct Reader(Arc<tokio::sync::Mutex<()>>);

impl Reader {
    async fn run<T, W>(&self, work: W) -> Result<T, String>
    where
        T: Send + 'static,
        W: FnOnce() -> Result<T, String> + Send + 'static,
    {
        let hung = || format!("its files were not read in {READ_TIMEOUT:?}; check their file system");
        let guard = Arc::clone(&self.0).try_lock_owned().map_err(|_| hung())?;
        let running = blocking(move || {
            let result = work();
            drop(guard);
            result
        });
        tokio::time::timeout(READ_TIMEOUT, running).await.map_err(|_| hung())?.map_err(describe)?
    }
}

pub(crate) async fn load(config: &IssuerConfig, reader: &Reader) -> Result<Vec<u8>, String> {
    if let Some(path) = config.jwks_file.clone() {
        return reader.run(move || read(&path)).await;
    }
    let config = config.clone();
    let (client, request) = reader.run(move || prepare(&config)).await?;
    let fetched = tokio::time::timeout(FETCH_TIMEOUT, fetch(client, request)).await;
    fetched.map_err(|_| format!("no complete response in {FETCH_TIMEOUT:?}"))?
}

/// Reads the CA and the bearer token for every fetch, because Kubernetes rotates them.
fn prepare(config: &IssuerConfig) -> Result<(HttpsClient, Request<Bytes>), String> {
    let roots = if let Some(path) = &config.ca_file {
        anabranch_http::read_authorities(path).map_err(describe)?
    } else {
        let mut roots = RootCertStore::empty();
        add_system_roots(&mut roots);
        roots
    };
    let client = HttpsClient::new(roots, HttpsOptions { requires_tls: true, ..HttpsOptions::default() });
    let mut request = Request::get(config.jwks_url.as_deref().unwrap_or_default())
        .header(ACCEPT, "*/*")
        .header(USER_AGENT, "anabranch");
    if let Some(path) = &config.bearer_token_file {
        request = request.header(AUTHORIZATION, [b"Bearer ".as_slice(), read(path)?.trim_ascii()].concat());
    }
    Ok((client, request.body(Bytes::new()).map_err(describe)?))
}

async fn fetch(client: HttpsClient, request: Request<Bytes>) -> Result<Vec<u8>, String> {
    let response = client.send(request).await.map_err(describe)?;
    if response.status() != StatusCode::OK {
        return Err(format!("jwks_url returned HTTP {}", response.status()));
    }
    Ok(read_body(response.into_body(), BYTES_MAX, None).await.map_err(describe)?.into())
}

fn read(path: &Path) -> Result<Vec<u8>, String> {
    let read = File::open(path).and_then(|file| read_small(file, BYTES_MAX));
    read.map_err(|error| format!("cannot read {}: {error}", path.display()))
}

/// The error and its causes.
fn describe(error: impl Error) -> String {
    let causes = std::iter::successors(error.source(), |&cause| cause.source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}
