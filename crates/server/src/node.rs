//! A node: every component in one process, whatever its roles. It serves health endpoints first, then starts from the log upwards. It drains in
//! the reverse order.
//!
//! The first start and later starts take the same steps: open what exists and create what is missing.

mod admin;
mod clock;
mod delivery;
mod disk_watch;
mod erasure;
mod error;
mod frontends;
mod groups;
mod join;
mod keys;
mod log;
mod log_witness;
mod membership_watch;
mod memory;
mod monitor;
mod peer_tls;
mod peers;
mod rejoin;
mod roles;
mod second_cluster;
mod streams;
mod tier;
mod upgrade;
mod vitals;

pub use error::StartError;
pub use frontends::Listeners;
pub(crate) use frontends::check_certificates;
pub(crate) use join::join_or_bootstrap;
pub(crate) use log::QUOTA_BYTES_MAX;
pub(crate) use peers::{PeerTransport, serve_without_cluster};
pub(crate) use rejoin::reset_if_removed;
pub(crate) use second_cluster::MemberCalls;

use crate::config::{CallLimits, NodeConfig, ShardLimits};
use crate::data_dir::{DataDir, Identity};
use crate::endpoints::Render;
use crate::health::{Health, Phase};
use crate::listeners::Bound;
use crate::run::shut_down_in_order;
use admin::Reporter;
use anabranch_catalog::PlacementOptions;
use anabranch_cluster::{Epochs, ViewWatch, Writable};
use anabranch_gateway::{Gateway, GatewayOptions};
use anabranch_kms::Kms;
use anabranch_metadata::{CatalogStore, FirstNode, Metadata};
use anabranch_metric_store::MetricStore;
use anabranch_runtime::{Env, Stragglers};
use anabranch_storage::{Storage, StorageOptions};
use anabranch_walog::Walog;
use clock::StoredClock;
use frontends::Frontends;
use groups::{NodeFiles, Stores};
use memory::MemoryShares;
use peers::PeerNet;
use roles::Roles;
use std::sync::Arc;
use std::time::Duration;
use upgrade::{Upgrade, Wait};
use vitals::VitalsWatch;

/// How long a stopping node waits for leadership transfers.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a node logs that it is waiting for the catalog.
const WAITING_LOG_INTERVAL: Duration = Duration::from_secs(5);

/// A node and its started components.
pub struct Node {
    env: Env,
    work: Env,
    writable: Writable,
    health: Health,
    memory: MemoryShares,
    frontends: Frontends,
    transport: PeerTransport,
    log: Option<Walog>,
    peers: Option<PeerNet>,
    metadata: Option<Metadata>,
    catalog_store: Option<CatalogStore>,
    storage: Option<Arc<Storage>>,
}

impl Node {
    /// Creates a node that only serves its health and metrics endpoints.
    ///
    /// # Errors
    /// [`StartError`] if the users file or a file of `cluster.tls` is invalid, or the listener is unusable.
    pub fn new(
        env: Env,
        config: &NodeConfig,
        listeners: &Listeners,
        health: &Health,
        render_metrics: Render,
    ) -> Result<Self, StartError> {
        let (work, writable, health) = (env.in_group("work"), Writable::new(), health.clone());
        let (memory, frontend_env) = (MemoryShares::of(config), env.in_group("frontends"));
        memory.export_metrics(&frontend_env);
        let frontends =
            Frontends::open(config, frontend_env, (listeners, memory.requests.clone()), &health, render_metrics)?;
        let transport = PeerTransport::open(config, listeners.bound()?, &work)?;
        let (log, peers, metadata, storage) = (None, None, None, None);
        Ok(Node {
            env,
            work,
            writable,
            health,
            memory,
            frontends,
            transport,
            log,
            peers,
            metadata,
            catalog_store: None,
            storage,
        })
    }

    /// How this node connects to others.
    pub(crate) fn transport(&self) -> &PeerTransport {
        &self.transport
    }

    /// Starts every role on `directory`, serves on `listeners`, and marks the node as serving. If the future is
    /// dropped, the started components run until [`Node::drain`].
    ///
    /// # Errors
    /// [`StartError`] names the component that failed.
    pub async fn start(
        &mut self,
        config: &NodeConfig,
        directory: &DataDir,
        listeners: Listeners,
    ) -> Result<Bound, StartError> {
        let epochs = Epochs::open(Arc::clone(&self.env.fs), directory.path(), directory.identity().incarnation)?;
        self.transport.set_epochs(Arc::clone(&epochs));
        // Several steps wait for the cluster, which a restored node cannot reach.
        let bound = tokio::select! {
            biased;
            error = epochs.restored() => return Err(error.into()),
            started = self.start_components(config, directory, listeners) => started?,
        };
        self.health.enter(Phase::Serving);
        Ok(bound)
    }

    async fn start_components(
        &mut self,
        config: &NodeConfig,
        directory: &DataDir,
        mut listeners: Listeners,
    ) -> Result<Bound, StartError> {
        let (env, work) = (self.env.clone(), self.work.clone());
        let (frontends, memory, health) = (&self.frontends, &self.memory, &self.health);
        let bound = listeners.bound()?;
        if let Some(listener) = listeners.tls.take() {
            frontends.open_tls(config, directory, listener)?;
        }
        let clock = StoredClock::read(directory, &env);
        let wait = Wait::open(config, directory).await;
        let log = &*self.log.insert(log::open(config, directory, memory, &env).await?);
        let stores = Stores::new(config, directory, memory)?;
        groups::check_not_lost(log, directory)?;
        let machine = groups::open_catalog(&stores, log, config.feature_level).await?;
        let view = machine.view();
        let catalog_store = self.catalog_store.insert(machine.store()).clone();
        let inbound = (listeners.peer.take(), memory.requests.clone());
        let net = &*self.peers.insert(PeerNet::start(&self.transport, directory, inbound, view.clone(), &env));
        let reserved_space = disk_watch::snapshot_reserve(directory.path(), log, config.log.segment_bytes);
        let transport = Arc::new(net.links.clone());
        let stores = if bound.peer.is_some() { stores.connected(transport, reserved_space, &work) } else { stores };
        let identity = *directory.identity();

        let group = groups::start_metadata_group(&identity, machine, log, stores.group_options()).await?;
        net.links.check_epochs(&view).await?;
        net.served.replicas.insert(Arc::new(group.clone()));
        let metadata = configured(Metadata::new(group, view.clone(), self.writable.clone(), work.clone()), config);
        let metadata = &*self.metadata.insert(metadata.with_vitals(Arc::clone(&net.options.vitals)));
        let tier = tier::open(config, identity.cluster, &memory.requests, &work)?;
        disk_watch::start(&work, directory.path(), log, &self.writable, tier.clone());
        bootstrap_founder(config, &identity, metadata, bound).await?;
        join::advertise_addresses(config, &identity, bound, &view, &net.options, &work)?;
        tokio::select! {
            biased;
            () = wait_for_catalog(&view, &identity, &env) => {}
            rejection = net.options.removed.wait() => return Err(StartError::Rejected { reason: rejection.to_string() }),
            reason = metadata.group().stopped() => return Err(StartError::CatalogStopped { reason }),
        }
        directory.mark_bootstrapped()?;

        let options = StorageOptions { view: Some(view.clone()), tier, ..storage_options(config, &stores, memory) };
        if let Some(scrub) = &options.scrub {
            metadata.start_scrub(catalog_store, scrub.rest());
        }
        let metrics = Arc::clone(&options.metrics);
        let storage = Storage::new(work.clone(), options, stores.group_options().clone());
        let storage = &*self.storage.insert(Arc::new(storage));
        clock.resume(&env);
        let roles = Roles::start(identity, net, metadata, storage, &view, &work);
        clock.keep(&roles.router, &view, &work);
        let (this, catalog) = ((identity.node, config), (&roles.metadata, view.clone()));
        membership_watch::watch(net, this, catalog, (health, frontends.calls()), &work);
        let upgrade = Upgrade::new(config, (directory, bound), wait, (&roles.metadata, &view), net, &work)?;
        roles.announce(config, &upgrade, net, metadata, &work).await?;
        let files = NodeFiles { stores, log: log.clone(), writable: self.writable.clone() };
        roles.host(storage, net, files, &work).await?;
        metadata.start_controllers(&roles.service).await;
        streams::wait_for_own_account(config.account, &view, health).await;
        tier::wait_for_default(config, identity.node, storage, &view).await;
        streams::create_configured(config, &roles.metadata, &env).await?;
        let (down, repairs) = roles.monitor(config, net, health, &work).await;
        let (storage, router, health, env) = (Arc::clone(storage), roles.router.clone(), health.clone(), work.clone());
        frontends.set_operations(roles.operations(metadata, &upgrade, &work));
        let metadata = metadata.clone();
        let reporter = Reporter { identity, bound, metadata, storage, router, health, down, repairs, upgrade, env };
        VitalsWatch::start(&reporter, log, &memory.requests, frontends.users_file(config));
        let kms = Arc::clone(net.options.kms.get_or_init(|| keys::open(config, directory, &view.load(), &work)));
        let gateway = gateway(config, view, &roles, net, (memory, Arc::clone(&kms), metrics), &work);
        frontends.serve_calls((gateway, kms), (config, &roles), reporter, &work);
        membership_watch::check_secret_at_start(net, &roles.metadata, &self.health).await;
        Ok(bound)
    }

    /// Transfers leadership, finishes client requests, stops the controllers and flushes. The health endpoints respond
    /// until the end.
    ///
    /// # Errors
    /// [`Stragglers`] names tasks that did not end within `deadline`.
    pub async fn drain(self, deadline: Duration) -> Result<(), Stragglers> {
        self.hand_over(deadline).await;
        let groups = [self.frontends.calls(), self.work.tasks];
        let stopped = shut_down_in_order(&*self.env.clock, &groups, deadline).await;
        // Reject puts that outlived their connection instead of starting them.
        self.writable.reject("the node is draining".to_owned());
        if let Some(storage) = &self.storage {
            storage.shutdown().await;
        }
        if let (Some(metadata), Some(store)) = (&self.metadata, &self.catalog_store) {
            metadata.flush(store).await;
            metadata.shutdown().await;
        }
        if let Some(peers) = self.peers {
            peers.close().await;
        }
        if let Some(log) = self.log
            && let Err(error) = tokio::task::spawn_blocking(move || log.close()).await
        {
            tracing::warn!(%error, "failed to close the log");
        }
        self.frontends.close().await;
        stopped
    }

    /// Transfers leadership before stopping, which spares the other nodes an election timeout.
    async fn hand_over(&self, deadline: Duration) {
        let timeout = HANDOVER_TIMEOUT.min(deadline / 4);
        if let Some(storage) = &self.storage {
            storage.hand_over(timeout).await;
        }
        if let Some(metadata) = &self.metadata {
            metadata.group().hand_over(timeout).await;
        }
    }
}

/// Bootstraps the cluster if this node is its founder and still its only member.
async fn bootstrap_founder(
    config: &NodeConfig,
    identity: &Identity,
    metadata: &Metadata,
    bound: Bound,
) -> Result<(), StartError> {
    if !identity.is_founder() || !metadata.group().is_alone().await {
        return Ok(());
    }
    let first = FirstNode {
        cluster: identity.cluster,
        node: identity.node,
        incarnation: identity.incarnation,
        addresses: join::addresses(config, bound)?,
        feature_level: config.feature_level,
        data_groups: config.groups,
    };
    Ok(metadata.bootstrap(first).await?)
}

/// Waits until this node appears in its own replica of the catalog, which the catalog's leader fills.
async fn wait_for_catalog(view: &ViewWatch, identity: &Identity, env: &Env) {
    let node = identity.node;
    loop {
        let seen = view.wait(|view| view.map.node(node).is_some());
        if tokio::time::timeout(WAITING_LOG_INTERVAL, seen).await.is_ok() {
            return;
        }
        let waited = env.clock.monotonic();
        tracing::info!(%node, ?waited, "waiting for the catalog: its leader must be able to reach this node's peer address");
    }
}

fn configured(metadata: Metadata, config: &NodeConfig) -> Metadata {
    let placement = PlacementOptions { groups_min: config.groups, ..Default::default() };
    metadata
        .with_shards_max(config.quotas.shards)
        .with_replace_down_after(config.replace_down_after)
        .with_placement(placement)
}

fn storage_options(config: &NodeConfig, stores: &Stores, memory: &MemoryShares) -> StorageOptions {
    let limits = match config.limits {
        ShardLimits::Aws => Some(anabranch_limiter::ShardLimits::default()),
        ShardLimits::Off => None,
    };
    let (flush_after_bytes, memory) = (stores.flush_after_bytes(), memory.requests.clone());
    let mut options = StorageOptions { limits, flush_after_bytes, memory, ..StorageOptions::default() };
    options.policy.bucket_bytes = config.storage.bucket_bytes;
    options.set_memory_budget(config.memory.budget_bytes);
    options.set_scans(crate::workers::own_cores(), config.memory.budget_bytes);
    options.scrub = stores.scrub_options(config);
    options
}

fn gateway(
    config: &NodeConfig,
    view: ViewWatch,
    roles: &Roles,
    net: &PeerNet,
    (memory, kms, metrics): (&MemoryShares, Arc<dyn Kms>, Arc<MetricStore>),
    env: &Env,
) -> Gateway {
    let metadata = Arc::new(roles.metadata.clone());
    let options = GatewayOptions {
        group_bytes_max: memory.stalled_group_bytes_max(),
        region: config.region.clone(),
        consumers_max: config.quotas.consumers_per_stream,
        shards_max: config.quotas.shards,
        on_demand_streams_max: config.quotas.on_demand_streams,
        stream_cap_bytes: config.quotas.stream_stored_bytes.try_into().ok(),
        mode_changes_per_day: config.quotas.stream_mode_changes_per_day,
        scaling: config.quotas.scaling(),
        limits_call_rates: config.call_limits == CallLimits::Aws,
        calls_per_second: config.calls_per_second.clone(),
        channel_buckets: config.channels.buckets.clone(),
        kms,
        peers: Some(net.links.clone()),
        metrics,
        memory: memory.requests.clone(),
        encryption_memory: memory.encryption.clone(),
        ..GatewayOptions::default()
    };
    Gateway::new(view, roles.router.clone(), metadata, env.clone(), options)
}

#[cfg(test)]
mod tests;
