//! Records the time of the last complete backup, and the interval between backups, for monitoring.

use crate::commands::checks::Gated;
use crate::commands::declare::{command, command_errors};
use crate::edit::Edit;
use crate::recorded::Recorded;
use anabranch_types::Timestamp;
use std::time::Duration;

command! {
    /// Replaces the recorded time, even a later one. A time from a wrong clock would otherwise hide a lack of backups.
    #[derive(Copy)]
    pub struct RecordBackup -> Result<Recorded, RecordBackupError> {
        /// When the backup began, by the proposer's clock.
        pub began: Timestamp,
    }
}

command! {
    #[derive(Copy)]
    pub struct SetBackupInterval -> Result<Recorded, RecordBackupError> {
        /// Zero after a single backup.
        pub interval: Duration,
    }
}

command_errors! {
    RecordBackupError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
    }
}

impl Gated for RecordBackup {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, RecordBackupError> {
        if edit.catalog().map.last_backup() != Some(self.began) {
            edit.put_last_backup(self.began);
        }
        Ok(edit.recorded())
    }
}

impl Gated for SetBackupInterval {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, RecordBackupError> {
        if edit.catalog().map.backup_interval() != self.interval {
            edit.put_backup_interval(self.interval);
        }
        Ok(edit.recorded())
    }
}
