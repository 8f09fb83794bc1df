//! Removes snapshot files that a crash or a removed replica left behind.

use super::config::Snapshots;
use super::staging::{Staging, remove_if_exists};
use anabranch_types::GroupId;
use std::io;

/// Cleans up at startup. Removes all outgoing copies, and a partial pull that `applied_index` has overtaken. Returns
/// the last index of a partial pull that is kept for resuming. Blocks.
pub(crate) fn clear(snapshots: &Snapshots, group: GroupId, applied_index: Option<u64>) -> io::Result<Option<u64>> {
    remove_if_exists(&snapshots.outgoing_dir(group))?;
    let staging = Staging::in_dir(snapshots.incoming_dir(group));
    match staging.found() {
        Some((_, id)) if Some(id.last.index) > applied_index => Ok(Some(id.last.index)),
        Some(_) | None => staging.remove().map(|()| None),
    }
}

impl Snapshots {
    /// Removes the incoming and outgoing snapshots of a permanently removed replica of `group`. Idempotent. Blocks.
    ///
    /// # Errors
    /// Any I/O error.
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
    fn a_partial_pull_survives_a_restart_until_the_state_overtakes_it() {
        let scratch = tempfile::tempdir().expect("a temporary directory");
        let options = SnapshotOptions::in_dir(scratch.path().to_owned());
        let (snapshots, group) = (Snapshots::new(options, Env::simulated(Timestamp::EPOCH, 1)), GroupId(1));
        let applied = AppliedState { last: Some(LogId { term: 1, index: 5 }), membership: None };
        let manifest = Manifest { group, origin: ReplicaId(1), applied, files: Vec::new(), summary: None };
        Staging::in_dir(snapshots.incoming_dir(group)).begin(&manifest.encode(), false).expect("begun");
        assert_eq!(clear(&snapshots, group, Some(4)).expect("cleared"), Some(5));
        assert_eq!(clear(&snapshots, group, Some(5)).expect("cleared"), None);
        assert!(!snapshots.incoming_dir(group).exists());
    }

    #[test]
    fn removing_the_snapshots_of_a_group_leaves_those_of_other_groups() {
        let scratch = tempfile::tempdir().expect("a temporary directory");
        let options = SnapshotOptions::in_dir(scratch.path().to_owned());
        let snapshots = Snapshots::new(options, Env::simulated(Timestamp::EPOCH, 1));
        for name in ["00001.incoming", "00001.outgoing", "00002.incoming", "00001"] {
            fs::create_dir(scratch.path().join(name)).expect("created");
        }
        fs::write(scratch.path().join("00001.incoming/manifest"), "half a pull").expect("written");
        snapshots.remove(GroupId(1)).expect("removed");
        snapshots.remove(GroupId(1)).expect("nothing to remove");
        let there = |name: &str| scratch.path().join(name).exists();
        assert!(!there("00001.incoming") && !there("00001.outgoing"));
        assert!(there("00002.incoming") && there("00001"));
    }
}
