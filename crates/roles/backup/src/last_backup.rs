//! Reports a backup to its cluster, which exports the time of the last one as a metric.

use crate::call::Call;
use crate::error::BackupError;
use crate::job::Job;
use crate::manifest::Manifest;
use crate::node::Node;
use std::time::Duration;

impl Job<'_> {
    /// Call it for a committed backup. One with gaps is not reported. A failure does not fail that backup.
    pub(crate) async fn record_backup(&self, node: &dyn Node, manifest: &Manifest) {
        let age = Duration::from_millis(self.env.now().millis_since(manifest.created));
        if !manifest.has_gaps()
            && let Err(error) = node.run(Call::RecordBackup(age), &[]).await
            && !matches!(error, BackupError::UnknownCall(_))
        {
            self.warn(format!("the cluster's metric of its last backup was not updated: {error}"));
        }
    }
}
