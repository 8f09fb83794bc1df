//! Whether this node accepts writes. It does not while its disk is full or it is draining.

use crate::error::{Cause, NodeError};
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
    rejection: Arc<ArcSwapOption<Rejection>>,
    hold: Hold,
}

struct Rejection {
    cause: Cause,
    spares_coordination: bool,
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

    /// Rejects all writes from now on. Returns true if they were accepted before.
    pub fn reject(&self, cause: impl Into<Cause>) -> bool {
        self.set(Rejection { cause: cause.into(), spares_coordination: false })
    }

    /// Like [`Writable::reject`], but [`Writable::check_coordination`] passes.
    pub fn reject_except_coordination(&self, cause: impl Into<Cause>) -> bool {
        self.set(Rejection { cause: cause.into(), spares_coordination: true })
    }

    fn set(&self, rejection: Rejection) -> bool {
        self.rejection.swap(Some(Arc::new(rejection))).is_none()
    }

    /// Accepts writes again. Returns true if they were rejected before.
    pub fn allow(&self) -> bool {
        self.rejection.swap(None).is_some()
    }

    /// # Errors
    /// [`NodeError::Unavailable`] with the reason while writes are rejected.
    pub fn check(&self) -> Result<(), NodeError> {
        self.check_rejection(self.rejection.load().as_deref())
    }

    /// Like [`Writable::check`], for consumer groups and tables. Consumers need them to process the records that fill
    /// the disk, and quotas bound their size.
    ///
    /// # Errors
    /// Those of [`Writable::check`].
    pub fn check_coordination(&self) -> Result<(), NodeError> {
        self.check_rejection(self.rejection.load().as_deref().filter(|rejection| !rejection.spares_coordination))
    }

    fn check_rejection(&self, rejection: Option<&Rejection>) -> Result<(), NodeError> {
        match rejection {
            None if self.hold.is_held() => Err(NodeError::unavailable(Hold::REASON)),
            None => Ok(()),
            Some(rejection) => Err(NodeError::Unavailable(rejection.cause.clone())),
        }
    }
}
