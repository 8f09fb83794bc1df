//! The node's client-facing ports. Health and metrics endpoints are served from bind to exit. The AWS and gRPC APIs are
//! served only between startup and drain.

mod auth;
mod backends;
mod certificate;

use super::error::StartError;
use super::roles::Roles;
use crate::config::{Access, NodeConfig};
use crate::endpoints::{Endpoints, Render};
use crate::listeners::{self, Bound};
use crate::open_files::OpenFiles;
use anabranch_aws_api::KinesisService;
use anabranch_catalog::NodeRole;
use anabranch_cloudwatch_api::{CloudWatchService, StsService};
use anabranch_cluster::{UsersFileState, ViewWatch};
use anabranch_console::{ConsoleService, Settings};
use anabranch_dynamodb_api::DynamoDbService;
use anabranch_gateway::{AuthorizedGateway, Gateway, Identities};
use anabranch_grpc_api::{GrpcApi, GrpcOptions};
use anabranch_http::{HttpOptions, HttpServer, TlsIdentity, TlsName, Verification};
use anabranch_kms::Kms;
use anabranch_memory::MemoryBudget;
use anabranch_operations::{Health, ImplicitOperators, NodeOperations, Reporter, UsersFileProbe};
use anabranch_runtime::{Env, OnFailure, TaskGroup};
use anabranch_types::{NodeId, Timestamp};
use auth::{AuthConfig, Callers};
use backends::Backends;
use certificate::Certificate;
use std::os::fd::AsFd;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;

/// How long in-flight endpoint requests may take when the server closes.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The most drain time that is reserved for storage and metadata, after client requests.
const DRAIN_RESERVE_MAX: Duration = Duration::from_secs(5);

/// A node's listeners. They are bound first, so that a port conflict is reported immediately.
pub struct Listeners {
    plain: TcpListener,
    tls: Option<TcpListener>,
    pub(super) peer: Option<TcpListener>,
}

impl Listeners {
    /// Binds the configured ports.
    ///
    /// # Errors
    /// [`listeners::ListenError`] names the port.
    pub async fn bind(config: &NodeConfig) -> Result<Self, listeners::ListenError> {
        let plain = listeners::listen(config.listen).await?;
        let tls = match config.tls_listen {
            Some(address) => Some(listeners::listen(address).await?),
            None => None,
        };
        let peer = match config.peer_listen {
            Some(address) => Some(listeners::listen(address).await?),
            None => None,
        };
        Ok(Listeners { plain, tls, peer })
    }

    /// Returns the bound addresses, with port 0 resolved.
    pub(crate) fn bound(&self) -> std::io::Result<Bound> {
        let tls = self.tls.as_ref().map(TcpListener::local_addr).transpose()?;
        let peer = self.peer.as_ref().map(TcpListener::local_addr).transpose()?;
        Ok(Bound { plain: self.plain.local_addr()?, tls, peer })
    }

    /// Duplicates the peer listener. Both handles share one accept queue.
    pub(crate) fn clone_peer_listener(&self) -> std::io::Result<Option<TcpListener>> {
        self.peer.as_ref().map(clone_listener).transpose()
    }
}

/// Loads the configured certificates as a start does. Returns the warnings about them.
pub(crate) fn check_certificates(config: &NodeConfig, now: Timestamp) -> anyhow::Result<Vec<String>> {
    let certificate = config.tls.as_ref().map(Certificate::open).transpose()?;
    let expired = certificate.and_then(|own| own.identity().expiry()).filter(|at| at.as_secs() < now.as_secs());
    let expired = expired.map(|at| {
        format!("a certificate in tls.certificate expired at {}, so clients will reject it: renew it", at.to_rfc3339())
    });
    Ok(expired.into_iter().chain(super::peer_tls::check_files(config)?).collect())
}

fn clone_listener(listener: &TcpListener) -> std::io::Result<TcpListener> {
    TcpListener::from_std(listener.as_fd().try_clone_to_owned()?.into())
}

fn accept(config: &NodeConfig, server: &Arc<HttpServer>, listener: TcpListener, tls: Option<TlsIdentity>, env: &Env) {
    let name = if tls.is_some() { "aws_tls" } else { "aws" };
    let second = if config.is_dev { listeners::on_ipv6_loopback(&listener) } else { None };
    for listener in std::iter::once(listener).chain(second) {
        env.tasks.spawn(name, OnFailure::ShutDown, Arc::clone(server).serve_tcp(listener, tls.clone()));
    }
}

/// The API frontends and the HTTP server that they share.
pub(super) struct Frontends {
    env: Env,
    server: Arc<HttpServer>,
    backends: Backends,
    endpoints: Endpoints,
    identities: Arc<dyn Identities>,
    /// Set if the node has a users file.
    callers: Option<Arc<Callers>>,
}

impl Frontends {
    /// Starts accepting on the plaintext port. Endpoints respond, and API requests get a retryable error.
    pub(super) fn open(
        config: &NodeConfig,
        env: Env,
        listeners: &Listeners,
        memory: &MemoryBudget,
        health: &Health,
        render_metrics: Render,
    ) -> Result<Self, StartError> {
        let listener = clone_listener(&listeners.plain)?;
        let address = listener.local_addr()?;
        let endpoints = Endpoints::new(health.clone(), render_metrics, Arc::clone(&env.clock));
        let AuthConfig { verification, identities, roles, watched_users } = AuthConfig::of(config)?;

        let mut http_options = http_options(config, verification.clone(), &endpoints, memory.clone());
        let settings = console_settings(config, &listeners.bound()?);
        http_options.pages = config.console.then(|| anabranch_console::pages(&settings));
        let grpc_options = grpc_options(config, verification, http_options.timeouts.drain);

        let backends = Backends::default();
        let grpc = GrpcApi::new(backends.kinesis.clone(), grpc_options, env.clone());
        let kinesis = KinesisService::new(backends.kinesis.clone()).with_kcl_event_interval(config.kcl_event_interval);
        let server = HttpServer::new(kinesis, http_options, env.clone());
        let server = server.with_service(DynamoDbService::new(backends.tables.clone()));
        let server = server.with_service(CloudWatchService::new(backends.metrics.clone()));
        let mut server = server.with_service(StsService::new(backends.identity.clone(), roles));
        if config.console {
            server = server.with_service(ConsoleService::new(backends.console.clone(), backends.health.clone()));
        }
        let server = Arc::new(server.with_protocol(grpc));
        accept(config, &server, listener, None, &env);
        super::connection_memory::start(config, Arc::clone(&server), &env);

        let callers = watched_users.as_ref().map(|(callers, _)| Arc::clone(callers));
        if let Some((callers, file)) = watched_users {
            let refresh = Arc::clone(&callers).refresh_issuers(env.clone());
            env.tasks.spawn_until_stopped("issuer_keys", OnFailure::ShutDown, refresh);
            env.tasks.spawn("users_file", OnFailure::ShutDown, callers.watch(file, env.clone()));
        }
        tracing::info!(%address, "serving health endpoints; API requests are rejected until the node has started");
        Ok(Frontends { env, server, backends, endpoints, identities, callers })
    }

    /// Starts accepting on the TLS port. May generate a self-signed certificate in `data_dir`.
    pub(super) fn open_tls(
        &self,
        config: &NodeConfig,
        data_dir: &Path,
        listeners: &Listeners,
    ) -> Result<(), StartError> {
        let Some(listener) = listeners.tls.as_ref().map(clone_listener).transpose()? else { return Ok(()) };
        let identity = match &config.tls {
            None => TlsIdentity::self_signed_requiring(&data_dir.join("tls"), &own_names(config), &config.tls_names)?,
            Some(files) => {
                let certificate = Certificate::open(files)?;
                let identity = certificate.identity();
                self.env.tasks.spawn("certificate", OnFailure::ShutDown, certificate.watch(self.env.clone()));
                identity
            }
        };
        accept(config, &self.server, listener, Some(identity), &self.env);
        Ok(())
    }

    /// Keeps the connection limit within the files that the peers and replicas of `node` leave.
    pub(super) fn limit_connections(&self, config: &NodeConfig, node: NodeId, view: ViewWatch) {
        let follow = OpenFiles::of(config).follow(node, view, Arc::clone(&self.server));
        self.env.tasks.spawn_until_stopped("open_files", OnFailure::ShutDown, follow);
    }

    /// The cluster's feature level decides the rights of a user without policies.
    pub(super) fn follow_level(&self, view: ViewWatch) {
        if let Some(callers) = &self.callers {
            callers.view.get_or_init(|| view);
        }
    }

    pub(super) fn implicit_operators(&self) -> ImplicitOperators {
        let callers = self.callers.clone();
        Box::new(move || callers.as_ref().map(|callers| callers.implicit_operators()).unwrap_or_default())
    }

    /// Reports the users file. A gateway without one differs from the nodes that have one, but other roles need none.
    pub(super) fn users_file(&self, config: &NodeConfig) -> UsersFileProbe {
        let callers = self.callers.clone();
        let is_gateway = config.roles.has(NodeRole::Gateway);
        Box::new(move |now| match &callers {
            Some(callers) => Some(callers.file_state(now)),
            None => is_gateway.then_some(UsersFileState { digest: 0, age: now.since_start(), is_rejected: false }),
        })
    }

    /// Enables the admin API, `/status` and the console's health report.
    pub(super) fn set_operations(&self, operations: NodeOperations, reporter: Arc<Reporter>) {
        self.endpoints.set_status(move || reporter.status());
        let operations = Arc::new(operations);
        self.backends.health.set(Arc::clone(&operations) as _);
        self.endpoints.set_operations(operations);
    }

    /// Enables backups, and the client APIs if the node is a gateway.
    pub(super) fn serve_calls(
        &self,
        gateway: Gateway,
        kms: Arc<dyn Kms>,
        config: &NodeConfig,
        roles: &Roles,
        reporter: Arc<Reporter>,
    ) {
        let env = &roles.env;
        let channel_metrics = super::delivery::start(config, &gateway, &reporter, roles);

        let shard_metrics = gateway.shard_metrics();
        let lag_metrics = gateway.lag_metrics();
        let cloudwatch_metrics = gateway.cloudwatch_metrics();
        let cap_metrics = gateway.cap_metrics();
        let storage = Arc::clone(&roles.storage);
        let leads = move |group| storage.hosted(group).is_some_and(|host| host.group().is_leader());
        let catalog_metrics = gateway.catalog_metrics(leads.clone());
        self.endpoints.add_metrics(Arc::new(move || {
            shard_metrics()
                + &lag_metrics()
                + &catalog_metrics()
                + &cap_metrics()
                + &channel_metrics()
                + &cloudwatch_metrics()
                + &reporter.usage_metrics()
        }));

        let draining = self.calls().stopping();
        let receiving = gateway.clone();
        self.calls().spawn("end_receives", OnFailure::ShutDown, async move {
            draining.cancelled().await;
            receiving.end_receives();
        });

        let gateway = Arc::new(AuthorizedGateway::new(gateway, Arc::clone(&self.identities)));
        self.endpoints.set_backups(roles.backups(config, Arc::clone(&gateway), kms));
        if config.roles.has(NodeRole::Gateway) {
            self.backends.set(&gateway);
        } else {
            self.backends.disable("This node does not have the gateway role; send the request to a gateway.");
        }

        env.tasks.spawn_until_stopped("consumer_lag", OnFailure::ShutDown, async move {
            gateway.measure_lag(&leads).await;
        });
    }

    /// The tasks that serve API requests. They are stopped first.
    pub(super) fn calls(&self) -> TaskGroup {
        self.server.api_tasks()
    }

    /// Stops accepting connections. This is the last step of a drain.
    pub(super) async fn close(self) {
        if let Err(stragglers) = self.env.tasks.shutdown(CLOSE_TIMEOUT).await {
            tracing::debug!(%stragglers, "closed the remaining client connections");
        }
    }
}

fn http_options(
    config: &NodeConfig,
    verification: Verification,
    endpoints: &Endpoints,
    memory: MemoryBudget,
) -> HttpOptions {
    let mut options = HttpOptions::new(config.account, verification);
    options.region = config.region.clone();
    options.allowed_origins = config.allowed_origins.clone();
    options.require_tls = config.require_tls;
    options.endpoints = endpoints.local();
    options.admin_routes = endpoints.calls();
    options.limits.connections_max = OpenFiles::of(config).connections_max(1, 0);
    options.memory = memory;
    options.timeouts.lifetime_max = config.connection_lifetime;
    options.timeouts.drain = config.drain_timeout - DRAIN_RESERVE_MAX.min(config.drain_timeout / 4);
    options
}

fn console_settings(config: &NodeConfig, bound: &Bound) -> Settings {
    Settings {
        needs_login: matches!(config.access, Access::Credentials(_)),
        region: config.region.as_ref().map(ToString::to_string),
        tls_port: bound.tls.map(|address| address.port()),
    }
}

/// Produce streams get half of the drain time for requests. Records that are unacknowledged by then have an unknown
/// outcome.
fn grpc_options(config: &NodeConfig, verification: Verification, drain: Duration) -> GrpcOptions {
    let mut options = GrpcOptions::new(config.account, verification);
    options.region = config.region.clone();
    options.timeouts.produce_drain = options.timeouts.produce_drain.min(drain / 2);
    options
}

/// Returns the names that a new self-signed certificate has in addition to `tls_names`.
fn own_names(config: &NodeConfig) -> Vec<String> {
    let loopback = ["localhost", "127.0.0.1", "::1"].map(str::to_owned);
    let address = config.tls_listen.map(|address| address.ip()).filter(|ip| !ip.is_unspecified());
    // The kernel accepts host names that a certificate cannot hold.
    let host = rustix::system::uname().nodename().to_string_lossy().parse::<TlsName>().ok();
    loopback.into_iter().chain(address.map(|ip| ip.to_string())).chain(host.map(|name| name.to_string())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::EXAMPLE;
    use anabranch_types::Timestamp;

    /// Returns the share of `drain_timeout` that in-flight requests get.
    fn requests_get(drain_timeout: Duration) -> Duration {
        let example = NodeConfig::from_toml(Path::new("node.toml"), EXAMPLE).expect("the example");
        let endpoints = Endpoints::new(Health::new(), Arc::new(String::new), Env::simulated(Timestamp::EPOCH, 1).clock);
        let config = NodeConfig { drain_timeout, ..example };
        http_options(&config, Verification::FormOnly, &endpoints, MemoryBudget::unbounded()).timeouts.drain
    }

    #[tokio::test]
    async fn open_requests_get_most_of_the_drain_time() {
        let seconds = Duration::from_secs;
        assert_eq!((requests_get(seconds(30)), requests_get(seconds(300))), (seconds(25), seconds(295)));
        assert_eq!(requests_get(seconds(1)), Duration::from_millis(750));
    }
}
