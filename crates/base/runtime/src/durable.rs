//! Writes files and creates directories so that a crash or a power loss leaves the old state or the new one.
//!
//! These functions block, and use the operating system's disk. The log uses the injected [`Fs`](crate::fs::Fs) instead.

use rustix::fs::{Mode, OFlags};
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, BufWriter, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::Path;

/// The mode of a file whose permissions only the umask limits.
pub const MODE_DEFAULT: u32 = 0o666;

const GROUP_WRITES: u32 = 0o020;
/// The sticky bit, and the right of all users to write, as `/tmp` has them.
const PUBLIC: u32 = 0o1002;

/// Creates files and directories that only their owner can access, and a group with which an operator shares them.
///
/// A directory is shared if its group may write to it. The umask has no effect on that group's access.
#[derive(Debug, Clone, Copy)]
pub struct Private {
    group: Option<u32>,
}

impl Private {
    /// The access for everything below `dir`. If that does not exist yet, its nearest ancestor decides.
    pub fn below(dir: &Path) -> Self {
        let found = dir.ancestors().chain([Path::new(".")]).find_map(|dir| fs::metadata(dir).ok());
        let shared = found.filter(|dir| dir.mode() & GROUP_WRITES != 0 && dir.mode() & PUBLIC != PUBLIC);
        Private { group: shared.map(|dir| dir.gid()) }
    }

    /// Creates `dir` and its missing ancestors.
    ///
    /// # Errors
    /// `NotADirectory` if a file is in the way, or any other I/O error.
    pub fn create_dir(self, dir: &Path) -> io::Result<()> {
        if dir.is_dir() {
            return Ok(());
        }
        self.create_dir(parent(dir))?;
        match DirBuilder::new().mode(0o700).create(dir) {
            Ok(()) => self.share(dir, 0o2770),
            Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
            Err(_) if !dir.is_dir() => return Err(rustix::io::Errno::NOTDIR.into()),
            // Another process that created it meanwhile may not have synced it yet.
            Err(_) => {}
        }
        sync_parent(dir)
    }

    /// Opens the file at `path` for appending, and creates it if it is missing.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn append(self, path: &Path) -> io::Result<File> {
        let is_new = !path.exists();
        let file = File::options().create(true).append(true).mode(0o600).open(path)?;
        if is_new {
            self.share(path, 0o660);
        }
        Ok(file)
    }

    /// As [`replace_with`].
    ///
    /// # Errors
    /// As for [`replace_with`].
    pub fn replace_with<E: From<io::Error>>(
        self,
        path: &Path,
        temporary: &Path,
        fill: impl FnOnce(&mut dyn Write) -> Result<(), E>,
    ) -> Result<File, E> {
        replace_with(path, temporary, 0o600, |out| {
            self.share(temporary, 0o660);
            fill(out)
        })
    }

    /// A new entry stays private if its owner is not in the group, or if the file system has no modes.
    fn share(self, path: &Path, mode: u32) {
        let Some(group) = self.group else { return };
        // A member of the group could have replaced it with a link to another file of the owner.
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let Ok(file) = rustix::fs::open(path, flags, Mode::empty()).map(File::from) else { return };
        if file.metadata().is_ok_and(|own| own.gid() == group) || fchown(&file, None, Some(group)).is_ok() {
            let _stays_private = file.set_permissions(Permissions::from_mode(mode));
        }
    }
}

/// Replaces the file at `path` with `bytes`, through the temporary file `PATH.new`.
///
/// # Errors
/// As for [`replace_with`].
pub fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    replace_with(path, &path.with_added_extension("new"), MODE_DEFAULT, |out| out.write_all(bytes)).map(drop)
}

/// Replaces the file at `path` with the output of `fill`, and returns the new file, open for writing.
///
/// `temporary` must be in the same directory, and have no other writer. The file has `mode` from its creation, so other
/// users can never open a private one.
///
/// # Errors
/// The error of `fill`, or any I/O error. `path` is then whole, but may have the old or the new content.
pub fn replace_with<E: From<io::Error>>(
    path: &Path,
    temporary: &Path,
    mode: u32,
    fill: impl FnOnce(&mut dyn Write) -> Result<(), E>,
) -> Result<File, E> {
    // A file that a crash left would keep its own mode.
    match fs::remove_file(temporary) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error.into()),
        Ok(()) | Err(_) => {}
    }
    let mut out = BufWriter::new(File::options().write(true).create_new(true).mode(mode).open(temporary)?);
    let renamed = fill(&mut out).and_then(|()| {
        let file = out.into_inner().map_err(io::IntoInnerError::into_error)?;
        file.sync_all()?;
        fs::rename(temporary, path)?;
        Ok(file)
    });
    // The disk may be full, so a failure frees the space.
    let file = renamed.inspect_err(|_| drop(fs::remove_file(temporary)))?;
    sync_parent(path)?;
    Ok(file)
}

/// Creates `dir` and its missing ancestors. They get mode 0700, because they hold records and keys.
///
/// # Errors
/// `NotADirectory` if a file is in the way, or any other I/O error.
pub fn create_dir(dir: &Path) -> io::Result<()> {
    Private { group: None }.create_dir(dir)
}

/// Makes all earlier creations, renames and removals in `dir` durable.
///
/// # Errors
/// Any I/O error, after which their state is unknown.
pub fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

/// Makes the name of `path` durable, or its removal.
///
/// # Errors
/// As for [`sync_dir`].
pub fn sync_parent(path: &Path) -> io::Result<()> {
    sync_dir(parent(path))
}

fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().permissions().mode() & 0o777
    }

    #[test]
    fn a_replaced_file_has_only_the_new_content() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("state.json");
        replace(&path, b"the first").unwrap();
        fs::write(dir.path().join("state.json.new"), "left by a crash").unwrap();
        replace(&path, b"next").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"next");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_private_file_does_not_inherit_the_mode_of_an_old_temporary_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("key");
        let temporary = dir.path().join("key.tmp");
        fs::write(&temporary, "left by a crash").unwrap();
        fs::set_permissions(&temporary, fs::Permissions::from_mode(0o644)).unwrap();
        let mut file = replace_with(&path, &temporary, 0o600, |out| out.write_all(b"secret")).unwrap();
        file.write_all(b" and more").unwrap();
        assert_eq!(mode(&path), 0o600);
        assert_eq!(fs::read(&path).unwrap(), b"secret and more");
    }

    #[test]
    fn a_failed_write_keeps_the_old_file_and_removes_the_temporary_one() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("state");
        let temporary = dir.path().join("state.tmp");
        replace(&path, b"old").unwrap();
        let failed = replace_with(&path, &temporary, MODE_DEFAULT, |out| {
            out.write_all(&[0; 20_000])?;
            Err(io::Error::from(ErrorKind::StorageFull))
        });
        assert_eq!(failed.unwrap_err().kind(), ErrorKind::StorageFull);
        assert_eq!(fs::read(&path).unwrap(), b"old");
        assert!(!temporary.exists());
    }

    #[test]
    fn missing_directories_are_created_private_and_existing_ones_kept() {
        let root = tempfile::tempdir().unwrap();
        fs::set_permissions(root.path(), fs::Permissions::from_mode(0o755)).unwrap();
        let dir = root.path().join("a/b");
        create_dir(&dir).unwrap();
        fs::write(dir.join("file"), "kept").unwrap();
        create_dir(&dir).unwrap();
        assert_eq!(fs::read(dir.join("file")).unwrap(), b"kept");
        assert_eq!([root.path(), &root.path().join("a"), &dir].map(mode), [0o755, 0o700, 0o700]);
    }

    #[test]
    fn a_file_in_the_way_of_a_directory_is_an_error() {
        let root = tempfile::tempdir().unwrap();
        fs::write(root.path().join("a"), "a file").unwrap();
        for dir in ["a", "a/b"] {
            assert_eq!(create_dir(&root.path().join(dir)).unwrap_err().kind(), ErrorKind::NotADirectory);
        }
    }

    #[test]
    fn the_parent_of_a_bare_name_is_the_working_directory() {
        assert_eq!(parent(Path::new("state")), Path::new("."));
        assert_eq!(parent(Path::new("a/state")), Path::new("a"));
    }
}
