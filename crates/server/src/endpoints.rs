//! The health, metrics and status endpoints. They share the port of the client APIs.
//!
//! ```text
//! GET /health/startup   200 once every component has started, 503 before
//! GET /health/ready     200 while the node can serve clients, otherwise 503 with the reasons
//! GET /health/live      always 200
//! GET /metrics          Prometheus text format
//! GET /status           the node, its groups and shard placement as JSON, or 503 during startup
//! ```
//! The admin API is in [`admin`].
//!
//! This module only builds responses. Anyone can request them, so expensive responses are rendered one at a
//! time on a blocking thread and shared by all waiting clients.

pub mod admin;
mod render_cache;

pub use render_cache::Render;

use anabranch_admin_api::{NodeStatus, ProbeResult};
use anabranch_backup::BackupService;
use anabranch_http::{AdminRoutes, EndpointFuture, EndpointResponse, EndpointRoutes, Visibility};
use anabranch_operations::{Health, Operations};
use anabranch_runtime::Clock;
use bytes::Bytes;
use http::StatusCode;
use render_cache::{RenderCache, RenderFailed};
use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// How long `/status` is cached. It is slow to render with many shards.
const STATUS_FRESH_FOR: Duration = Duration::from_secs(1);

/// The endpoints of one node. Cheap to clone.
#[derive(Clone)]
pub struct Endpoints {
    health: Health,
    clock: Arc<dyn Clock>,
    metrics: RenderCache,
    /// Metrics in addition to the global registry. Set during startup.
    more_metrics: Arc<OnceLock<Render>>,
    /// Set during startup.
    status: Arc<OnceLock<StatusCaches>>,
    /// Set during startup.
    operations: Arc<OnceLock<Arc<dyn Operations>>>,
    /// Set during startup.
    backups: Arc<OnceLock<BackupService>>,
}

struct StatusCaches {
    full: RenderCache,
    redacted: RenderCache,
}

impl Endpoints {
    /// The media type of `/metrics`. Source: Prometheus, "Exposition formats", text format 0.0.4.
    pub const METRICS_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";
    /// The media type of the calls of backups.
    const BINARY_TYPE: &str = "application/octet-stream";
    /// The media type of every other endpoint.
    const JSON_TYPE: &str = "application/json";

    /// Creates endpoints that serve `health` and the output of `render_metrics`. Metrics are not cached.
    pub fn new(health: Health, render_metrics: Render, clock: Arc<dyn Clock>) -> Self {
        let more_metrics: Arc<OnceLock<Render>> = Arc::default();
        let more = Arc::clone(&more_metrics);
        let render = move || {
            let mut text = render_metrics();
            text.extend(more.get().map(|render| render()));
            text
        };
        let metrics = RenderCache::new(Arc::new(render), Arc::clone(&clock), Duration::ZERO);
        Endpoints {
            health,
            clock,
            metrics,
            more_metrics,
            status: Arc::default(),
            operations: Arc::default(),
            backups: Arc::default(),
        }
    }

    /// Appends the output of `render` to `/metrics`. Later calls are ignored.
    pub fn add_metrics(&self, render: Render) {
        let _is_first = self.more_metrics.set(render);
    }

    /// Serves the result of `report` at `/status`. Later calls are ignored.
    pub fn set_status(&self, report: impl Fn() -> NodeStatus + Clone + Send + Sync + 'static) {
        let cache = |render: Render| RenderCache::new(render, Arc::clone(&self.clock), STATUS_FRESH_FOR);
        let report_again = report.clone();
        let full = cache(Arc::new(move || report().to_json()));
        let redacted = cache(Arc::new(move || report_again().redact().to_json()));
        let _is_first = self.status.set(StatusCaches { full, redacted });
    }

    /// Serves `operations` in the admin API. Later calls are ignored.
    pub fn set_operations(&self, operations: Arc<dyn Operations>) {
        let _is_first = self.operations.set(operations);
    }

    /// Serves the calls of backups in the admin API. Later calls are ignored.
    pub fn set_backups(&self, backups: BackupService) {
        let _is_first = self.backups.set(backups);
    }

    /// Returns the admin API's routes for the HTTP server.
    pub fn calls(&self) -> AdminRoutes {
        let endpoints = self.clone();
        AdminRoutes::new(move |path| admin::find(&endpoints, path)).describing_backups(BackupService::describe_call)
    }

    /// Returns the GET routes for the HTTP server.
    pub fn local(&self) -> EndpointRoutes {
        let endpoints = self.clone();
        EndpointRoutes::new(move |path, visibility| endpoints.find(path, visibility))
    }

    /// Returns the response for `path`, or `None` if it is not an endpoint.
    pub fn find(&self, path: &str, visibility: Visibility) -> Option<EndpointFuture> {
        let endpoints = self.clone();
        Some(match path {
            "/health/startup" => ready_response(probe_response(&self.health.has_started())),
            "/health/ready" => ready_response(probe_response(&self.health.is_ready())),
            "/health/live" => ready_response(probe_response(&self.health.is_alive())),
            "/metrics" => {
                Box::pin(async move { rendered_response(Endpoints::METRICS_TYPE, endpoints.metrics.get().await) })
            }
            "/status" => Box::pin(async move { endpoints.status(visibility).await }),
            _ => return None,
        })
    }

    async fn status(&self, visibility: Visibility) -> EndpointResponse {
        let Some(caches) = self.status.get() else { return probe_response(&self.health.is_ready()) };
        let cache = match visibility {
            Visibility::Full => &caches.full,
            Visibility::Redacted => &caches.redacted,
        };
        rendered_response(Endpoints::JSON_TYPE, cache.get().await)
    }
}

impl fmt::Debug for Endpoints {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Endpoints").field("health", &self.health).finish_non_exhaustive()
    }
}

fn ready_response(response: EndpointResponse) -> EndpointFuture {
    Box::pin(std::future::ready(response))
}

fn probe_response(verdict: &ProbeResult) -> EndpointResponse {
    let status = if verdict.ok { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    let body = serde_json::to_string(verdict).expect("a probe result always serializes");
    EndpointResponse { status, content_type: Endpoints::JSON_TYPE, body: Bytes::from(body) }
}

fn rendered_response(content_type: &'static str, text: Result<Bytes, RenderFailed>) -> EndpointResponse {
    match text {
        Ok(body) => EndpointResponse { status: StatusCode::OK, content_type, body },
        Err(error) => EndpointResponse {
            status: StatusCode::INTERNAL_SERVER_ERROR,
            content_type: "text/plain",
            body: Bytes::from(format!("{error}\n")),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_operations::Phase;
    use anabranch_runtime::Env;
    use anabranch_types::Timestamp;

    fn endpoints() -> (Endpoints, Health) {
        let health = Health::new();
        let metrics = Arc::new(|| "anabranch_up 1\n".to_owned());
        (Endpoints::new(health.clone(), metrics, Env::simulated(Timestamp::EPOCH, 1).clock), health)
    }

    /// Returns the status and body of an existing endpoint.
    async fn get(endpoints: &Endpoints, path: &str) -> (u16, String) {
        let response = endpoints.find(path, Visibility::Full).expect(path).await;
        (response.status.as_u16(), String::from_utf8_lossy(&response.body).into_owned())
    }

    const STARTING: &str = r#"{"ok":false,"reasons":["the node is starting"]}"#;

    #[tokio::test]
    async fn a_starting_node_is_live_but_not_ready() {
        let (endpoints, _) = endpoints();
        assert_eq!(get(&endpoints, "/health/startup").await, (503, STARTING.to_owned()));
        assert_eq!(get(&endpoints, "/health/ready").await.0, 503);
        assert_eq!(get(&endpoints, "/health/live").await, (200, r#"{"ok":true,"reasons":[]}"#.to_owned()));
    }

    #[tokio::test]
    async fn a_serving_node_is_ready_until_a_component_cannot_serve() {
        let (endpoints, health) = endpoints();
        health.enter(Phase::Serving);
        assert_eq!((get(&endpoints, "/health/startup").await.0, get(&endpoints, "/health/ready").await.0), (200, 200));
        health.unready("storage", "group 1 has no leader");
        let (status, body) = get(&endpoints, "/health/ready").await;
        assert_eq!((status, body.contains("storage: group 1 has no leader")), (503, true));
    }

    #[tokio::test]
    async fn metrics_are_shown_as_prometheus_text() {
        let (endpoints, _) = endpoints();
        let response = endpoints.find("/metrics", Visibility::Full).expect("the page").await;
        assert_eq!(
            (response.content_type, &*response.body),
            ("text/plain; version=0.0.4; charset=utf-8", &b"anabranch_up 1\n"[..])
        );
        endpoints.add_metrics(Arc::new(|| "anabranch_shards 2\n".to_owned()));
        assert_eq!(get(&endpoints, "/metrics").await, (200, "anabranch_up 1\nanabranch_shards 2\n".to_owned()));
    }

    #[tokio::test]
    async fn the_status_is_503_until_it_is_known() {
        let (endpoints, _) = endpoints();
        assert_eq!(get(&endpoints, "/status").await, (503, STARTING.to_owned()));
        endpoints.set_status(NodeStatus::default);
        assert_eq!(get(&endpoints, "/status").await, (200, NodeStatus::default().to_json()));
    }

    #[tokio::test]
    async fn a_panic_while_rendering_returns_500() {
        let (endpoints, _) = endpoints();
        endpoints.set_status(|| panic!("a bug"));
        assert_eq!(get(&endpoints, "/status").await, (500, "failed to render the response\n".to_owned()));
    }

    #[test]
    fn other_paths_are_not_endpoints() {
        let (endpoints, _) = endpoints();
        for path in ["/", "/health", "/health/", "/metrics/", "/METRICS"] {
            assert!(endpoints.find(path, Visibility::Full).is_none(), "{path}");
        }
    }
}
