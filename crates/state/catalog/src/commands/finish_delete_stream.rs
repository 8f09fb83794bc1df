//! Removes a stream whose records have been dropped.

use crate::apply::Apply;
use crate::commands::declare::{command, encoded};
use crate::edit::Edit;
use crate::feature_level::DELETED_STREAMS_LEVEL;
use crate::rows::CreatedFloor;
use crate::stream::StreamStatus;
use anabranch_types::{MapVersion, StreamUid};

command! {
    /// Proposed once every group has dropped the stream's shards. Idempotent. The shards' highest creation second is
    /// kept, so that a new stream of the same name gets higher sequence numbers (D5).
    #[derive(Copy)]
    pub struct FinishDeleteStream -> Result<StreamDeleted, FinishDeleteStreamError> {
        pub uid: StreamUid,
    }
}

encoded! {
    #[derive(Copy)]
    pub struct StreamDeleted {
        /// A map version without the stream.
        pub version: MapVersion,
    }
}

encoded! {
    #[derive(thiserror::Error)]
    pub enum FinishDeleteStreamError {
        #[error("stream {uid} is {status:?}, not being deleted")]
        1 => NotDeleting { uid: StreamUid, status: StreamStatus },
        /// No stream ever had this uid.
        #[error("there never was a stream {uid}")]
        2 => NeverExisted { uid: StreamUid },
    }
}

impl Apply for FinishDeleteStream {
    fn apply(self, edit: &mut Edit<'_>) -> Result<StreamDeleted, FinishDeleteStreamError> {
        let (uid, catalog) = (self.uid, edit.catalog());
        if uid.0 == 0 || uid >= catalog.counters.next_stream {
            return Err(FinishDeleteStreamError::NeverExisted { uid });
        }
        let Some(stream) = catalog.map.stream(uid).cloned() else {
            return Ok(StreamDeleted { version: catalog.map.version() });
        };
        let status = stream.stream.status;
        if status != StreamStatus::Deleting {
            return Err(FinishDeleteStreamError::NotDeleting { uid, status });
        }
        let used = stream.shards().iter().map(|shard| shard.created_s).max();
        let floor = CreatedFloor { created_s: used.expect("a stream has shards") };
        let version = edit.next_version();
        edit.put_floor(stream.stream.account, stream.stream.name.clone(), floor);
        edit.remove_stream(&stream);
        if edit.catalog().feature_level() >= DELETED_STREAMS_LEVEL {
            edit.put_deleted_stream(&stream.stream);
        }
        Ok(StreamDeleted { version })
    }
}
