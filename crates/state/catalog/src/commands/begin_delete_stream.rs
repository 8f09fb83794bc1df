//! Starts to delete a stream, which stops its traffic.

use crate::apply::Apply;
use crate::commands::declare::{command, encoded};
use crate::edit::Edit;
use crate::stream::{StreamMap, StreamStatus};
use anabranch_types::{AccountId, GroupId, MapVersion, StreamName, StreamUid};

command! {
    /// Proposed for DeleteStream until the cluster supports [`crate::BeginDeleteStreamByUid`]. It applies in any
    /// status, even to a stream that is still being created (source: kinesalite; AWS does not specify this).
    pub struct BeginDeleteStream -> Result<StreamDeleting, BeginDeleteStreamError> {
        pub account: AccountId,
        pub name: StreamName,
    }
}

encoded! {
    /// The stream is `Deleting`. When each group has applied its drop entry (D8), propose
    /// `FinishDeleteStream`.
    pub struct StreamDeleting {
        pub uid: StreamUid,
        /// The groups that hold its shards, by id.
        pub groups: Vec<GroupId>,
        /// The first map version with the stream's current state.
        pub version: MapVersion,
    }
}

encoded! {
    #[derive(thiserror::Error)]
    pub enum BeginDeleteStreamError {
        #[error("there is no stream of this name")]
        1 => NotFound,
        #[error("the stream is protected")]
        2 => Protected,
    }
}

impl Apply for BeginDeleteStream {
    fn apply(self, edit: &mut Edit<'_>) -> Result<StreamDeleting, BeginDeleteStreamError> {
        let named = edit.catalog().map.stream_named(self.account, &self.name).cloned();
        let stream = named.ok_or(BeginDeleteStreamError::NotFound)?;
        if is_protected(&stream) {
            return Err(BeginDeleteStreamError::Protected);
        }
        Ok(begin_delete(edit, &stream))
    }
}

/// A cancelled restore deletes its unpublished copies of protected streams, and that deletion must be able to finish.
pub(super) fn is_protected(map: &StreamMap) -> bool {
    map.stream.is_protected && map.stream.status != StreamStatus::Deleting
}

/// Marks the stream `Deleting`, unless it already is.
pub(super) fn begin_delete(edit: &mut Edit<'_>, stream: &StreamMap) -> StreamDeleting {
    let uid = stream.stream.uid;
    let groups = stream.groups();
    if stream.stream.status == StreamStatus::Deleting {
        return StreamDeleting { uid, groups, version: stream.stream.version };
    }

    let version = edit.next_version();
    edit.set_status(stream, StreamStatus::Deleting);
    StreamDeleting { uid, groups, version }
}
