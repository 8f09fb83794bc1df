//! Activates a new stream.

use crate::apply::Apply;
use crate::commands::checks::Gated;
use crate::commands::declare::{command, command_errors, encoded};
use crate::edit::Edit;
use crate::stream::StreamStatus;
use anabranch_types::{GroupId, MapVersion, StreamUid};

command! {
    /// Proposed once all groups of the stream have created its shards, until the cluster supports
    /// [`ActivatePlacedStream`]. Idempotent.
    #[derive(Copy)]
    pub struct ActivateStream -> Result<StreamActivated, ActivateStreamError> {
        pub uid: StreamUid,
    }
}

encoded! {
    #[derive(Copy)]
    pub struct StreamActivated {
        /// The first map version with the stream's current state.
        pub version: MapVersion,
    }
}

encoded! {
    #[derive(thiserror::Error)]
    pub enum ActivateStreamError {
        #[error("there is no stream {uid}")]
        1 => NotFound { uid: StreamUid },
        /// Its deletion began before it was active.
        #[error("stream {uid} is being deleted")]
        2 => Deleting { uid: StreamUid },
    }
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

command! {
    /// As [`ActivateStream`], but rejected if [`crate::SetUnavailableGroups`] has moved a shard in the meantime.
    pub struct ActivatePlacedStream -> Result<StreamActivated, ActivatePlacedStreamError> {
        pub uid: StreamUid,
        /// The group that has created each shard, by shard id.
        pub groups: Vec<GroupId>,
    }
}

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
