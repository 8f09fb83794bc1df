//! Reports a backup to its cluster, which exports the time of the last one as a metric.

use crate::call::Call;
use crate::job::Job;
use crate::manifest::Manifest;
use crate::node::Node;
use anabranch_cluster::pack;
use std::time::Duration;

impl Job<'_> {
    /// Call it for a committed backup. An incomplete one is not reported. A failure does not fail that backup.
    pub(crate) async fn record_backup(&self, node: &dyn Node, manifest: &Manifest, interval: Duration) {
        let age = Duration::from_millis(self.env.now().millis_since(manifest.created));
        let seconds = u32::try_from(interval.as_secs()).unwrap_or(u32::MAX);
        if manifest.is_complete()
            && let Err(error) = node.run(Call::RecordBackup(age), &pack(&seconds, &[])).await
        {
            self.warn(format!("the cluster's metric of its last backup was not updated: {error}"));
        }
    }
}
