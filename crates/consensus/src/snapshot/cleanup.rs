//! What a crash leaves behind of snapshots, and what of it is removed at start.

use super::config::Snapshots;
use super::staging::{Staging, remove_if_exists};
use anabranch_types::GroupId;
use std::io;

/// Removes copies for others, which nobody is offered any more, and a pull that the state has passed: `applied_index`.
/// A pull that is still of use stays, for when it is offered again: the last entry that it covers. Blocks.
pub(crate) fn clear(snapshots: &Snapshots, group: GroupId, applied_index: Option<u64>) -> io::Result<Option<u64>> {
    remove_if_exists(&snapshots.outgoing_dir(group))?;
    let staging = Staging::in_dir(snapshots.incoming_dir(group));
    match staging.found() {
        Some((_, id)) if Some(id.last.index) > applied_index => Ok(Some(id.last.index)),
        Some(_) | None => staging.remove().map(|()| None),
    }
}

impl Snapshots {
    /// Removes all that is kept of snapshots for a replica of `group` that has ended for good: what it
    /// pulled and what others pulled of it. Doing it again does no harm. Blocks.
    ///
    /// # Errors
    /// The disk refuses.
    pub fn remove(&self, group: GroupId) -> io::Result<()> {
        remove_if_exists(&self.outgoing_dir(group))?;
        remove_if_exists(&self.incoming_dir(group))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::AppliedState;
    use crate::snapshot::SnapshotOptions;
    use crate::snapshot::manifest::Manifest;
    use anabranch_runtime::Env;
    use anabranch_types::{ReplicaId, Timestamp};
    use anabranch_walog::LogId;
    use std::fs;

    #[test]
    fn a_pull_outlasts_a_restart_until_the_state_has_passed_it() {
        let scratch = tempfile::tempdir().expect("a temporary directory");
        let options = SnapshotOptions::in_dir(scratch.path().to_owned());
        let (snapshots, group) = (Snapshots::new(options, Env::simulated(Timestamp::EPOCH, 1)), GroupId(1));
        let applied = AppliedState { last: Some(LogId { term: 1, index: 5 }), membership: None };
        let manifest = Manifest { group, origin: ReplicaId(1), applied, files: Vec::new() };
        Staging::in_dir(snapshots.incoming_dir(group)).begin(&manifest.encode()).expect("begun");
        assert_eq!(clear(&snapshots, group, Some(4)).expect("cleared"), Some(5));
        assert_eq!(clear(&snapshots, group, Some(5)).expect("cleared"), None);
        assert!(!snapshots.incoming_dir(group).exists());
    }

    #[test]
    fn nothing_of_a_group_s_snapshots_outlives_its_replica_and_those_of_others_stay() {
        let scratch = tempfile::tempdir().expect("a temporary directory");
        let options = SnapshotOptions::in_dir(scratch.path().to_owned());
        let snapshots = Snapshots::new(options, Env::simulated(Timestamp::EPOCH, 1));
        for name in ["00001.incoming", "00001.outgoing", "00002.incoming", "00001"] {
            fs::create_dir(scratch.path().join(name)).expect("made");
        }
        fs::write(scratch.path().join("00001.incoming/manifest"), "half a pull").expect("written");
        snapshots.remove(GroupId(1)).expect("removed");
        snapshots.remove(GroupId(1)).expect("nothing to remove");
        let there = |name: &str| scratch.path().join(name).exists();
        assert!(!there("00001.incoming") && !there("00001.outgoing"));
        assert!(there("00002.incoming") && there("00001"));
    }
}
