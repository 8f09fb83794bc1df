//! Removes a stream whose records have been dropped.

use crate::apply::Apply;
use crate::catalog::Catalog;
use crate::commands::declare::{command, encoded};
use crate::edit::Edit;
use crate::feature_level::{BOUNDED_FLOORS_LEVEL, DELETED_STREAMS_LEVEL};
use crate::limits::FLOORS_MAX;
use crate::rows::CreatedFloor;
use crate::stream::StreamStatus;
use anabranch_types::{AccountId, MapVersion, StreamName, StreamUid};
use std::collections::BTreeSet;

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
        let uid = self.uid;
        let catalog = edit.catalog();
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
        forget_lowest_floors(edit);

        edit.remove_stream(&stream);
        if edit.catalog().feature_level() >= DELETED_STREAMS_LEVEL {
            edit.put_deleted_stream(&stream.stream);
        }
        Ok(StreamDeleted { version })
    }
}

/// An upgraded catalog can have any number of floors. It shrinks in steps, which bounds the rows of one command.
fn forget_lowest_floors(edit: &mut Edit<'_>) {
    let catalog = edit.catalog();
    let excess = catalog.floors.len().saturating_sub(FLOORS_MAX).min(FLOORS_MAX);
    if excess == 0 || catalog.feature_level() < BOUNDED_FLOORS_LEVEL {
        return;
    }
    let mut floors: Vec<_> = catalog.floors.iter().map(|(key, floor)| (floor.created_s, key)).collect();
    let (lowest, ..) = floors.select_nth_unstable(excess);
    let lowest: BTreeSet<_> = lowest.iter().map(|&(_, key)| key.clone()).collect();
    for (account, name) in lowest {
        edit.remove_floor(account, name);
    }
}

impl Catalog {
    /// An upper bound on the creation seconds of the deleted streams of this name. The lowest floors are forgotten
    /// first, so the lowest remaining floor bounds them all.
    pub(super) fn floor_s(&self, account: AccountId, name: &StreamName) -> Option<u64> {
        // A restore removes the floors of its names, so a catalog that has forgotten some can be below the limit.
        let may_have_forgotten = self.feature_level() >= BOUNDED_FLOORS_LEVEL && self.floors.len() >= FLOORS_MAX / 2;
        match self.floors.get(&(account, name.clone())) {
            None if may_have_forgotten => self.floors.values().map(|floor| floor.created_s).min(),
            own => own.map(|floor| floor.created_s),
        }
    }
}
