//! What nodes exchange while the cluster keeps the feature level of an older build.

use crate::error::NodeError;
use futures::future::BoxFuture;
use std::time::Duration;

/// One node's part in an upgrade.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UpgradeReport {
    /// The highest feature level of its build.
    pub feature_level: u16,
    /// Its configured wait.
    pub wait: Duration,
    /// How long it has seen all nodes run that level. `None` if it has just joined.
    pub waited: Option<Duration>,
    /// Why it does not announce that level yet, in one sentence each.
    pub obstacles: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UpgradeCall {
    Report,
    /// The node first records the level of its build in the catalog.
    Finish,
}

/// Every node serves this, whatever its roles.
pub trait UpgradeNode: Send + Sync + 'static {
    fn upgrade(&self, call: UpgradeCall) -> BoxFuture<'_, Result<UpgradeReport, NodeError>>;
}
