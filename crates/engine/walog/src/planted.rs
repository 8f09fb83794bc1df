//! Deliberate bugs that the crash simulation must find.

/// A bug that tests enable with [`crate::Options::planted`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bug {
    /// Requests complete after the write but before the sync.
    AckBeforeSync,
    /// Corruption in the middle is treated as the end of the log.
    StopAtCorruption,
    /// A torn tail is treated as corruption.
    DistrustTornTail,
    /// A failed sync is retried and its success is trusted.
    RetryFailedSync,
    /// Segment numbers and batch ordinals are not checked, so stale frames in a recycled file are accepted.
    AcceptRecycledFrames,
    /// The last batch is assumed durable because it is readable, although it may exist only in the page cache.
    TrustWhatIsRead,
}
