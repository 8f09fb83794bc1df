//! Starts to delete one incarnation of a stream.

use crate::codec::fields;
use crate::command::Command;
use crate::commands::CommandKind;
use crate::commands::begin_delete_stream::{StreamDeleting, begin_delete};
use crate::commands::checks::{Gated, find_stream};
use crate::commands::errors::command_errors;
use crate::edit::Edit;
use anabranch_types::StreamUid;

/// Proposed for DeleteStream, with the effect of [`crate::BeginDeleteStream`]. Uids are never reused, so a late retry
/// cannot delete a new stream of the same name (I12).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BeginDeleteStreamByUid {
    pub uid: StreamUid,
}

fields!(BeginDeleteStreamByUid { uid });

command_errors! {
    BeginDeleteStreamByUidError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoStream,
    }
}

impl Command for BeginDeleteStreamByUid {
    const KIND: CommandKind = CommandKind::BeginDeleteStreamByUid;
    type Output = StreamDeleting;
    type Error = BeginDeleteStreamByUidError;
}

impl Gated for BeginDeleteStreamByUid {
    fn change(self, edit: &mut Edit<'_>) -> Result<StreamDeleting, BeginDeleteStreamByUidError> {
        let stream = find_stream(edit.catalog(), self.uid)?;
        Ok(begin_delete(edit, &stream))
    }
}
