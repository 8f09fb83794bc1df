//! Keeps the time of the last backup without gaps in the catalog, from which every node exports it.

use super::{BackupService, CallFailed, rejected};
use anabranch_catalog::{RecordBackup, SetBackupInterval};
use anabranch_cluster::{propose, unpack};
use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;

impl BackupService {
    pub(super) async fn record_backup(&self, age: Duration, interval: &Bytes) -> Result<Bytes, CallFailed> {
        let began = self.env.now().minus(age);
        let interval = Duration::from_secs(if interval.is_empty() { 0 } else { unpack::<u32>(interval)?.0.into() });
        let map = Arc::clone(&self.view.load().map);

        let is_same_series = interval == map.backup_interval();
        let distance =
            map.last_backup().map(|last| Duration::from_millis(last.as_millis().abs_diff(began.as_millis())));
        let is_known = is_same_series && distance.is_some_and(|distance| distance < map.backup_resolution());
        if !is_known {
            propose(&self.metadata, &RecordBackup { began }).await?.map_err(rejected)?;
        }

        if !is_same_series {
            propose(&self.metadata, &SetBackupInterval { interval }).await?.map_err(rejected)?;
        }
        Ok(Bytes::new())
    }
}
