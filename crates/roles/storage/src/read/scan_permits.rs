//! Permits to scan the store, shared by all groups of a node.
//!
//! A consumer that restarts from the beginning reads all its shards at once and can saturate the disk. With an
//! unbounded wait, callers would time out and join the same queue again.

use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Maximum wait for a permit. Wait and scan together stay below the router's two-second attempt timeout.
pub(crate) const WAIT_MAX: Duration = Duration::from_millis(500);

/// Acquires a permit, or returns `None` after [`WAIT_MAX`]. Cancel-safe.
pub(crate) async fn next(permits: &Arc<Semaphore>) -> Option<OwnedSemaphorePermit> {
    let permit = tokio::time::timeout(WAIT_MAX, Arc::clone(permits).acquire_owned()).await.ok()?;
    Some(permit.expect("the semaphore is never closed"))
}
