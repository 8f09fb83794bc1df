//! An access key that an operator can replace while the client runs.

use super::{Credentials, Key};
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

const READ_INTERVAL: Duration = Duration::from_secs(1);

type Read = Box<dyn Fn() -> Option<Credentials> + Send>;

/// Unlike that of parking_lot, this mutex keeps [`Credentials`] unwind safe.
pub(super) struct KeyFile(Mutex<State>);

struct State {
    key: Arc<Key>,
    read_at: Instant,
    read: Read,
}

impl KeyFile {
    pub fn new(key: Arc<Key>, read: Read) -> Self {
        KeyFile(Mutex::new(State { key, read_at: Instant::now(), read }))
    }

    /// The last valid key of the file.
    pub fn key(&self) -> Arc<Key> {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if state.read_at.elapsed() >= READ_INTERVAL {
            state.read_at = Instant::now();
            if let Some(key) = (state.read)().and_then(|read| read.key()).filter(|key| key.check().is_ok()) {
                state.key = key;
            }
        }
        Arc::clone(&state.key)
    }
}

impl PartialEq for KeyFile {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Eq for KeyFile {}

impl fmt::Debug for KeyFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyFile").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_valid_key_replaces_the_last_one() {
        let versions = Mutex::new([None, Some("second"), Some("not valid")].into_iter());
        let read = move || versions.lock().unwrap().next().unwrap().map(|id| Credentials::new(id, "secret"));
        let credentials = Credentials::new("first", "secret").reloaded_by(read);
        for expected in ["first", "first", "second", "second"] {
            assert_eq!(credentials.key().unwrap().id, expected);
            tokio::time::advance(READ_INTERVAL).await;
        }
    }
}
