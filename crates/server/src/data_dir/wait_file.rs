//! Keeps the uptime that an upgrade has waited across restarts, but not across a rollback.
//!
//! Older builds ignore the file, so they cannot reset it. But every build rewrites the lock file when it starts. The
//! count therefore names the start that wrote it, and is valid only for the next one. Any doubt restarts the wait.

use super::DataDir;
use super::lock::LOCK_FILE;
use anabranch_runtime::durable;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Every build deletes `groups` together with the node's identity.
const WAIT_FILE: &str = "groups/upgrade-wait";
const VERSION: u8 = 1;

#[derive(Clone)]
pub(crate) struct WaitFile {
    path: PathBuf,
    /// The text before the count.
    head: String,
}

impl WaitFile {
    /// Also returns the count of the previous start, if that was a build of the same `level`.
    pub fn open(directory: &DataDir, level: u16) -> (Self, Option<Duration>) {
        let path = directory.path().join(WAIT_FILE);
        let head = |start: &str| format!("{VERSION} {level} {start} ");
        let seconds = directory.locked.previous_start.as_deref().and_then(|start| {
            let text = std::fs::read_to_string(&path).ok()?;
            text.strip_prefix(&head(start))?.strip_suffix('\n')?.parse().ok()
        });
        let file = WaitFile { path, head: head(&last_start(directory.path()).unwrap_or_default()) };
        (file, seconds.map(Duration::from_secs))
    }

    /// Blocks until the count is durable.
    pub fn save(&self, waited: Duration) -> std::io::Result<()> {
        durable::replace(&self.path, format!("{}{}\n", self.head, waited.as_secs()).as_bytes())
    }

    /// A file that remains is harmless, because the next upgrade has another level.
    pub fn remove(&self) {
        let _removed = std::fs::remove_file(&self.path);
    }
}

/// The modification time of the lock file. The pid in it is the same at every start of a container.
pub(super) fn last_start(directory: &Path) -> Option<String> {
    let lock = directory.join(LOCK_FILE).metadata().ok()?;
    Some(format!("{}.{:09}", lock.mtime(), lock.mtime_nsec()))
}
