//! Completes a retention change.

use crate::commands::checks::{Gated, find_stream};
use crate::commands::declare::{command, command_errors};
use crate::edit::Edit;
use crate::recorded::Recorded;
use crate::stream::retention::RetentionChanges;
use crate::stream::{Stream, StreamStatus};
use anabranch_types::{MapVersion, StreamUid};

command! {
    /// Proposed by the retention controller once every group of the stream has applied the change. Idempotent. The
    /// stream becomes active, unless it is being deleted.
    #[derive(Copy)]
    pub struct FinishRetention -> Result<Recorded, FinishRetentionError> {
        pub uid: StreamUid,
        /// The change: `RetentionChanges::last`.
        pub change: MapVersion,
    }
}

command_errors! {
    FinishRetentionError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoStream,
        /// The stream never had this change.
        #[error("the stream's retention has no change {change}")]
        4 => NotInProgress {
            change: MapVersion,
        },
    }
}

impl Gated for FinishRetention {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, FinishRetentionError> {
        let change = self.change;
        let catalog = edit.catalog();
        let map = find_stream(catalog, self.uid)?;
        let stream = &map.stream;
        if change == MapVersion(0) || change > stream.retention_changes.last {
            return Err(FinishRetentionError::NotInProgress { change });
        }

        let pending = stream.retention_changes.pending.filter(|_| change == stream.retention_changes.last);
        // An older change, or one with nothing pending, has already finished.
        let Some(retention) = pending else { return Ok(edit.recorded()) };

        let status = match stream.status {
            StreamStatus::Deleting => StreamStatus::Deleting,
            StreamStatus::Creating | StreamStatus::Active | StreamStatus::Updating => StreamStatus::Active,
        };
        let retention_changes = RetentionChanges { pending: None, ..stream.retention_changes.clone() };
        let after = Stream { status, retention, retention_changes, ..stream.clone() };
        edit.replace_stream(&map, map.with_stream(after));
        Ok(edit.recorded())
    }
}
