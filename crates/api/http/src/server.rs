//! The server's shared state, and the routing of a request by method, path and signature.

use crate::body::BodyReader;
use crate::connection::{ConnectionMemory, ConnectionSlots, ConnectionState, MalformedHeads};
use crate::cors;
use crate::missing_service::is_for_s3;
use crate::options::HttpOptions;
use crate::protocol::Http2Protocol;
use crate::response::{ResponseBody, full_body};
use crate::service::Service;
use crate::sigv4::{self, Verifier};
use anabranch_memory::{MemoryBudget, Pool};
use anabranch_runtime::{Env, PoolUnit, TaskGroup};
use bytes::Bytes;
use http::request::Parts;
use http::{Method, Request, Response};
use hyper::body::Body;
use std::sync::Once;

/// The budget for all unauthenticated request bodies. It comes out of the node's uncounted reserve (D16).
const UNAUTHENTICATED_BODY_BYTES: usize = 8 << 20;
/// What one user, or all unauthenticated clients together, may hold in unread endpoint responses, and in the heads and
/// error responses of unauthenticated requests. It comes out of the same reserve.
pub(crate) const PUBLIC_BYTES: usize = 8 << 20;

/// The HTTP server. One instance serves all listeners, and its limits apply to their sum.
///
/// Endpoints are served for as long as it accepts connections. API calls get ServiceUnavailable
/// until their service is ready, and on connections that open during a drain.
pub struct HttpServer {
    pub(crate) options: HttpOptions,
    /// Its task group runs the accept loops and the connections that open during a drain.
    pub(crate) env: Env,
    /// Its task group runs all other connections. It stops before the group of `env`, or with it.
    pub(crate) api_env: Env,
    /// Never empty. The first is the default.
    services: Vec<Box<dyn Service>>,
    pub(crate) protocol: Option<Box<dyn Http2Protocol>>,
    pub(crate) slots: ConnectionSlots,
    pub(crate) malformed_heads: MalformedHeads,
    pub(crate) verifier: Verifier,
    pub(crate) reader: BodyReader,
    /// Has its own budget, so that clients without credentials take no memory from the others.
    pub(crate) unauthenticated_reader: BodyReader,
    /// See [`PUBLIC_BYTES`]. It is separate so that request bodies cannot starve the endpoints.
    pub(crate) public_memory: MemoryBudget,
    /// Each listener watches the drain, and only the first logs it.
    pub(crate) slow_drain_logged: Once,
}

impl HttpServer {
    /// Creates a server. `default_service` also gets every request that no other route matches.
    ///
    /// Connections run in the task group of `env` and in a child of it.
    pub fn new(default_service: impl Service, options: HttpOptions, env: Env) -> Self {
        let verifier = Verifier::new(options.verification.clone(), options.region.clone());
        let reader = |memory, hashing| BodyReader::new(&options.limits, &options.timeouts, memory, hashing);
        let slots = ConnectionSlots::new(options.limits.connections_max, &env.pools);
        let public_pressure = env.pools.pressure("endpoint_memory", PoolUnit::Bytes);
        HttpServer {
            api_env: Env { tasks: env.tasks.child("calls"), ..env.clone() },
            env,
            services: vec![Box::new(default_service)],
            protocol: None,
            slots,
            malformed_heads: MalformedHeads::default(),
            reader: reader(options.memory.clone(), verifier.needs_body_hash()),
            unauthenticated_reader: reader(MemoryBudget::new(UNAUTHENTICATED_BODY_BYTES), false),
            public_memory: MemoryBudget::reporting(Pool::capacity_for(PUBLIC_BYTES), public_pressure),
            slow_drain_logged: Once::new(),
            verifier,
            options,
        }
    }

    /// Adds a service for the requests that are signed for its [`Service::signing_name`].
    #[must_use]
    pub fn with_service(mut self, service: impl Service) -> Self {
        self.services.push(Box::new(service));
        self
    }

    /// Sets the protocol that serves the HTTP/2 requests it matches, ahead of all other routes.
    #[must_use]
    pub fn with_protocol(self, protocol: impl Http2Protocol) -> Self {
        HttpServer { protocol: Some(Box::new(protocol)), ..self }
    }

    /// Changes the connection limit. Connections that are already open stay open.
    pub fn set_connections_max(&self, max: usize) {
        self.slots.set_max(max);
    }

    /// The estimated memory of the open connections, without their requests and responses.
    pub fn connection_bytes(&self) -> u64 {
        self.slots.bytes()
    }

    /// Changes the limits on [`HttpServer::connection_bytes`], and closes the connections that exceed them.
    pub fn set_connection_memory(&self, memory: ConnectionMemory) {
        self.slots.set_memory(memory);
    }

    /// The tasks that serve API calls. Shutting them down drains the server: open requests finish,
    /// new calls are rejected, and endpoints stay available.
    pub fn api_tasks(&self) -> TaskGroup {
        self.api_env.tasks.clone()
    }

    /// Serves one request without a connection. Dropping the future cancels the call and leaves its outcome unknown.
    pub async fn handle<B: Body<Data = Bytes> + Unpin>(&self, request: Request<B>) -> Response<ResponseBody> {
        self.handle_on(request, &ConnectionState::default()).await
    }

    pub(crate) async fn handle_on<B: Body<Data = Bytes> + Unpin>(
        &self,
        request: Request<B>,
        connection: &ConnectionState,
    ) -> Response<ResponseBody> {
        let (head, mut body) = request.into_parts();
        let mut response = self.route(&head, &mut body, connection).await;
        if head.method == Method::HEAD {
            // hyper omits the body only in HTTP/1.1.
            *response.body_mut() = full_body(Bytes::new());
        }
        response
    }

    async fn route<B: Body<Data = Bytes> + Unpin>(
        &self,
        head: &Parts,
        body: &mut B,
        connection: &ConnectionState,
    ) -> Response<ResponseBody> {
        if self.options.require_tls
            && let Some(rejection) = self.enforce_tls(head, body, connection).await
        {
            return rejection;
        }
        if let Some(page) = reads_own_path(head).then(|| self.page(head)).flatten() {
            let (parts, page) = page.into_parts();
            return Response::from_parts(parts, self.hold_if_unauthenticated(page, head, connection).await);
        }
        if let Some(response) = self.handle_endpoint(head, connection).await {
            return response;
        }
        let admin = if head.method == Method::POST { self.options.admin_routes.find(head.uri.path()) } else { None };
        match admin {
            Some(handler) => self.handle_admin(handler, head, body, connection).await,
            None => self.handle_aws(self.service_for(head), head, body, connection).await,
        }
    }

    /// The file that a `GET` or `HEAD` request wants, or the rejection of a browser that may not read anything.
    fn page(&self, head: &Parts) -> Option<Response<Bytes>> {
        if self.verifier.accepts_anyone() && cors::may_be_rebound(head, &self.options.allowed_origins) {
            return Some(cors::foreign_host());
        }
        self.options.pages.as_ref()?.find(head)
    }

    /// Chooses the service by the name in the signature, or by [`Service::recognizes`], or else the default.
    ///
    /// The name is not verified yet. Verification later requires the name of the service chosen here.
    fn service_for(&self, head: &Parts) -> &dyn Service {
        let name = sigv4::signing_name(head);
        let named = self.services.iter().find(|service| name.as_deref() == Some(service.signing_name()));
        let recognized = || self.services.iter().find(|service| service.recognizes(head));
        named.or_else(recognized).unwrap_or(&self.services[0]).as_ref()
    }
}

/// Whether a request may be for an endpoint or a page. The path of an S3 call is a bucket, such as `metrics`.
/// Other signatures are ignored, because a scraper or a proxy may add one.
pub(crate) fn reads_own_path(head: &Parts) -> bool {
    (head.method == Method::GET || head.method == Method::HEAD) && !is_for_s3(head)
}
