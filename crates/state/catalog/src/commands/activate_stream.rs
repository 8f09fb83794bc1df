//! Activates a new stream.

use crate::apply::Apply;
use crate::codec::{fields, variants};
use crate::command::Command;
use crate::commands::CommandKind;
use crate::edit::Edit;
use crate::stream::StreamStatus;
use anabranch_types::{MapVersion, StreamUid};

/// Proposed once all groups of the stream have created its shards. Idempotent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ActivateStream {
    pub uid: StreamUid,
}

fields!(ActivateStream { uid });

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StreamActivated {
    /// The first map version with the stream's current state.
    pub version: MapVersion,
}

fields!(StreamActivated { version });

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ActivateStreamError {
    #[error("there is no stream {uid}")]
    NotFound { uid: StreamUid },
    /// Its deletion began before it was active.
    #[error("stream {uid} is being deleted")]
    Deleting { uid: StreamUid },
}

variants!(ActivateStreamError { 1 => NotFound { uid }, 2 => Deleting { uid } });

impl Command for ActivateStream {
    const KIND: CommandKind = CommandKind::ActivateStream;
    type Output = StreamActivated;
    type Error = ActivateStreamError;
}

impl Apply for ActivateStream {
    fn apply(self, edit: &mut Edit<'_>) -> Result<StreamActivated, ActivateStreamError> {
        let uid = self.uid;
        let stream = edit.catalog().map.stream(uid).cloned().ok_or(ActivateStreamError::NotFound { uid })?;
        match stream.stream.status {
            StreamStatus::Creating => {
                let version = edit.next_version();
                edit.set_status(&stream, StreamStatus::Active);
                Ok(StreamActivated { version })
            }
            StreamStatus::Active | StreamStatus::Updating => Ok(StreamActivated { version: stream.stream.version }),
            StreamStatus::Deleting => Err(ActivateStreamError::Deleting { uid }),
        }
    }
}
