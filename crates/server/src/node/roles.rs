//! Connects the node's storage and metadata roles to each other and to the other nodes.

use super::admin::NodeOperations;
use super::erasure::Eraser;
use super::error::StartError;
use super::groups::NodeFiles;
use super::monitor::{DownNodes, Monitor, Readiness, Repairs, Surveyor};
use super::peers::PeerNet;
use super::upgrade::Upgrade;
use crate::config::{NodeConfig, ShardLimits};
use crate::data_dir::Identity;
use crate::health::Health;
use anabranch_backup::BackupService;
use anabranch_catalog::{LabelNode, NodeLimits, SetNodeLimits, Zone};
use anabranch_cluster::{JoinNode, MetadataNode, MetadataRouter, Router, StorageNode, ViewWatch, reconcile_members};
use anabranch_gateway::AuthorizedGateway;
use anabranch_kms::Kms;
use anabranch_metadata::{Joining, Metadata, MetadataService, announce_label, announce_limits};
use anabranch_runtime::{Env, OnFailure};
use anabranch_storage::{Hosting, Storage};
use std::sync::Arc;

/// The routers that reach data groups and the catalog, whichever node leads them.
pub(super) struct Roles {
    identity: Identity,
    view: ViewWatch,
    /// The metadata role of this node.
    pub service: MetadataService,
    /// Routes to the leaders of data groups.
    pub router: Router,
    /// Routes to the catalog's leader.
    pub metadata: MetadataRouter,
}

impl Roles {
    /// Connects the roles and serves them to peers.
    pub fn start(
        identity: Identity,
        net: &PeerNet,
        metadata: &Metadata,
        storage: &Arc<Storage>,
        view: &ViewWatch,
        env: &Env,
    ) -> Self {
        let (node, links) = (identity.node, || net.links.clone());
        let local: Arc<dyn StorageNode> = Arc::clone(storage) as _;
        let router = Router::for_cluster(node, Arc::clone(&local), links(), view.clone(), env.clone());
        let service = metadata.service(router.clone());
        let local_metadata: Arc<dyn MetadataNode> = Arc::new(service.clone());
        let leaders =
            MetadataRouter::for_cluster(node, Arc::clone(&local_metadata), links(), view.clone(), env.clone());
        let joining: Arc<dyn JoinNode> = Arc::new(Joining {
            cluster: identity.cluster,
            metadata: Arc::new(leaders.clone()),
            view: view.clone(),
            env: env.clone(),
        });
        net.served.storage.started(local);
        net.served.metadata.started(local_metadata);
        net.served.joining.started(joining);
        let leader: Arc<dyn MetadataNode> = Arc::new(leaders.clone());
        let members = reconcile_members(metadata.group().clone(), view.clone(), leader, env.clone());
        env.tasks.spawn("membership", OnFailure::ShutDown, members);
        Roles { identity, view: view.clone(), service, router, metadata: leaders }
    }

    /// Records this node's addresses, zone, roles, name and limits in the catalog. A sole member waits for the update.
    /// In a larger cluster it may need a majority, so it runs in the background.
    pub async fn announce(
        &self,
        config: &NodeConfig,
        upgrade: &Arc<Upgrade>,
        net: &PeerNet,
        metadata: &Metadata,
        env: &Env,
    ) -> Result<(), StartError> {
        let Identity { node, incarnation, .. } = self.identity;
        let zone = Zone::new(&config.zone)?;
        let label = LabelNode { node, incarnation, roles: config.roles, name: config.name.clone() };
        let labelling = announce_label(self.metadata.clone(), label, self.view.clone(), env.clone());
        env.tasks.spawn_until_stopped("announce-label", OnFailure::ShutDown, labelling);

        let announcing = Arc::clone(upgrade).announce(zone, net.served.upgrade.clone());
        let is_alone = metadata.group().is_alone().await;
        if is_alone {
            announcing.await?;
        } else {
            env.tasks.spawn_until_stopped("announce", OnFailure::ShutDown, announcing);
        }
        let limits = match config.limits {
            ShardLimits::Aws => NodeLimits::Enforced,
            ShardLimits::Off => NodeLimits::Off,
        };
        let limits = SetNodeLimits { node, incarnation, limits };
        announce_limits(self.metadata.clone(), limits, self.view.clone(), is_alone, env).await;
        Ok(())
    }

    /// Returns the implementation of the admin operations.
    pub fn operations(&self, metadata: &Metadata, upgrade: &Arc<Upgrade>, env: &Env) -> NodeOperations {
        NodeOperations {
            this: self.identity.node,
            view: self.view.clone(),
            router: self.router.clone(),
            metadata: self.metadata.clone(),
            own_metadata: metadata.clone(),
            upgrade: Arc::clone(upgrade),
            env: env.clone(),
        }
    }

    /// Returns the service for the calls of backups and restores.
    pub fn backups(
        &self,
        config: &NodeConfig,
        gateway: Arc<AuthorizedGateway>,
        kms: Arc<dyn Kms>,
        env: &Env,
    ) -> BackupService {
        BackupService {
            cluster: self.identity.cluster,
            account: config.account,
            view: self.view.clone(),
            router: self.router.clone(),
            metadata: self.metadata.clone(),
            gateway,
            kms,
            env: env.clone(),
        }
    }

    /// Starts watching the cluster, and returns the nodes that are down and the repairs from now on.
    pub async fn monitor(
        &self,
        config: &NodeConfig,
        net: &PeerNet,
        health: &Health,
        env: &Env,
    ) -> (DownNodes, Repairs) {
        let surveyor =
            Surveyor { view: self.view.clone(), router: self.router.clone(), metadata: self.metadata.clone() };
        let listed = config.listed_peers.iter().map(|peer| peer.as_str().to_owned()).collect();
        let (readiness, down) = (Readiness::new(self.identity.node, listed), DownNodes::default());
        let (peers, health, repairs) = (Arc::clone(&net.known), health.clone(), Repairs::default());
        let this = self.identity.node;
        let vitals = Arc::clone(&net.options.vitals);
        Monitor {
            this,
            surveyor,
            vitals,
            readiness,
            peers,
            health,
            down: Arc::clone(&down),
            repairs: Arc::clone(&repairs),
        }
        .start(env)
        .await;
        (down, repairs)
    }

    /// Starts the replicas that the catalog places here, now and later.
    pub async fn host(
        &self,
        storage: &Arc<Storage>,
        net: &PeerNet,
        files: NodeFiles,
        env: &Env,
    ) -> Result<(), StartError> {
        let log = files.log.clone();
        let data_dir = files.stores.data_dir.clone();
        let hosting = Hosting {
            node: self.identity.node,
            storage: Arc::clone(storage),
            replicas: net.served.replicas.clone(),
            view: self.view.clone(),
            metadata: Arc::new(self.metadata.clone()),
            router: self.router.clone(),
            files: Arc::new(files),
            env: env.clone(),
        };
        hosting.start_all().await?;
        let eraser = Eraser { hosting: hosting.clone(), log, data_dir };
        env.tasks.spawn_until_stopped("erasure", OnFailure::ShutDown, async move { eraser.run().await });
        env.tasks.spawn("hosting", OnFailure::ShutDown, hosting.follow());
        Ok(())
    }
}
