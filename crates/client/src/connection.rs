//! One HTTP/2 connection to one endpoint. It signs every call.

mod socket;

use crate::error::root_cause;
use crate::proto::account_client::AccountClient;
use crate::proto::channels_client::ChannelsClient;
use crate::proto::consumer_groups_client::ConsumerGroupsClient;
use crate::proto::consumers_client::ConsumersClient;
use crate::proto::queue_records_client::QueueRecordsClient;
use crate::proto::queues_client::QueuesClient;
use crate::proto::records_client::RecordsClient;
use crate::proto::resources_client::ResourcesClient;
use crate::proto::streams_client::StreamsClient;
use crate::{ClientConfig, Credentials, Error, ErrorKind, sts};
use bytes::Bytes;
use http::{Request, Response, Uri};
use http_body_util::{BodyExt, Full};
use socket::{Connector, PING_INTERVAL};
use std::convert::Infallible;
use std::io::Read;
use std::path::Path;
use std::sync::{Arc, Once, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::body::Body;
use tonic::transport::channel::ResponseFuture;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint};
use tower_service::Service;

/// A response holds up to 10 MiB of records.
pub(crate) const MESSAGE_BYTES_MAX: usize = 16 << 20;
/// A ping can queue behind megabytes of records, so [`socket`] detects a frozen node instead.
const PING_TIMEOUT: Duration = Duration::from_secs(3600);
/// Larger than the windows of all calls together, so that a call that is not read never stalls another.
const CONNECTION_WINDOW_BYTES: u32 = 1 << 30;
/// A server writes each frame with its own system call, and the default is 16 KiB.
const FRAME_BYTES_MAX: u32 = 512 << 10;
const CA_FILE_BYTES_MAX: u64 = 4 << 20;

/// A connection to one endpoint, from [`Client::connect`](crate::Client::connect). Clones share it.
///
/// Its methods return the generated stubs. With a role, get the connection again for each call, which refreshes the
/// session.
#[derive(Debug, Clone)]
pub struct Connection {
    channel: Channel,
    pub(crate) identity: Arc<Identity>,
}

/// Allocated once per connection, so its address identifies the connection.
#[derive(Debug)]
pub(crate) struct Identity {
    /// The position in `config.endpoints`.
    pub index: usize,
    host: String,
    config: Arc<ClientConfig>,
    /// The socket sends its probes through this. It must not own the channel, or it would never close.
    _probes: Arc<OnceLock<Channel>>,
    pub renewal: Once,
    /// Cancelled once long calls should move to a newer connection, or when this one is dropped.
    pub replaced: CancellationToken,
}

impl Drop for Identity {
    fn drop(&mut self) {
        self.replaced.cancel();
    }
}

impl Connection {
    pub(crate) async fn open(endpoint: &Endpoint, index: usize, config: &Arc<ClientConfig>) -> Result<Self, String> {
        let probes = Arc::new(OnceLock::new());
        let connecting = endpoint.connect_with_connector(Connector { probes: Arc::downgrade(&probes) });
        let connected = tokio::time::timeout(config.connect_timeout, connecting).await;
        let connected = connected.map_err(|_| format!("no response in {:?}", config.connect_timeout))?;
        let channel = connected.map_err(|error| root_cause(&error))?;
        let host = endpoint.uri().authority().map(ToString::to_string).unwrap_or_default();
        probes.get_or_init(|| channel.clone());
        let identity = Identity {
            index,
            host,
            config: Arc::clone(config),
            _probes: probes,
            renewal: Once::new(),
            replaced: CancellationToken::new(),
        };
        Ok(Connection { channel, identity: Arc::new(identity) })
    }

    /// Assumes the configured role through this connection, if that is due.
    pub(crate) async fn refresh(&self) -> Result<(), Error> {
        self.identity.config.refresh(&self.identity.host, |request| post(self.channel.clone(), request)).await
    }

    /// The entry of [`ClientConfig::endpoints`] that this connection leads to.
    pub fn endpoint(&self) -> &str {
        &self.identity.config.endpoints[self.identity.index]
    }

    /// The stub of `anabranch.v1.Streams`.
    pub fn streams(&self) -> StreamsClient<Self> {
        StreamsClient::new(self.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// The stub of `anabranch.v1.Records`.
    pub fn records(&self) -> RecordsClient<Self> {
        RecordsClient::new(self.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// The stub of `anabranch.v1.ConsumerGroups`.
    pub fn groups(&self) -> ConsumerGroupsClient<Self> {
        ConsumerGroupsClient::new(self.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// The stub of `anabranch.v1.Consumers`.
    pub fn consumers(&self) -> ConsumersClient<Self> {
        ConsumersClient::new(self.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// The stub of `anabranch.v1.Queues`.
    pub fn queues(&self) -> QueuesClient<Self> {
        QueuesClient::new(self.clone())
    }

    /// The stub of `anabranch.v1.QueueRecords`.
    pub fn queue_records(&self) -> QueueRecordsClient<Self> {
        QueueRecordsClient::new(self.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// The stub of `anabranch.v1.Channels`.
    pub fn channels(&self) -> ChannelsClient<Self> {
        ChannelsClient::new(self.clone())
    }

    /// The stub of `anabranch.v1.Resources`.
    pub fn resources(&self) -> ResourcesClient<Self> {
        ResourcesClient::new(self.clone())
    }

    /// The stub of `anabranch.v1.Account`.
    pub fn account(&self) -> AccountClient<Self> {
        AccountClient::new(self.clone())
    }

    /// Sends a request whose gRPC headers and framing are the caller's, and returns the raw response.
    ///
    /// It is signed by [`ClientConfig::sign`].
    ///
    /// # Errors
    /// If the connection fails. The call's status is in the response.
    pub async fn send<B>(&self, request: Request<B>) -> Result<Response<Body>, Error>
    where
        B: tonic::codegen::Body<Data = Bytes, Error = Infallible> + Send + 'static,
    {
        let failed = |error: tonic::transport::Error| Error::from(Status::from_error(error.into()));
        let mut connection = self.clone();
        std::future::poll_fn(|context| connection.poll_ready(context)).await.map_err(failed)?;
        connection.call(request.map(Body::new)).await.map_err(failed)
    }
}

impl ClientConfig {
    /// Signs a `POST` to `host`, if there are credentials. A [`Connection`] does this by itself.
    ///
    /// The signature covers the body only if the request has its hash in the header `x-amz-content-sha256`.
    ///
    /// # Panics
    /// If [`Client::new`](crate::Client::new) would reject the access key or the region.
    pub fn sign<B>(&self, host: &str, request: &mut Request<B>) {
        if let Some(key) = self.credentials.as_ref().and_then(Credentials::key) {
            key.sign(host, &self.region, "kinesis", request);
        }
    }
}

impl Service<Request<Body>> for Connection {
    type Response = Response<Body>;
    type Error = tonic::transport::Error;
    type Future = ResponseFuture;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.channel.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        self.identity.config.sign(&self.identity.host, &mut request);
        self.channel.call(request)
    }
}

/// Sends a request to STS as it is.
async fn post(mut channel: Channel, request: Request<Bytes>) -> Result<Response<Bytes>, String> {
    std::future::poll_fn(|context| channel.poll_ready(context)).await.map_err(|error| root_cause(&error))?;
    let sent = channel.call(request.map(|bytes| Body::new(Full::new(bytes))));
    let (head, mut body) = sent.await.map_err(|error| root_cause(&error))?.into_parts();
    let mut bytes: Vec<u8> = Vec::new();
    while bytes.len() < sts::BYTES_MAX {
        let Some(frame) = body.frame().await else { break };
        bytes.extend_from_slice(&frame.map_err(|status| root_cause(&status))?.into_data().unwrap_or_default());
    }
    Ok(Response::from_parts(head, bytes.into()))
}

/// Checks `url` and applies the settings to it.
pub(crate) fn endpoint(url: &str, config: &ClientConfig) -> Result<Endpoint, Error> {
    let is_valid = |uri: &Uri| {
        let (host, authority) = (uri.host().unwrap_or_default(), uri.authority().map_or("", |part| part.as_str()));
        matches!(uri.scheme_str(), Some("http" | "https"))
            && !host.is_empty()
            && (authority == host || (uri.port().is_some() && !authority.contains('@')))
            && uri.path() == "/"
            && uri.query().is_none()
    };
    let uri = url.trim().parse().ok().filter(is_valid).ok_or_else(|| {
        Error::new(ErrorKind::Config, format!("the endpoint {url:?} is not http://HOST:PORT or https://HOST:PORT"))
    })?;
    let endpoint = Endpoint::from(uri)
        .http2_keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT)
        .keep_alive_while_idle(true)
        .max_frame_size(FRAME_BYTES_MAX)
        .initial_stream_window_size(config.window_bytes.clamp(1 << 16, CONNECTION_WINDOW_BYTES))
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
    if endpoint.uri().scheme_str() == Some("http") {
        return Ok(endpoint);
    }
    let host = endpoint.uri().host().unwrap_or_default().trim_matches(['[', ']']);
    let authorities = config.ca_file.as_deref().map(read_authorities).transpose()?;
    let has_authorities = authorities.is_some();
    let tls = ClientTlsConfig::new().domain_name(host).ca_certificates(authorities);
    match endpoint.clone().tls_config(tls.clone().with_native_roots()) {
        // A small container has no system roots.
        Err(_) if has_authorities => endpoint.tls_config(tls),
        result => result,
    }
    .map_err(|error| Error::new(ErrorKind::Config, format!("cannot set up TLS for {url}: {}", root_cause(&error))))
}

fn read_authorities(path: &Path) -> Result<Certificate, Error> {
    let invalid = |cause: &str| Error::new(ErrorKind::Config, format!("the CA file {}: {cause}", path.display()));
    let mut pem = Vec::new();
    let read = std::fs::File::open(path).and_then(|file| file.take(CA_FILE_BYTES_MAX + 1).read_to_end(&mut pem));
    if read.map_err(|error| invalid(&error.to_string()))? as u64 > CA_FILE_BYTES_MAX {
        return Err(invalid("it is larger than 4 MiB"));
    }
    if !String::from_utf8_lossy(&pem).contains("-----BEGIN CERTIFICATE-----") {
        return Err(invalid("it contains no certificate in PEM format"));
    }
    Ok(Certificate::from_pem(pem))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_is_a_scheme_a_host_and_a_port() {
        let config = ClientConfig::new([""]);
        for url in ["http://broker:4567", "http://broker", " http://[::1]:4567/"] {
            assert!(endpoint(url, &config).is_ok(), "{url}");
        }
        for url in
            ["", "broker:4567", "ftp://a", "http://", "http://a:x", "http://a:70000", "http://u@a:1", "http://a/b"]
        {
            assert_eq!(endpoint(url, &config).err().map(|error| error.kind()), Some(ErrorKind::Config), "{url}");
        }
    }
}
