//! Whether this node accepts writes. It does not while its disk is full or it is draining.

use crate::error::NodeError;
use arc_swap::ArcSwapOption;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Keeps a restored node from changing its groups before their recovery. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Hold(Arc<AtomicBool>);

impl Hold {
    pub const REASON: &str =
        "this node was restored from a copy: mark and start all nodes, then run `anabranch group recover`";

    pub fn set(&self, is_held: bool) {
        self.0.store(is_held, Ordering::Release);
    }

    pub fn is_held(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }
}

/// A flag with a reason, set by the disk monitor and read by every put. Clones share it.
#[derive(Clone, Default)]
pub struct Writable {
    reason: Arc<ArcSwapOption<String>>,
    hold: Hold,
}

impl Writable {
    /// Starts out accepting writes.
    pub fn new() -> Self {
        Writable::default()
    }

    /// Also rejects writes during the `hold`.
    pub fn unless(hold: Hold) -> Self {
        Writable { hold, ..Writable::default() }
    }

    /// Rejects writes from now on. Returns true if they were accepted before.
    pub fn reject(&self, reason: String) -> bool {
        self.reason.swap(Some(Arc::new(reason))).is_none()
    }

    /// Accepts writes again. Returns true if they were rejected before.
    pub fn allow(&self) -> bool {
        self.reason.swap(None).is_some()
    }

    /// # Errors
    /// [`NodeError::Unavailable`] with the reason while writes are rejected.
    pub fn check(&self) -> Result<(), NodeError> {
        match &*self.reason.load() {
            None if self.hold.is_held() => Err(NodeError::unavailable(Hold::REASON)),
            None => Ok(()),
            Some(reason) => Err(NodeError::unavailable(reason)),
        }
    }
}
