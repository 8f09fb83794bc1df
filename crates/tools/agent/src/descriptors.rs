//! The file descriptors that the flows may keep open between reads.

use rustix::process::{Resource, getrlimit};
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The descriptors for connections, the checkpoint file and the runtime.
const RESERVED: usize = 64;
/// The descriptors for a flow's connection, its scan and the file that it is reading.
const RESERVED_PER_FLOW: usize = 6;

/// Clones share the budget.
#[derive(Debug, Clone)]
pub(crate) struct Descriptors {
    free: Arc<Semaphore>,
    total: usize,
}

impl Descriptors {
    pub fn new(total: usize) -> Self {
        let total = total.min(Semaphore::MAX_PERMITS);
        Descriptors { free: Arc::new(Semaphore::new(total)), total }
    }

    /// What the limit of this process leaves for the files of `flows` flows.
    pub fn of_process(flows: usize) -> Self {
        let limit = getrlimit(Resource::Nofile).current.and_then(|limit| usize::try_from(limit).ok());
        Descriptors::new(limit.unwrap_or(usize::MAX).saturating_sub(RESERVED + RESERVED_PER_FLOW * flows))
    }

    pub fn take(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.free).try_acquire_owned().ok()
    }

    /// Whether idle files should be closed, so that new and busy files can stay open.
    pub fn are_scarce(&self) -> bool {
        self.free.available_permits() < self.total.div_ceil(4)
    }
}
