//! `backup create --take-over`: keeps the replaced cluster from deleting the objects that its successor has borrowed.

use crate::call::Call;
use crate::create::Start;
use crate::error::{BackupError, failed, survivable};
use crate::job::Job;
use crate::node::Node;
use anabranch_types::ClusterId;
use std::collections::BTreeSet;

impl Job<'_> {
    /// A failure is only a warning, because the new cluster needs its first backup in any case.
    pub(crate) async fn reserve_tier(&self, node: &dyn Node, start: &Start) {
        let Err(cause) = self.try_to_reserve(node, start).await else { return };
        self.warn(format!(
            "no objects of the tier were reserved: {cause}. Their owner can delete borrowed objects until they are \
             adopted. If this cluster replaces it, stop it, and run `anabranch backup adopt-tier`"
        ));
    }

    async fn try_to_reserve(&self, node: &dyn Node, start: &Start) -> Result<(), BackupError> {
        let Some(source) = &start.cluster.restored_from else { return Ok(()) };
        let (lenders, _) = node.query::<BTreeSet<u128>>(Call::ListLenders, &[]).await?;
        if lenders.is_empty() {
            return Ok(());
        }
        // A copy for tests takes a location of its own over, and must not disturb its source. A series of the source
        // that still runs deletes the restored backup within seconds.
        if !start.ids.contains(source) && !self.has_backup_of(&lenders, &start.ids).await? {
            return failed(format!("{} has no backup of their owner", self.repository.location));
        }

        match node.query::<Result<Vec<u128>, String>>(Call::ReserveTier, &[]).await?.0 {
            Ok(clusters) => {
                for cluster in clusters.into_iter().map(ClusterId) {
                    (self.report)(&format!(
                        "reserved the objects of cluster {cluster} in the tier: it stops deleting them, unless it is \
                         older than version 0.5.0"
                    ));
                }
            }
            Err(reason) => self.warn(format!("no objects of the tier were reserved: {reason}")),
        }
        Ok(())
    }

    async fn has_backup_of(&self, clusters: &BTreeSet<u128>, ids: &[String]) -> Result<bool, BackupError> {
        for id in ids.iter().rev() {
            self.progress(|| format!("looking for the old cluster in backup {id}"));
            if survivable(self.repository.manifest(id).await)?.is_ok_and(|found| clusters.contains(&found.cluster)) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
