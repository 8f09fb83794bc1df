//! Marks the directories of `dev --ephemeral`, and removes those that a killed process has left.
//!
//! The mark is a line in the lock file. Only the lock's holder writes it, so a directory that is being created has none.
//! Every later start rewrites that file, so a directory that was opened with `--data-dir` has none either.

use super::DataDirError;
use super::lock::{LOCK_FILE, LOCK_TEXT_BYTES_MAX};
use rustix::fs::{FlockOperation, Mode, OFlags, flock};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;

const MARK: &[u8] = b"ephemeral\n";

/// Marks the directory whose `lock` the caller holds.
///
/// Returns a lock on the directory itself, so that systemd-tmpfiles skips it. Otherwise it deletes files that are
/// untouched for days, such as spare log segments. Source: tmpfiles.d(5), age.
pub(crate) fn mark_ephemeral(path: &Path, mut lock: &File) -> Result<File, DataDirError> {
    let marked = lock.write_all(MARK).and_then(|()| File::open(path)).and_then(locked);
    marked.map_err(|source| DataDirError::io("lock", path, source))
}

/// Removes this user's marked directories in `parent` that no process uses.
pub(crate) fn remove_abandoned(parent: &Path) {
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        if entry.file_name().to_str().is_some_and(is_generated) {
            // A directory that is in use or unreadable stays.
            let _kept = remove_if_abandoned(&entry.path());
        }
    }
}

fn is_generated(name: &str) -> bool {
    let id = name.strip_prefix("anabranch-nodes-").or_else(|| name.strip_prefix("anabranch-"));
    id.is_some_and(|id| id.len() == 32 && id.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

fn remove_if_abandoned(path: &Path) -> io::Result<()> {
    let metadata = path.symlink_metadata()?;
    if !metadata.is_dir() || metadata.uid() != rustix::process::geteuid().as_raw() {
        return Ok(());
    }

    // Taking the lock of an unmarked directory would fail the node that is starting in it.
    let lock = open_lock(path)?;
    if !is_marked(&lock)? {
        return Ok(());
    }
    let mut locks = vec![locked(lock)?];

    // A node of a local cluster that was restarted by hand outlives its parent.
    for entry in fs::read_dir(path)? {
        match open_lock(&entry?.path()) {
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {}
            lock => locks.push(locked(lock?)?),
        }
    }
    if is_marked(&locks[0])? { fs::remove_dir_all(path) } else { Ok(()) }
}

fn open_lock(directory: &Path) -> io::Result<File> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let directory = rustix::fs::open(directory, flags | OFlags::DIRECTORY, Mode::empty())?;
    Ok(File::from(rustix::fs::openat(&directory, LOCK_FILE, flags, Mode::empty())?))
}

fn locked(file: File) -> io::Result<File> {
    flock(&file, FlockOperation::NonBlockingLockExclusive)?;
    Ok(file)
}

fn is_marked(lock: &File) -> io::Result<bool> {
    let mut text = [0; LOCK_TEXT_BYTES_MAX as usize];
    let length = lock.read_at(&mut text, 0)?;
    Ok(text[..length].ends_with(MARK))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data_dir::lock;

    #[test]
    fn only_a_marked_directory_that_no_process_uses_is_removed() {
        let parent = tempfile::tempdir().expect("a temporary directory");
        let path = |number: u8| parent.path().join(format!("anabranch-{number:032x}"));
        let [killed, running, starting, reopened, cluster, link] = [1, 2, 3, 4, 5, 6].map(path);
        let renamed = parent.path().join("anabranch-data");
        let open = |path: &Path| {
            fs::create_dir_all(path).expect("created");
            lock(path).expect("locked")
        };
        for path in [&killed, &reopened, &cluster, &renamed] {
            drop(mark_ephemeral(path, &open(path)).expect("marked"));
        }
        let held = [open(&running), open(&cluster.join("node-2"))];
        drop(mark_ephemeral(&running, &held[0]).expect("marked"));
        drop([open(&starting), open(&reopened)]);
        std::os::unix::fs::symlink(&renamed, &link).expect("linked");

        remove_abandoned(parent.path());
        assert!(!killed.exists());
        for path in [&running, &starting, &reopened, &cluster, &link, &renamed] {
            assert!(path.join(LOCK_FILE).exists(), "{path:?}");
        }

        drop(held);
        remove_abandoned(parent.path());
        assert!(!running.exists() && !cluster.exists());
    }
}
