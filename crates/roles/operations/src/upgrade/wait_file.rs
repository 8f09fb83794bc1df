//! Keeps the uptime that an upgrade has waited across restarts, but not across a rollback.
//!
//! Older builds ignore the file, so they cannot reset it. But every build rewrites the lock file when it starts. The
//! count therefore names the start that wrote it, and is valid only for the next one. Any doubt restarts the wait.

use anabranch_runtime::durable;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Every build deletes `groups` together with the node's identity.
const WAIT_FILE: &str = "groups/upgrade-wait";
const VERSION: u8 = 1;

#[derive(Clone)]
pub struct WaitFile {
    path: PathBuf,
    /// The text before the count.
    head: String,
}

impl WaitFile {
    /// Also returns the count of the previous start, if that was a build of the same `level`. The two starts are named
    /// by the times of the lock file.
    pub fn open(
        directory: &Path,
        level: u16,
        previous_start: Option<&str>,
        this_start: &str,
    ) -> (Self, Option<Duration>) {
        let path = directory.join(WAIT_FILE);
        let head = |start: &str| format!("{VERSION} {level} {start} ");
        let seconds = previous_start.and_then(|start| {
            let text = std::fs::read_to_string(&path).ok()?;
            text.strip_prefix(&head(start))?.strip_suffix('\n')?.parse().ok()
        });
        let file = WaitFile { path, head: head(this_start) };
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
