//! The lock file that limits a directory to one process.

use super::DataDirError;
use rustix::fs::FlockOperation;
use std::fs::{File, OpenOptions};
use std::io::{ErrorKind, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

pub(super) const LOCK_FILE: &str = "LOCK";
/// The read limit for the lock file.
pub(super) const LOCK_TEXT_BYTES_MAX: u64 = 32;

/// Locks the directory against every other process.
pub(crate) fn lock(path: &Path) -> Result<File, DataDirError> {
    let file_path = path.join(LOCK_FILE);
    let failed = |source| DataDirError::io("lock", &file_path, source);
    let mut file =
        OpenOptions::new().create(true).truncate(false).read(true).write(true).open(&file_path).map_err(failed)?;
    match rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => {}
        Err(rustix::io::Errno::WOULDBLOCK) => {
            return Err(DataDirError::Locked { path: path.to_owned(), pid: pid_in(file) });
        }
        Err(errno) => return Err(failed(errno.into())),
    }
    file.set_len(0).map_err(failed)?;
    writeln!(file, "{}", std::process::id()).map_err(failed)?;
    Ok(file)
}

/// Whether a process holds the directory at `path`. The probe briefly takes the lock, so a node that starts at that
/// moment fails.
pub(crate) fn is_held(path: &Path) -> Result<bool, DataDirError> {
    let file_path = path.join(LOCK_FILE);
    let failed = |source| DataDirError::io("inspect", &file_path, source);
    let file = match File::open(&file_path) {
        Ok(file) => file,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false),
        Err(error) => return Err(failed(error)),
    };
    match rustix::fs::flock(&file, FlockOperation::NonBlockingLockShared) {
        Ok(()) => Ok(false),
        Err(rustix::io::Errno::WOULDBLOCK) => Ok(true),
        Err(errno) => Err(failed(errno.into())),
    }
}

/// Returns `None` if the holder has not written its pid yet.
fn pid_in(file: File) -> Option<u32> {
    let mut text = String::new();
    file.take(LOCK_TEXT_BYTES_MAX).read_to_string(&mut text).ok()?;
    text.lines().next()?.trim().parse().ok()
}

/// The modification time of the lock file. The pid in it is the same at every start of a container.
pub(super) fn last_start(directory: &Path) -> Option<String> {
    let lock = directory.join(LOCK_FILE).metadata().ok()?;
    Some(format!("{}.{:09}", lock.mtime(), lock.mtime_nsec()))
}
