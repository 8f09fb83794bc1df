//! Finds the backup that an empty cluster hides when it takes a location over, as after a failed restore.

use crate::create::Start;
use crate::error::{BackupError, survivable};
use crate::job::Job;
use crate::manifest::Manifest;
use anabranch_types::ClusterId;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Content {
    Nothing,
    /// As a node's configuration declares them.
    EmptyStreams,
    Data,
}

impl Content {
    fn of(manifest: &Manifest) -> Self {
        if manifest.tables > 0 || manifest.streams.values().any(|records| !records.shards.is_empty()) {
            Content::Data
        } else if manifest.streams.is_empty() {
            Content::Nothing
        } else {
            Content::EmptyStreams
        }
    }
}

impl Job<'_> {
    /// Names the newest of `ids` that has more than `content`, unless that is a backup of `cluster` itself.
    async fn forerunner(&self, ids: &[String], cluster: u128, content: Content) -> Result<Option<String>, BackupError> {
        for id in ids.iter().rev() {
            self.progress(|| format!("looking for streams in backup {id}"));
            let Ok(manifest) = survivable(self.repository.manifest(id).await)? else { continue };
            if Content::of(&manifest) > content {
                let other = ClusterId(manifest.cluster);
                let text = format!("To get the data of cluster {other}, restore with --id {id}");
                return Ok((manifest.cluster != cluster).then_some(text));
            }
        }
        Ok(None)
    }

    /// For a take-over. `is_first` is whether the location has no backup of the cluster.
    pub(crate) async fn warn_of_empty_take_over(&self, start: &Start, is_first: bool) -> Result<(), BackupError> {
        let cluster = &start.cluster;
        let (content, state) = if cluster.streams.is_empty() && start.coordination.tables == 0 {
            (Content::Nothing, "is empty")
        } else if is_first && cluster.restored_from.is_none() {
            (Content::EmptyStreams, "was not restored")
        } else {
            return Ok(());
        };
        if let Some(remedy) = self.forerunner(&start.ids, cluster.id, content).await? {
            self.warn(format!("this cluster {state}, but a plain restore now takes its backup. {remedy}"));
        }
        Ok(())
    }

    /// For a restore of the whole cluster that has chosen the newest backup.
    pub(crate) async fn warn_of_empty_backup(&self, manifest: &Manifest) -> Result<(), BackupError> {
        let content = Content::of(manifest);
        if content == Content::Data {
            return Ok(());
        }
        if let Some(remedy) = self.forerunner(&self.repository.ids().await?, manifest.cluster, content).await? {
            let id = &manifest.id;
            self.warn(format!("backup {id} has no records: an empty cluster has taken the location over. {remedy}"));
        }
        Ok(())
    }
}
