//! Brings this node's view of the catalog up to date before a call reports that a resource does not exist.
//!
//! The view lags slightly behind the leader, so a stream created through another node may be missing from it.

use anabranch_cluster::{MetadataNode, NodeError};
use anabranch_runtime::Clock;
use anabranch_types::Monotonic;
use futures::lock::Mutex;

/// The start time and the result of the last query.
#[derive(Default)]
pub(crate) struct Refresh(Mutex<Option<(Monotonic, Result<(), NodeError>)>>);

impl Refresh {
    /// Waits until this node's view includes every change acknowledged before this call. Concurrent callers share one
    /// query.
    ///
    /// # Errors
    /// [`NodeError`] if the metadata service does not respond.
    pub async fn refresh(&self, metadata: &dyn MetadataNode, clock: &dyn Clock) -> Result<(), NodeError> {
        let called = clock.monotonic();
        let mut last = self.0.lock().await;
        if let Some((begun, result)) = &*last
            && *begun > called
        {
            // Errors are shared too, so that callers do not wait for an absent leader one after another.
            return result.clone();
        }
        let begun = clock.monotonic();
        let result = metadata.version().await.map(drop);
        *last = Some((begun, result.clone()));
        result
    }
}
