//! Connects the node's storage and metadata roles to each other and to the other nodes.

use super::erasure::Eraser;
use super::error::StartError;
use super::groups::NodeFiles;
use super::machine;
use super::peers::PeerNet;
use crate::config::{NodeConfig, ShardLimits};
use crate::data_dir::Identity;
use anabranch_backup::{BackupService, RestoredMark};
use anabranch_catalog::{DescribeNode, FEATURE_LEVEL, LabelNode, NodeLimits, SetNodeLimits};
use anabranch_cluster::{JoinNode, MetadataNode, MetadataRouter, Router, StorageNode, ViewWatch, reconcile_members};
use anabranch_gateway::{AuthorizedGateway, Gateway};
use anabranch_kms::Kms;
use anabranch_metadata::{
    CatalogRecoverer, CatalogStore, Joining, Metadata, MetadataService, announce_label, announce_limits,
};
use anabranch_operations::{
    Monitor, NodeOperations, Readiness, RecoveryParts, ReplicaStart, Reporter, Surveyor, Upgrade,
};
use anabranch_runtime::{Env, OnFailure};
use anabranch_storage::{Hosting, HostingError, Storage};
use futures::future::{FutureExt, TryFutureExt};
use std::sync::Arc;

/// This node's roles, and the routers that reach data groups and the catalog, whichever node leads them.
#[derive(Clone)]
pub(super) struct Roles {
    pub identity: Identity,
    pub view: ViewWatch,
    pub net: PeerNet,
    pub storage: Arc<Storage>,
    pub own_metadata: Metadata,
    /// The metadata role of this node.
    pub service: MetadataService,
    /// Routes to the leaders of data groups.
    pub router: Router,
    /// Routes to the catalog's leader.
    pub metadata: MetadataRouter,
    pub env: Env,
}

impl Roles {
    /// Connects the roles and serves them to peers.
    pub fn start(
        config: &NodeConfig,
        identity: Identity,
        net: PeerNet,
        metadata: Metadata,
        storage: Arc<Storage>,
        env: Env,
    ) -> Self {
        let node = identity.node;
        let view = metadata.view();
        let local: Arc<dyn StorageNode> = Arc::clone(&storage) as _;
        let router = Router::for_cluster(node, Arc::clone(&local), net.links.clone(), view.clone(), env.clone());

        let service = metadata.service(router.clone());
        let local_metadata: Arc<dyn MetadataNode> = Arc::new(service.clone());
        let leaders = MetadataRouter::for_cluster(
            node,
            Arc::clone(&local_metadata),
            net.links.clone(),
            view.clone(),
            env.clone(),
        );

        let joining: Arc<dyn JoinNode> = Arc::new(Joining {
            cluster: identity.cluster,
            admits_new_nodes: config.is_dev || config.secret.is_some(),
            metadata: Arc::new(leaders.clone()),
            view: view.clone(),
            env: env.clone(),
        });
        net.served.storage.started(local);
        net.served.metadata.started(local_metadata);
        net.served.joining.started(joining);

        let leader: Arc<dyn MetadataNode> = Arc::new(leaders.clone());
        let members = reconcile_members(metadata.group().clone(), view.clone(), leader, env.clone());
        env.tasks.spawn_until_stopped("membership", OnFailure::ShutDown, members);
        Roles { identity, view, net, storage, own_metadata: metadata, service, router, metadata: leaders, env }
    }

    /// Records this node's addresses, level and zone in the catalog. A sole member waits for the update. In a larger
    /// cluster it may need a majority, so it runs in the background.
    pub async fn announce(&self, config: &NodeConfig, upgrade: &Arc<Upgrade>) -> Result<(), StartError> {
        let zone = machine::zone_at(self.view.load().feature_level, config)?;
        let announcing = Arc::clone(upgrade).announce(zone, self.net.served.upgrade.clone());
        if self.own_metadata.group().is_alone().await {
            announcing.await?;
        } else {
            self.env.tasks.spawn_until_stopped("announce", OnFailure::ShutDown, announcing);
        }
        Ok(())
    }

    /// Records this node's roles, name, machine and limits in the catalog.
    pub async fn describe(&self, config: &NodeConfig) -> Result<(), StartError> {
        let env = &self.env;
        let Identity { node, incarnation, .. } = self.identity;
        let label = LabelNode { node, incarnation, roles: config.roles, name: config.name.clone() };
        let labelling = announce_label(self.metadata.clone(), label, env.clone());
        env.tasks.spawn_until_stopped("announce-label", OnFailure::ShutDown, labelling);

        let zone = machine::zone_at(FEATURE_LEVEL, config)?;
        if zone.is_machine() {
            let command = DescribeNode { node, incarnation, zone };
            let keeping = machine::keep_recorded(command, self.metadata.clone(), self.view.clone(), env.clone());
            env.tasks.spawn_until_stopped("announce-machine", OnFailure::ShutDown, keeping);
        }

        let limits = match config.limits {
            ShardLimits::Aws => NodeLimits::Enforced,
            ShardLimits::Off => NodeLimits::Off,
        };
        let limits = SetNodeLimits { node, incarnation, limits };
        let is_alone = self.own_metadata.group().is_alone().await;
        announce_limits(self.metadata.clone(), limits, self.view.clone(), is_alone, env).await;
        Ok(())
    }

    pub fn recovery(
        &self,
        store: CatalogStore,
        mark: Option<RestoredMark>,
        replicas: ReplicaStart,
        feature_level: u16,
    ) -> RecoveryParts {
        RecoveryParts {
            catalog: CatalogRecoverer { node: self.identity.node, metadata: self.own_metadata.clone(), store },
            peers: Arc::clone(&self.net.known),
            turn: Arc::default(),
            links: self.net.links.clone(),
            hold: self.net.options.hold.clone(),
            storage: Arc::clone(&self.storage),
            replicas,
            mark: Arc::new(mark.into()),
            feature_level,
        }
    }

    /// Returns the implementation of the admin operations.
    pub fn operations(
        &self,
        config: &NodeConfig,
        upgrade: &Arc<Upgrade>,
        recovery: RecoveryParts,
        gateway: Gateway,
    ) -> NodeOperations {
        NodeOperations {
            this: self.identity.node,
            view: self.view.clone(),
            router: self.router.clone(),
            gateway,
            metadata: self.metadata.clone(),
            own_metadata: self.own_metadata.clone(),
            upgrade: Arc::clone(upgrade),
            recovery,
            expects_redundancy: !config.is_dev || config.peer_listen.is_some(),
            env: self.env.clone(),
        }
    }

    /// Returns the service for the calls of backups and restores.
    pub fn backups(&self, config: &NodeConfig, gateway: Arc<AuthorizedGateway>, kms: Arc<dyn Kms>) -> BackupService {
        BackupService {
            cluster: self.identity.cluster,
            account: config.account,
            view: self.view.clone(),
            router: self.router.clone(),
            metadata: self.metadata.clone(),
            gateway,
            kms,
            env: self.env.clone(),
        }
    }

    /// Returns a monitor that publishes its findings through `reporter`.
    pub fn monitor(&self, config: &NodeConfig, reporter: &Reporter) -> Monitor {
        let listed = config.listed_peers.iter().map(|peer| peer.as_str().to_owned()).collect();
        Monitor {
            this: self.identity.node,
            surveyor: Surveyor {
                view: self.view.clone(),
                router: self.router.clone(),
                metadata: self.metadata.clone(),
            },
            service: self.service.clone(),
            vitals: Arc::clone(&self.net.options.vitals),
            readiness: Readiness::new(self.identity.node, listed),
            peers: Arc::clone(&self.net.known),
            health: reporter.health.clone(),
            down: Arc::clone(&reporter.down),
            repairs: Arc::clone(&reporter.repairs),
        }
    }

    /// Starts the replicas that the catalog places here, now and later. Nothing happens until the result is awaited.
    pub fn host(&self, files: NodeFiles) -> ReplicaStart {
        self.clone().start_replicas(files).map_err(Arc::new).boxed().shared()
    }

    async fn start_replicas(self, files: NodeFiles) -> Result<(), HostingError> {
        let log = files.log.clone();
        let data_dir = files.stores.data_dir.clone();
        let hosting = Hosting {
            node: self.identity.node,
            storage: Arc::clone(&self.storage),
            replicas: self.net.served.replicas.clone(),
            view: self.view.clone(),
            metadata: Arc::new(self.metadata.clone()),
            router: self.router.clone(),
            files: Arc::new(files),
            env: self.env.clone(),
        };
        hosting.start_all().await?;

        let eraser = Eraser { hosting: hosting.clone(), log, data_dir };
        self.env.tasks.spawn_until_stopped("erasure", OnFailure::ShutDown, async move { eraser.run().await });
        self.env.tasks.spawn("hosting", OnFailure::ShutDown, hosting.follow());
        Ok(())
    }
}
