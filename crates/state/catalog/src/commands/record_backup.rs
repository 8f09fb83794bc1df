//! Records the time of the last backup without gaps, for monitoring.

use crate::codec::fields;
use crate::command::Command;
use crate::commands::CommandKind;
use crate::commands::checks::Gated;
use crate::commands::errors::command_errors;
use crate::edit::Edit;
use crate::recorded::Recorded;
use anabranch_types::Timestamp;

/// Replaces the recorded time, even a later one. A time from a wrong clock would otherwise hide a lack of backups.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordBackup {
    /// When the backup began, by the proposer's clock.
    pub began: Timestamp,
}

fields!(RecordBackup { began });

command_errors! {
    RecordBackupError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
    }
}

impl Command for RecordBackup {
    const KIND: CommandKind = CommandKind::RecordBackup;
    type Output = Recorded;
    type Error = RecordBackupError;
}

impl Gated for RecordBackup {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, RecordBackupError> {
        if edit.catalog().map.last_backup() != Some(self.began) {
            edit.put_last_backup(self.began);
        }
        Ok(edit.recorded())
    }
}
