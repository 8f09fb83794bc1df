//! Polls files that may change while the node runs.

use anabranch_runtime::{Env, blocking};
use std::path::PathBuf;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Detects changes in a file's contents, and ignores a file that is still being written.
#[derive(Debug)]
pub(crate) struct ChangeDetector<T> {
    /// The contents in effect.
    last: Option<T>,
    /// The contents at the previous poll, which may be only partly written.
    next: Option<T>,
}

impl<T> Default for ChangeDetector<T> {
    fn default() -> Self {
        ChangeDetector { last: None, next: None }
    }
}

impl<T: Clone + PartialEq> ChangeDetector<T> {
    /// Whether `found` takes effect. It does on the first poll, and whenever two consecutive polls find the same
    /// changed contents.
    pub(crate) fn is_new(&mut self, found: T) -> bool {
        let found = Some(found);
        let is_settled = self.last.is_none() || self.next == found;
        let is_new = is_settled && self.last != found;
        if is_new {
            self.last.clone_from(&found);
        }
        self.next = found;
        is_new
    }

    /// The contents in effect. `None` before the first poll.
    pub(crate) fn current(&self) -> Option<&T> {
        self.last.as_ref()
    }
}

/// Reads files that change together. An unreadable file gives `None`.
pub(crate) fn contents<const N: usize>(paths: [&PathBuf; N]) -> [Option<Vec<u8>>; N] {
    paths.map(|path| std::fs::read(path).ok())
}

/// Calls `poll` on `file` periodically and passes each result to `apply`, until the node stops.
pub(crate) async fn watch<F, C>(mut file: F, poll: fn(&mut F) -> Option<C>, apply: impl Fn(C), env: Env)
where
    F: Send + 'static,
    C: Send + 'static,
{
    while env.after(POLL_INTERVAL).await {
        let polling = blocking(move || {
            let found = poll(&mut file);
            (file, found)
        });
        // An error means that the runtime is shutting down.
        let Ok((polled, found)) = polling.await else { return };
        file = polled;
        if let Some(found) = found {
            apply(found);
        }
    }
}
