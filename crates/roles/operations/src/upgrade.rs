//! Keeps the cluster at its feature level after an upgrade, so that the older build can return
//! (docs/internals/design/upgrades.md).
//!
//! The catalog raises its level to the lowest that the nodes announce. An upgraded node therefore announces the
//! cluster's level, until the wait ends or an operator finishes the upgrade. Each node announces only for itself.

mod builds;
mod floor;
mod obstacles;
mod wait;
mod wait_file;

use crate::operations::OperationError;
use anabranch_admin_api::UpgradeStatus;
use anabranch_catalog::{Node, UPGRADE_ADVICE, UpdateNode, Zone};
use anabranch_cluster::{
    MetadataNode, MetadataRouter, NodeError, PeerLinks, Role, UpgradeCall, UpgradeNode, UpgradeReport, ViewWatch,
    propose,
};
use anabranch_metadata::{NotAMember, announce};
use anabranch_runtime::Env;
use builds::Builds;
pub use floor::OlderNode;
use futures::future::{BoxFuture, join_all};
pub use obstacles::ImplicitOperators;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
pub use wait::Wait;
pub use wait_file::WaitFile;

/// How long a node may take to respond, including its announcement.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);

/// This node's part in an upgrade.
pub struct Upgrade {
    /// Announces the level of this build.
    update: UpdateNode,
    wait: Wait,
    rollback_warnings: RollbackWarnings,
    /// Whether this node will reject plaintext from its peers.
    encrypts: bool,
    implicit_operators: ImplicitOperators,
    /// This node's own.
    obstacles: Mutex<Vec<String>>,
    view: ViewWatch,
    metadata: MetadataRouter,
    links: PeerLinks,
    env: Env,
    /// The newest reports.
    builds: Mutex<Builds>,
    warnings: Mutex<Vec<String>>,
}

/// Reads the node's files, and describes the settings that the last release rejects.
pub type RollbackWarnings = Arc<dyn Fn() -> Vec<String> + Send + Sync>;

/// What an upgrade must know of the node's settings.
pub struct UpgradeSettings {
    /// Announces the level of this build.
    pub update: UpdateNode,
    pub wait: Wait,
    pub rollback_warnings: RollbackWarnings,
    /// Whether this node will reject plaintext from its peers.
    pub encrypts: bool,
    pub implicit_operators: ImplicitOperators,
}

impl Upgrade {
    pub fn new(
        settings: UpgradeSettings,
        view: ViewWatch,
        metadata: MetadataRouter,
        links: PeerLinks,
        env: Env,
    ) -> Self {
        let UpgradeSettings { update, wait, rollback_warnings, encrypts, implicit_operators } = settings;
        let node = update.node;
        let own = wait.report(update.feature_level, Vec::new());
        let reports =
            view.load().map.nodes().map(|known| (known.id, (known.id == node).then(|| own.clone()))).collect();
        Upgrade {
            update,
            wait,
            rollback_warnings,
            encrypts,
            implicit_operators,
            obstacles: Mutex::default(),
            view,
            metadata,
            links,
            env,
            builds: Mutex::new(Builds(reports)),
            warnings: Mutex::default(),
        }
    }

    /// Records this node in the catalog, and then starts the wait.
    ///
    /// # Errors
    /// [`NotAMember`] if the catalog rejects the node.
    pub async fn announce(self: Arc<Self>, zone: Zone, served: Role<dyn UpgradeNode>) -> Result<(), NotAMember> {
        let build = self.update.feature_level;
        let mut update = self.update.clone();
        // A peer that is still down could hide an obstacle, so such a finish waits until all nodes respond.
        if !self.wait.length.is_zero() || !self.unchecked_peers().is_empty() || self.check_obstacles(Vec::new()).await {
            update.feature_level = build.min(self.view.load().feature_level);
        }
        while let Err(rejection) = announce(&self.metadata, update.clone(), zone.clone(), &self.env).await {
            // The view was stale. Each attempt has a higher level, up to the build's.
            let cluster = rejection.cluster_level().filter(|_| update.feature_level < build).ok_or(rejection)?;
            update.feature_level = build.min(cluster);
        }
        // The announcement above would undo an earlier request to finish.
        served.started(Arc::clone(&self) as _);
        self.start_waiting();
        Ok(())
    }

    fn is_pending(&self) -> bool {
        self.view.load().feature_level < self.update.feature_level
    }

    pub fn status(&self) -> Option<UpgradeStatus> {
        let builds = self.builds.lock();
        (self.is_pending() && !self.view.load().is_below_floor()).then(|| UpgradeStatus {
            feature_level: builds.target(),
            remaining_seconds: builds.remaining().as_secs(),
            older_nodes: builds.older(),
            down_nodes: builds.down(),
            warnings: self.warnings.lock().clone(),
            obstacles: builds.obstacles(),
        })
    }

    /// The level of the build of `node`. The catalog has a lower one during the wait.
    pub fn build_level(&self, node: &Node) -> u16 {
        self.builds.lock().level(node.id).filter(|_| self.is_pending()).unwrap_or(node.feature_level)
    }

    /// Lets every node announce its build, and returns the cluster's level. The level rises with the last
    /// announcement, so an attempt that ends before it leaves a rollback possible.
    pub async fn finish(&self) -> Result<u16, OperationError> {
        let builds = self.call_all(UpgradeCall::Report).await;
        let target = builds.target();
        if self.view.load().feature_level >= target {
            return Ok(self.view.load().feature_level);
        }
        if let Some(node) = builds.older().first() {
            return Err(OperationError::Rejected(format!("node {node} runs an older build: {UPGRADE_ADVICE}")));
        }
        if let Some(node) = builds.down().first() {
            return Err(OperationError::Rejected(format!(
                "node {node} does not respond, so its build is unknown: start it, or decommission it and wait until \
                 `anabranch node ls` no longer lists it"
            )));
        }
        reject_obstacles(&builds)?;

        // The link to a node that has just started is first checked here.
        reject_obstacles(&self.call_all(UpgradeCall::Finish).await)?;
        if self.view.wait_within(CALL_TIMEOUT, |view| view.feature_level >= target).await.is_none() {
            let reason = "not every node has confirmed the upgrade: see `anabranch health`, and run the command again";
            return Err(OperationError::Unavailable(reason.to_owned()));
        }
        // Repeating the call updates each node's view, so that all accept new features when the command returns.
        self.call_all(UpgradeCall::Finish).await;
        Ok(target)
    }

    fn has_announced_build(&self) -> bool {
        let view = self.view.load();
        view.map.node(self.update.node).is_some_and(|node| node.feature_level > view.feature_level)
    }

    /// Announces the cluster's level again after a finish that failed halfway. Otherwise the removal of the node that
    /// missed it would raise the level. The catalog rejects this if the level has risen meanwhile.
    async fn withdraw(&self) {
        let update = UpdateNode { feature_level: self.view.load().feature_level, ..self.update.clone() };
        match propose(&self.metadata, &update).await {
            Ok(Ok(_)) => tracing::info!("not every node has confirmed the upgrade, so its wait continues"),
            outcome => tracing::debug!(?outcome, "cannot withdraw the announcement of this build"),
        }
    }

    async fn call_all(&self, call: UpgradeCall) -> Builds {
        let view = self.view.load();
        let calls: Vec<_> = view.map.nodes().map(|node| self.call(node, call)).collect();
        let reports = join_all(calls).await;
        Builds(view.map.nodes().map(|node| node.id).zip(reports).collect())
    }

    async fn call(&self, node: &Node, call: UpgradeCall) -> Option<UpgradeReport> {
        let response = async {
            if node.id == self.update.node {
                return self.upgrade(call).await;
            }
            // A build without the call is older than any other.
            Ok(self.links.metadata(node.id).upgrade(call).await?.unwrap_or_default())
        };
        let report = tokio::time::timeout(CALL_TIMEOUT, response).await.ok()?;
        report.inspect_err(|error| tracing::debug!(node = %node.id, ?call, %error, "an upgrade call failed")).ok()
    }
}

fn reject_obstacles(builds: &Builds) -> Result<(), OperationError> {
    match &builds.obstacles()[..] {
        [] => Ok(()),
        obstacles => Err(OperationError::Rejected(obstacles.join("; "))),
    }
}

impl UpgradeNode for Upgrade {
    fn upgrade(&self, call: UpgradeCall) -> BoxFuture<'_, Result<UpgradeReport, NodeError>> {
        Box::pin(async move {
            if call == UpgradeCall::Finish && self.is_pending() && !self.check_obstacles(self.unchecked_peers()).await {
                let outcome = propose(&self.metadata, &self.update).await?;
                outcome.map_err(NodeError::unavailable)?;
                self.metadata.version().await?;
            }
            Ok(self.wait.report(self.update.feature_level, self.obstacles.lock().clone()))
        })
    }
}
