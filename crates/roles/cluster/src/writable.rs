//! Whether this node accepts writes. It does not while its disk is full or it is draining.

use crate::error::NodeError;
use arc_swap::ArcSwapOption;
use std::sync::Arc;

/// A flag with a reason, set by the disk monitor and read by every put. Clones share it.
#[derive(Clone, Default)]
pub struct Writable(Arc<ArcSwapOption<String>>);

impl Writable {
    /// Starts out accepting writes.
    pub fn new() -> Self {
        Writable::default()
    }

    /// Rejects writes from now on. Returns true if they were accepted before.
    pub fn reject(&self, reason: String) -> bool {
        self.0.swap(Some(Arc::new(reason))).is_none()
    }

    /// Accepts writes again. Returns true if they were rejected before.
    pub fn allow(&self) -> bool {
        self.0.swap(None).is_some()
    }

    /// # Errors
    /// [`NodeError::Unavailable`] with the reason while writes are rejected.
    pub fn check(&self) -> Result<(), NodeError> {
        match &*self.0.load() {
            None => Ok(()),
            Some(reason) => Err(NodeError::unavailable(reason)),
        }
    }
}
