//! Turns to look into the store. All groups of a node share them.
//!
//! A consumer that starts over reads all of its shards at once, which may be more than a disk gives. If reads waited
//! for as long as that takes, their callers would leave before they are done, and stand in the same queue again.

use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// How long anybody waits for a turn. With what a scan takes then, a read is answered before its caller turns to
/// another node, after two seconds.
pub(crate) const WAIT_MAX: Duration = Duration::from_millis(500);

/// The next turn, until it is dropped; none when it does not come in time. Cancel-safe.
pub(crate) async fn next(permits: &Arc<Semaphore>) -> Option<OwnedSemaphorePermit> {
    let permit = tokio::time::timeout(WAIT_MAX, Arc::clone(permits).acquire_owned()).await.ok()?;
    Some(permit.expect("the semaphore is never closed"))
}
