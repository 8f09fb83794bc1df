//! Creates directories durably. A new name survives a power loss only after its parent is synced.

use std::fs::{DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

/// Durably creates `dir` and any missing ancestors. They get mode 0700 because they hold records and keys.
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

/// The parent directory, or `None` for a bare relative name.
fn parent(path: &Path) -> Option<&Path> {
    path.parent().filter(|parent| !parent.as_os_str().is_empty())
}

/// The bytes available to this user on the file system of `dir`, or 0 on error.
pub(crate) fn available_bytes(dir: &Path) -> u64 {
    rustix::fs::statvfs(dir).map_or(0, |stat| stat.f_bavail.saturating_mul(stat.f_frsize))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::{self, Permissions};
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn missing_ancestors_are_created_and_existing_ones_kept() {
        let temporary = tempfile::tempdir().expect("temporary directory");
        let dir = temporary.path().join("a/b/c");
        create(&dir).expect("created");
        fs::write(dir.join("file"), "kept").expect("written");
        create(&dir).expect("it already exists");
        assert_eq!(fs::read_to_string(dir.join("file")).expect("readable"), "kept");
    }

    #[test]
    fn new_directories_are_private_regardless_of_their_parent() {
        let temporary = tempfile::tempdir().expect("temporary directory");
        fs::set_permissions(temporary.path(), Permissions::from_mode(0o755)).expect("the test owns it");
        let groups = temporary.path().join("groups");
        create(&groups.join("00001")).expect("created");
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
