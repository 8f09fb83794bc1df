//! The server's configuration.

use crate::admin::AdminRoutes;
use crate::endpoints::EndpointRoutes;
use crate::pages::Pages;
use crate::sigv4::Verification;
use anabranch_memory::MemoryBudget;
use anabranch_runtime::{BUFFER_DRAIN_MAX, TRANSFER_BYTES_PER_SECOND_MIN};
use anabranch_types::{AccountId, Region};
use std::time::Duration;

/// The default memory budget.
const MEMORY_BYTES: usize = 256 << 20;

/// The configuration of an [`HttpServer`](crate::HttpServer).
#[derive(Debug, Clone)]
pub struct HttpOptions {
    /// The account that is served. It appears in ARNs.
    pub account: AccountId,
    /// The only region that signatures may be scoped to. `None` accepts all regions.
    pub region: Option<Region>,
    /// How strictly signatures are checked.
    pub verification: Verification,
    /// The browser origins (`http://HOST:PORT`) that may call a node that accepts any credentials. Origins on this
    /// host always may. A node that verifies signatures allows all origins.
    pub allowed_origins: Vec<String>,
    /// Whether plaintext connections serve only the health probes and metrics, and `/status` has no redacted form.
    pub require_tls: bool,
    /// The health, status and metrics endpoints.
    pub endpoints: EndpointRoutes,
    pub admin_routes: AdminRoutes,
    /// The files of the web console.
    pub pages: Option<Pages>,
    pub limits: HttpLimits,
    /// The budget for all requests and responses (D16).
    pub memory: MemoryBudget,
    pub timeouts: HttpTimeouts,
}

impl HttpOptions {
    /// Creates options with the default limits, no endpoints and no admin routes.
    pub fn new(account: AccountId, verification: Verification) -> Self {
        HttpOptions {
            account,
            region: None,
            verification,
            allowed_origins: Vec::new(),
            require_tls: false,
            endpoints: EndpointRoutes::none(),
            admin_routes: AdminRoutes::none(),
            pages: None,
            limits: HttpLimits::default(),
            memory: MemoryBudget::new(MEMORY_BYTES),
            timeouts: HttpTimeouts::default(),
        }
    }
}

#[derive(Debug, Clone)]
pub struct HttpLimits {
    /// The largest request body, compressed or not. The default of 16 MiB fits 10 MiB of records in JSON.
    pub body_bytes_max: usize,
    /// The largest request head, including its path and query.
    pub header_bytes_max: u32,
    /// The most connections across all listeners. At the limit, a new connection replaces another.
    pub connections_max: usize,
    /// The most open requests on one HTTP/2 connection.
    pub concurrent_streams_max: u32,
    /// The flow-control window of an HTTP/2 stream.
    pub stream_window_bytes: u32,
    /// The most HTTP/2 requests that wait for memory. Each can hold a window of unread bytes.
    pub waiting_bodies_max: usize,
    /// The flow-control window of an HTTP/2 connection. It must exceed the windows of the requests that may wait, or they
    /// would block the streams whose turn it is.
    pub connection_window_bytes: u32,
}

impl Default for HttpLimits {
    fn default() -> Self {
        HttpLimits {
            body_bytes_max: 16 << 20,
            header_bytes_max: 16 << 10,
            connections_max: 10_000,
            concurrent_streams_max: 256,
            stream_window_bytes: 1 << 20,
            waiting_bodies_max: 64,
            connection_window_bytes: 68 << 20,
        }
    }
}

#[derive(Debug, Clone)]
pub struct HttpTimeouts {
    pub handshake: Duration,
    /// The time from the start of a connection to its first complete request head. A later HTTP/1.1 head gets the same
    /// time from its first byte. A violation is detected within twice this time.
    pub header_read: Duration,
    /// A connection with no open request and nothing to write is closed after this time. The default exceeds the 60 s
    /// for which AWS SDKs pool a connection.
    pub idle: Duration,
    /// The longest time before a client is made to reconnect. Its open requests finish first. `None` sets no limit.
    pub lifetime_max: Option<Duration>,
    /// The time that a body gets before [`HttpTimeouts::body_bytes_per_second_min`] applies.
    pub body_grace: Duration,
    /// A body that arrives more slowly is rejected.
    pub body_bytes_per_second_min: u32,
    /// The time that a service gets for a call. It sets the request's deadline. The default is below the read timeout
    /// of the SDKs (60 s in boto3).
    pub request: Duration,
    /// The interval of pings on an HTTP/2 connection.
    pub ping_interval: Duration,
    /// A connection is closed if a ping gets no reply within this time. The ping may queue behind a response.
    pub ping_timeout: Duration,
    /// The time that open requests get once the node is stopping.
    pub drain: Duration,
}

impl Default for HttpTimeouts {
    fn default() -> Self {
        HttpTimeouts {
            handshake: Duration::from_secs(5),
            header_read: Duration::from_secs(10),
            idle: Duration::from_secs(90),
            lifetime_max: None,
            body_grace: Duration::from_secs(10),
            body_bytes_per_second_min: TRANSFER_BYTES_PER_SECOND_MIN,
            request: Duration::from_secs(30),
            ping_interval: Duration::from_secs(30),
            ping_timeout: Duration::from_secs(20) + BUFFER_DRAIN_MAX,
            drain: Duration::from_secs(20),
        }
    }
}
