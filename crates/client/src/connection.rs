//! One HTTP/2 connection to one endpoint. It signs every call.

mod lookup;
mod socket;
mod target;

pub(crate) use target::Target;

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
use crate::{ClientConfig, Credentials, Error, sts};
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use parking_lot::Mutex;
use socket::Connector;
use std::convert::Infallible;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Once, OnceLock};
use std::task::{Context, Poll};
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::body::Body;
use tonic::transport::Channel;
use tonic::transport::channel::ResponseFuture;
use tower_service::Service;

/// A response holds up to 10 MiB of records.
pub(crate) const MESSAGE_BYTES_MAX: usize = 16 << 20;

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
    pub probes: Arc<OnceLock<Channel>>,
    received_bytes: Arc<AtomicUsize>,
    pub renewal: Once,
    /// A renewal takes over that of the connection that it replaces. Otherwise its address is unique.
    pub lineage: Mutex<Arc<()>>,
    /// Cancelled once long calls should move to a newer connection, or when this one is dropped.
    pub replaced: CancellationToken,
    pub crawl_watch: Once,
    /// Cancelled once reads should leave this connection, because it delivers almost nothing.
    pub crawling: CancellationToken,
}

impl Identity {
    /// Whether the two are one connection, or renewals of one.
    pub fn is_related(&self, other: &Identity) -> bool {
        let lineage = Arc::clone(&self.lineage.lock());
        Arc::ptr_eq(&lineage, &other.lineage.lock())
    }

    /// The bytes that its sockets have read. The count wraps.
    pub fn received_bytes(&self) -> usize {
        self.received_bytes.load(Ordering::Relaxed)
    }
}

impl Drop for Identity {
    fn drop(&mut self) {
        self.replaced.cancel();
    }
}

impl Connection {
    pub(crate) async fn open(target: &Target, index: usize, config: &Arc<ClientConfig>) -> Result<Self, String> {
        let endpoint = target.endpoint(config);
        let probes = Arc::new(OnceLock::new());
        let lookup = target.lookup.clone();
        let resolved = Some(lookup.addresses().await?);
        let connect_timeout = config.connect_timeout;
        let received_bytes = Arc::default();
        let connector = Connector {
            probes: Arc::downgrade(&probes),
            lookup,
            resolved,
            connect_timeout,
            received_bytes: Arc::clone(&received_bytes),
        };

        let connected = tokio::time::timeout(connect_timeout, endpoint.connect_with_connector(connector)).await;
        let connected = connected.map_err(|_| format!("no response in {:?}", config.connect_timeout))?;
        let channel = connected.map_err(|error| root_cause(&error))?;

        let host = endpoint.uri().authority().map(ToString::to_string).unwrap_or_default();
        probes.get_or_init(|| channel.clone());
        let identity = Identity {
            index,
            host,
            config: Arc::clone(config),
            probes,
            received_bytes,
            renewal: Once::new(),
            lineage: Mutex::default(),
            replaced: CancellationToken::new(),
            crawl_watch: Once::new(),
            crawling: CancellationToken::new(),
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
