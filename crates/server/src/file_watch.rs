//! Files that may change while the node runs: looked at again and again, for as long as it does.

use anabranch_runtime::{Env, blocking};
use std::time::Duration;

/// How often they are looked at.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// What was found when a file was looked at.
#[derive(Debug)]
pub(crate) struct ChangeDetector<T> {
    /// What counts.
    last: Option<T>,
    /// What the last look found in its place. Whoever writes a file may have written half of it by then.
    next: Option<T>,
}

impl<T> Default for ChangeDetector<T> {
    fn default() -> Self {
        ChangeDetector { last: None, next: None }
    }
}

impl<T: Clone + PartialEq> ChangeDetector<T> {
    /// Whether `found` counts from now on: at the first look, and whenever two looks in a row have found the same that
    /// is not as before.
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
}

/// Hands `apply` what `poll` finds in `file`, until the node stops.
pub(crate) async fn watch<F, C>(mut file: F, poll: fn(&mut F) -> Option<C>, apply: impl Fn(C), env: Env)
where
    F: Send + 'static,
    C: Send + 'static,
{
    let stopping = env.tasks.stopping();
    loop {
        tokio::select! {
            () = stopping.cancelled() => return,
            () = env.sleep(POLL_INTERVAL) => {}
        }
        let polling = blocking(move || {
            let found = poll(&mut file);
            (file, found)
        });
        // An error is the end of the runtime.
        let Ok((polled, found)) = polling.await else { return };
        file = polled;
        if let Some(found) = found {
            apply(found);
        }
    }
}
