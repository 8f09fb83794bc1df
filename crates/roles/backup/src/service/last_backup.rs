//! Keeps the time of the last backup without gaps in the catalog, from which every node exports it.

use super::{BackupService, CallFailed, rejected};
use anabranch_catalog::{CommandKind, RecordBackup, STREAM_RESTORE_LEVEL, SetBackupInterval};
use anabranch_cluster::{propose, unpack};
use bytes::Bytes;
use std::time::Duration;

/// A time that is closer to the recorded one is not recorded, so that a continuous backup rarely changes the catalog.
const RESOLUTION_MS: u64 = 60_000;

impl BackupService {
    pub(super) async fn record_backup(&self, age: Duration, interval: &Bytes) -> Result<Bytes, CallFailed> {
        let began = self.env.now().minus(age);
        let level = self.view.load().feature_level;
        let last = self.view.load().map.last_backup();
        let is_known = last.is_some_and(|last| last.as_millis().abs_diff(began.as_millis()) < RESOLUTION_MS);
        if level >= STREAM_RESTORE_LEVEL && !is_known {
            propose(&self.metadata, &RecordBackup { began }).await?.map_err(rejected)?;
        }

        let interval = Duration::from_secs(if interval.is_empty() { 0 } else { unpack::<u32>(interval)?.0.into() });
        if level >= CommandKind::SetBackupInterval.level() && interval != self.view.load().map.backup_interval() {
            propose(&self.metadata, &SetBackupInterval { interval }).await?.map_err(rejected)?;
        }
        Ok(Bytes::new())
    }
}
