//! Directories that survive a power loss: a new name is durable only once its parent is synced.

use std::fs::{DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

/// Makes `dir` and what it lacks of its ancestors, durably, for this user only: records and keys lie in them. A
/// no-op when it exists.
pub(crate) fn create(dir: &Path) -> io::Result<()> {
    if dir.is_dir() {
        return Ok(());
    }
    if let Some(parent) = parent(dir) {
        create(parent)?;
    }
    DirBuilder::new().mode(0o700).create(dir)?;
    sync_parent(dir)
}

/// Makes the name of `path` durable.
pub(crate) fn sync_parent(path: &Path) -> io::Result<()> {
    match parent(path) {
        Some(parent) => File::open(parent)?.sync_all(),
        None => File::open(".")?.sync_all(),
    }
}

/// The parent directory; `None` for a bare relative name, which lies in the working directory.
fn parent(path: &Path) -> Option<&Path> {
    path.parent().filter(|parent| !parent.as_os_str().is_empty())
}

/// What the file system of `dir` has left for this user; nothing when it does not tell.
pub(crate) fn available_bytes(dir: &Path) -> u64 {
    rustix::fs::statvfs(dir).map_or(0, |stat| stat.f_bavail.saturating_mul(stat.f_frsize))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::{self, Permissions};
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn missing_ancestors_are_made_and_existing_ones_kept() {
        let temporary = tempfile::tempdir().expect("temporary directory");
        let dir = temporary.path().join("a/b/c");
        create(&dir).expect("made");
        fs::write(dir.join("file"), "kept").expect("written");
        create(&dir).expect("it already exists");
        assert_eq!(fs::read_to_string(dir.join("file")).expect("readable"), "kept");
    }

    #[test]
    fn directories_are_for_their_user_only_whoever_may_read_their_parent() {
        let temporary = tempfile::tempdir().expect("temporary directory");
        fs::set_permissions(temporary.path(), Permissions::from_mode(0o755)).expect("the test owns it");
        let groups = temporary.path().join("groups");
        create(&groups.join("00001")).expect("made");
        for dir in [groups.clone(), groups.join("00001")] {
            assert_eq!(fs::metadata(&dir).expect("it exists").permissions().mode() & 0o777, 0o700, "{dir:?}");
        }
    }

    #[test]
    fn a_file_in_the_way_is_an_error() {
        let temporary = tempfile::tempdir().expect("temporary directory");
        fs::write(temporary.path().join("a"), "a file").expect("written");
        assert!(create(&temporary.path().join("a/b")).is_err());
    }
}
