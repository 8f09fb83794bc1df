//! Verifies the files of this node's catalog replica. The next flush rewrites them from memory if they are corrupt.

use crate::controllers::flush::FLUSH_SPACE_BYTES;
use crate::machine::CatalogStore;
use crate::metadata::Metadata;
use anabranch_runtime::blocking;
use anabranch_store::{Family, StoreError};
use anabranch_types::Monotonic;
use std::ops::ControlFlow;
use std::time::Duration;

/// How often to check whether a scrub is due, or any read has found corruption.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Reads the store at intervals of `every`, until the future is dropped. A catalog is small, so it is read at once.
pub(crate) async fn run(metadata: Metadata, current: CatalogStore, every: Duration) {
    let mut due = Monotonic::ZERO;
    loop {
        metadata.env.sleep(POLL_INTERVAL).await;
        let (now, Some(store)) = (metadata.env.clock.monotonic(), current.get()) else { return };
        if now >= due && !store.stats().corrupt {
            due = now + every;
            match blocking(move || store.scrub(Family::Meta, &[], &mut |_, _| ControlFlow::Continue(()))).await {
                Ok(Err(error @ StoreError::Corrupt { .. })) => {
                    tracing::error!(%error, "this node's copy of the catalog is corrupt. Check the disk");
                }
                Ok(Err(error)) => tracing::warn!(%error, "cannot verify the files of the catalog; will retry"),
                Ok(Ok(_)) | Err(_) => {}
            }
        }
        if current.get().is_some_and(|store| store.stats().corrupt) && metadata.env.disk_space.fits(FLUSH_SPACE_BYTES) {
            metadata.group.request_flush().await;
        }
    }
}
