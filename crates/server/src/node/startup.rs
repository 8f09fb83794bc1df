//! The steps of a node's start.

use super::clock::StoredClock;
use super::groups::{self, NodeFiles, Stores};
use super::peers::PeerNet;
use super::roles::Roles;
use super::upgrade;
use super::{Listeners, Node, StartError, disk_watch, join, keys, log, membership_watch, restored, streams, tier};
use crate::config::{CallLimits, NodeConfig, ShardLimits};
use crate::data_dir::DataDir;
use crate::listeners::Bound;
use anabranch_backup::RestoredMark;
use anabranch_catalog::{LEVEL_MIN, PlacementOptions};
use anabranch_cluster::ViewWatch;
use anabranch_gateway::{Gateway, GatewayOptions, MergeOptions};
use anabranch_kms::Kms;
use anabranch_metadata::{CatalogMachine, FirstNode, ListedPeers, Metadata};
use anabranch_metric_store::MetricStore;
use anabranch_operations::{RecoveryParts, Reporter, Upgrade, VitalsWatch};
use anabranch_storage::{Storage, StorageOptions, Tier};
use anabranch_walog::Walog;
use futures::future::maybe_done;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;

/// How often a node logs that it is waiting for the catalog.
const WAITING_LOG_INTERVAL: Duration = Duration::from_secs(5);

/// A start in progress. Each step stores what it has started in `node`, so that an interrupted start can be drained.
pub(super) struct Startup<'a> {
    pub node: &'a mut Node,
    pub config: &'a NodeConfig,
    pub directory: &'a DataDir,
    pub bound: Bound,
}

impl Startup<'_> {
    pub async fn run(&mut self, listeners: Listeners) -> Result<(), StartError> {
        let Startup { config, directory, bound, .. } = *self;
        let identity = *directory.identity();
        let work = self.node.work.clone();

        let mark = RestoredMark::read(directory.path()).map_err(StartError::Mark)?;
        self.node.transport.options().hold.set(mark.is_some());

        let clock = StoredClock::read(directory, &work);
        let wait = upgrade::open_wait(config, directory).await;
        let mut files = self.open_files().await?;
        let catalog = groups::open_catalog(&files.stores, &files.log, config.feature_level).await?;
        let catalog_store = self.node.catalog_store.insert(catalog.store()).clone();
        self.node.frontends.limit_connections(config, identity.node, catalog.view());
        self.node.frontends.follow_level(catalog.view());
        self.node.transport.follow_level(catalog.view());
        upgrade::exclude_older_builds(directory, catalog.view(), &work);

        let net = self.connect_to_peers(listeners.peer, catalog.view(), &mut files);
        membership_watch::recall_removal(directory, &net);
        let metadata = self.start_metadata(catalog, &files, &net).await?;
        let tier = tier::open(config, identity.cluster, &self.node.memory.requests, &work)?;
        let is_expiry_delayed = disk_watch::start(config, &work, &files, self.node.memory.memtable_bytes, tier.clone());

        self.bootstrap_if_founder(&metadata).await?;
        join::advertise_addresses(config, &identity, bound, &metadata.view(), &net.options, &work)?;
        self.wait_for_catalog(&metadata, &net).await?;
        directory.mark_bootstrapped()?;
        super::rejoin::warn_of_old_replicas(directory);

        let options = self.storage_options(&files.stores, metadata.view(), tier);
        let metrics = Arc::clone(&options.metrics);
        let storage = self.start_storage(options, &files.stores, &metadata);
        clock.resume(&work);
        super::clock::report_delay(Arc::clone(&storage), is_expiry_delayed, &work);
        let roles = Roles::start(config, identity, net, metadata, storage, work.clone());
        clock.keep(&roles.view, &work);
        membership_watch::watch(&roles, config, directory, &self.node.health, self.node.frontends.calls());

        let upgrade = upgrade::prepare(config, bound, wait, &roles, self.node.frontends.implicit_operators())?;
        roles.announce(config, &upgrade).await?;
        let log = files.log.clone();
        let replicas = roles.host(files);
        let recovery = roles.recovery(catalog_store, mark, replicas.clone(), config.feature_level);
        let mut admin = pin!(maybe_done(self.serve_admin(&roles, Arc::clone(&upgrade), recovery, metrics, &log)));
        if roles.view.load().is_below_floor() {
            // Without a majority, only `group recover` gets the cluster there.
            (&mut admin).await;
            self.reach_floor(&upgrade).await?;
        }

        roles.describe(config).await?;
        replicas.await?;
        roles.own_metadata.start_controllers(&roles.service).await;

        streams::wait_for_own_account(config.account, &roles.view, &self.node.health).await;
        tier::wait_for_default(config, identity.node, &roles.storage, &roles.view).await;
        match mark {
            Some(mark) => {
                restored::release_when_recovered(mark, directory.path().to_owned(), &roles, &self.node.health)
            }
            None => streams::create_configured(config, &roles.metadata, &roles.view, &work).await?,
        }

        (&mut admin).await;
        let (gateway, kms, reporter) = admin.take_output().expect("it was awaited");
        self.node.frontends.serve_calls(gateway, kms, config, &roles, reporter);
        membership_watch::check_secret_at_start(&roles.net, &roles.metadata, &self.node.health).await;
        Ok(())
    }

    async fn reach_floor(&self, upgrade: &Upgrade) -> Result<(), StartError> {
        let Node { health, env, .. } = &*self.node;
        let reason = format!(
            "the cluster rises to feature level {LEVEL_MIN} once a majority of its nodes runs this build. If the others \
             still run an older one, start that here again. If they are lost or restored, run `anabranch group recover`"
        );
        tracing::info!("{reason}");
        health.unready("upgrade", reason);
        tokio::select! {
            reached = upgrade.reach_floor() => reached?,
            failure = env.tasks.failure() => return Err(failure.into()),
        }
        health.ready("upgrade");
        Ok(())
    }

    async fn open_files(&mut self) -> Result<NodeFiles, StartError> {
        let available_bytes = self.node.env.fs.available_bytes(self.directory.path()).unwrap_or(0);
        self.node.memory.grow_memtables(self.config, available_bytes);

        let log = log::open(self.config, self.directory, &self.node.memory, &self.node.env).await?;
        self.node.log = Some(log.clone());

        let stores = Stores::new(self.config, self.directory, &self.node.memory)?;
        groups::check_not_lost(&log, self.directory)?;
        Ok(NodeFiles { stores, log, writable: self.node.writable.clone() })
    }

    fn connect_to_peers(&mut self, listener: Option<TcpListener>, view: ViewWatch, files: &mut NodeFiles) -> PeerNet {
        let Node { transport, memory, env, work, peers, .. } = self.node;
        let net = PeerNet::start(transport, self.directory, listener, memory.requests.clone(), view, env);
        if self.bound.peer.is_some() {
            let reserve = disk_watch::snapshot_reserve(self.config, self.directory.path(), &files.log);
            files.stores.connect(Arc::new(net.links.clone()), reserve, work);
        }
        peers.insert(net).clone()
    }

    async fn start_metadata(
        &mut self,
        catalog: CatalogMachine,
        files: &NodeFiles,
        net: &PeerNet,
    ) -> Result<Metadata, StartError> {
        let view = catalog.view();
        let options = files.stores.group_options();
        let group = groups::start_metadata_group(self.directory.identity(), catalog, &files.log, options).await?;
        net.links.check_epochs(&view).await?;
        net.served.replicas.insert(Arc::new(group.clone()));

        let listed = self.config.listed_peers.iter().map(|peer| peer.as_str().to_owned()).collect();
        let metadata = Metadata::new(group, view, files.writable.clone(), self.node.work.clone())
            .with_shards_max(self.config.quotas.shards)
            .with_replace_down_after(self.config.replace_down_after)
            .with_placement(PlacementOptions { groups_min: self.config.groups, ..Default::default() })
            .with_listed_peers(ListedPeers(listed))
            .with_vitals(Arc::clone(&net.options.vitals));
        Ok(self.node.metadata.insert(metadata).clone())
    }

    /// Bootstraps the cluster if this node is its founder and still its only member.
    async fn bootstrap_if_founder(&self, metadata: &Metadata) -> Result<(), StartError> {
        let identity = self.directory.identity();
        if !identity.is_founder() || !metadata.group().is_alone().await {
            return Ok(());
        }
        let first = FirstNode {
            cluster: identity.cluster,
            node: identity.node,
            incarnation: identity.incarnation,
            addresses: join::addresses(self.config, self.bound)?,
            feature_level: self.config.feature_level,
            data_groups: self.config.groups,
        };
        Ok(metadata.bootstrap(first).await?)
    }

    /// Waits until this node appears in its own replica of the catalog, which the catalog's leader fills.
    async fn wait_for_catalog(&self, metadata: &Metadata, net: &PeerNet) -> Result<(), StartError> {
        let node = self.directory.identity().node;
        let view = metadata.view();
        loop {
            tokio::select! {
                biased;
                _ = view.wait(|view| view.map.node(node).is_some()) => return Ok(()),
                why = net.options.removed.wait() => return Err(StartError::Rejected { reason: why.to_string() }),
                reason = metadata.group().stopped() => return Err(StartError::CatalogStopped { reason }),
                () = self.node.env.sleep(WAITING_LOG_INTERVAL) => {}
            }
            let waited = self.node.env.clock.monotonic().since_start();
            tracing::info!(%node, ?waited, "waiting for the catalog: its leader must be able to reach this node's peer address");
        }
    }

    fn storage_options(&self, stores: &Stores, view: ViewWatch, tier: Option<Arc<Tier>>) -> StorageOptions {
        let config = self.config;
        let limits = match config.limits {
            ShardLimits::Aws => Some(anabranch_limiter::ShardLimits::default()),
            ShardLimits::Off => None,
        };
        let mut options = StorageOptions {
            limits,
            flush_after_bytes: stores.flush_after_bytes(),
            unflushed_bytes: Arc::clone(&stores.unflushed_bytes),
            memory: self.node.memory.requests.clone(),
            view: Some(view),
            tier,
            ..StorageOptions::default()
        };
        options.policy.bucket_bytes = config.storage.bucket_bytes;
        options.set_memory_budget(config.memory.budget_bytes);
        options.set_scans(crate::workers::own_cores(), config.memory.budget_bytes, &self.node.env.pools);
        options.scrub = stores.scrub_options(config);
        options
    }

    fn start_storage(&mut self, options: StorageOptions, stores: &Stores, metadata: &Metadata) -> Arc<Storage> {
        if let Some(scrub) = &options.scrub
            && let Some(store) = &self.node.catalog_store
        {
            metadata.start_scrub(store.clone(), scrub.rest());
        }
        let storage = Storage::new(self.node.work.clone(), options, stores.group_options().clone());
        Arc::clone(self.node.storage.insert(Arc::new(storage)))
    }

    /// Starts to watch the other nodes and this one, and enables the admin API and `/status`.
    async fn serve_admin(
        &self,
        roles: &Roles,
        upgrade: Arc<Upgrade>,
        recovery: RecoveryParts,
        metrics: Arc<MetricStore>,
        log: &Walog,
    ) -> (Gateway, Arc<dyn Kms>, Arc<Reporter>) {
        let open_keys = || keys::open(self.config, self.directory, &roles.view.load(), &roles.env);
        let kms = roles.net.options.kms.get_or_init(open_keys);
        let gateway = self.gateway(roles, kms, metrics);
        let Node { frontends, health, .. } = &*self.node;
        let reporter = Arc::new(Reporter {
            cluster: roles.identity.cluster,
            node: roles.identity.node,
            listens_at: self.bound.plain,
            profile: anabranch_cluster::NodeProfile {
                version: env!("CARGO_PKG_VERSION").to_owned(),
                tls_address: self.bound.tls.map(|address| address.to_string()),
                requires_tls: self.config.require_tls,
            },
            metadata: roles.own_metadata.clone(),
            storage: Arc::clone(&roles.storage),
            router: roles.router.clone(),
            health: health.clone(),
            down: Arc::default(),
            repairs: Arc::default(),
            upgrade,
            env: roles.env.clone(),
        });

        roles.monitor(self.config, &reporter).start(&roles.env).await;
        let operations = roles.operations(self.config, &reporter.upgrade, recovery, gateway.clone());
        roles.net.served.recovery.started(Arc::new(operations.clone()));
        frontends.set_operations(operations, Arc::clone(&reporter));
        VitalsWatch::start(&reporter, log, frontends.users_file(self.config), Box::new(self.node.transport.clone()));
        (gateway, Arc::clone(kms), reporter)
    }

    fn gateway(&self, roles: &Roles, kms: &Arc<dyn Kms>, metrics: Arc<MetricStore>) -> Gateway {
        let config = self.config;
        let memory = &self.node.memory;
        let options = GatewayOptions {
            group_bytes_max: memory.stalled_group_bytes_max(),
            merging: MergeOptions::for_cores(crate::workers::own_cores()),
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
            kms: Arc::clone(kms),
            compresses_before_encryption: config.compresses_before_encryption,
            peers: Some(roles.net.links.clone()),
            metrics,
            memory: memory.requests.clone(),
            encryption_memory: memory.encryption.clone(),
            ..GatewayOptions::default()
        };

        let metadata = Arc::new(roles.metadata.clone());
        Gateway::new(roles.view.clone(), roles.router.clone(), metadata, roles.env.clone(), options)
    }
}
