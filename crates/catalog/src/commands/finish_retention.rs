//! Ends a change of a stream's retention that all of its groups know.

use crate::codec::fields;
use crate::command::Command;
use crate::commands::CommandKind;
use crate::commands::checks::{Gated, find_stream};
use crate::commands::errors::command_errors;
use crate::edit::Edit;
use crate::recorded::Recorded;
use crate::stream::retention::RetentionChanges;
use crate::stream::{Stream, StreamStatus};
use anabranch_types::{MapVersion, StreamUid};

/// Proposed by the retention controller when every group of the stream keeps its records as the
/// change says; may be repeated. The stream is active, unless it is being deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FinishRetention {
    /// The stream.
    pub uid: StreamUid,
    /// The change: `RetentionChanges::last`.
    pub change: MapVersion,
}

fields!(FinishRetention { uid, change });

command_errors! {
    /// The stream stays as it is.
    FinishRetentionError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoStream,
        /// The stream's retention was never changed so.
        #[error("the stream's retention has no change {change}")]
        4 => NotUnderway {
            /// The change asked for.
            change: MapVersion,
        },
    }
}

impl Command for FinishRetention {
    const KIND: CommandKind = CommandKind::FinishRetention;
    type Output = Recorded;
    type Error = FinishRetentionError;
}

impl Gated for FinishRetention {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, FinishRetentionError> {
        let (uid, change, catalog) = (self.uid, self.change, edit.catalog());
        let map = find_stream(catalog, uid)?;
        let stream = &map.stream;
        if change == MapVersion(0) || change > stream.retention_changes.last {
            return Err(FinishRetentionError::NotUnderway { change });
        }
        let pending = stream.retention_changes.pending.filter(|_| change == stream.retention_changes.last);
        // An earlier change is over; so is this one when nothing is pending.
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
