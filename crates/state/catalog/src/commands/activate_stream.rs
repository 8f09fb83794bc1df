//! Activates a new stream.

use crate::apply::Apply;
use crate::codec::{fields, variants};
use crate::command::Command;
use crate::commands::CommandKind;
use crate::commands::checks::Gated;
use crate::commands::errors::command_errors;
use crate::edit::Edit;
use crate::stream::StreamStatus;
use anabranch_types::{GroupId, MapVersion, StreamUid};

/// Proposed once all groups of the stream have created its shards, until the cluster supports
/// [`ActivatePlacedStream`]. Idempotent.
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

/// As [`ActivateStream`], but rejected if [`crate::SetUnavailableGroups`] has moved a shard in the meantime.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ActivatePlacedStream {
    pub uid: StreamUid,
    /// The group that has created each shard, by shard id.
    pub groups: Vec<GroupId>,
}

fields!(ActivatePlacedStream { uid, groups });

command_errors! {
    ActivatePlacedStreamError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        /// [`ActivateStream`] rejects the stream.
        #[error("{reason}")]
        3 => Stream {
            reason: ActivateStreamError,
        },
        /// The shards must be created again.
        #[error("shards of stream {uid} have moved to other groups")]
        4 => Moved {
            uid: StreamUid,
        },
    }
}

impl Command for ActivatePlacedStream {
    const KIND: CommandKind = CommandKind::ActivatePlacedStream;
    type Output = StreamActivated;
    type Error = ActivatePlacedStreamError;
}

impl Gated for ActivatePlacedStream {
    fn change(self, edit: &mut Edit<'_>) -> Result<StreamActivated, ActivatePlacedStreamError> {
        let uid = self.uid;
        let creating = edit.catalog().map.stream(uid).filter(|map| map.stream.status == StreamStatus::Creating);
        if creating.is_some_and(|map| map.shards().iter().map(|shard| shard.group).ne(self.groups)) {
            return Err(ActivatePlacedStreamError::Moved { uid });
        }
        ActivateStream { uid }.apply(edit).map_err(|reason| ActivatePlacedStreamError::Stream { reason })
    }
}
