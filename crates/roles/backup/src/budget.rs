//! The memory for the concurrent transfers of one command.

use tokio::sync::{Semaphore, SemaphorePermit};

/// The most objects, or calls, that a [`Budget`] admits at once.
pub(crate) const SHARES: usize = 64;

/// Bounds both the size and the number of the items that all streams hold.
pub(crate) struct Budget {
    shares: Semaphore,
    share_bytes: u64,
}

impl Budget {
    pub fn new(bytes: u64) -> Self {
        Budget { shares: Semaphore::new(SHARES), share_bytes: bytes.div_ceil(SHARES as u64) }
    }

    /// An item that exceeds the budget gets all of it.
    pub async fn take(&self, bytes: u64) -> SemaphorePermit<'_> {
        let shares = bytes.div_ceil(self.share_bytes).clamp(1, SHARES as u64);
        self.shares.acquire_many(shares as u32).await.expect("the semaphore is never closed")
    }
}
