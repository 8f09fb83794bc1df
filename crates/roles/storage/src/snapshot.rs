//! Snapshots that transfer only the chunks that the receiver lacks (docs/internals/design/replication.md#catching-up).
//!
//! Replicas flush independently, so their SST files differ. Their chunks do not, and a bucket only ever gains chunks.
//! The sender therefore serves chunks from a copy of its store (`export`). The receiver adds them to a copy of its own
//! store, and then replaces that copy's metadata (`import`).

mod export;
mod import;
mod wire;

use crate::error::OpenError;
use crate::shared_state::{CurrentState, SharedState};
use crate::snapshot::import::Importer;
use crate::snapshot::wire::{Malformed, Summary};
use anabranch_consensus::{Export, Import, MachineError, Pages};
use anabranch_store::{ProviderError, StoreError, StoreProvider};
use bytes::Bytes;
use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Above every key of every column family.
const KEYS_END: &[u8] = &[0xff; 64];
/// The most that one page scans, which bounds its time.
const SCAN_BYTES_MAX: usize = 32 << 20;

/// A snapshot cannot be exported or imported.
#[derive(Debug, thiserror::Error)]
enum SnapshotError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Provider(#[from] ProviderError),
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error(transparent)]
    Malformed(#[from] Malformed),
    #[error("the partly pulled snapshot is corrupt")]
    Corrupt,
}

/// Exports and imports the snapshots of one replica.
pub(crate) struct ShardPages {
    current: Arc<CurrentState>,
    home: Arc<dyn StoreProvider>,
    /// Set if a copy of the current state could not be read. Imports then start from nothing until one is installed.
    is_unreadable: AtomicBool,
}

impl ShardPages {
    pub fn new(current: Arc<CurrentState>, home: Arc<dyn StoreProvider>) -> Self {
        ShardPages { current, home, is_unreadable: AtomicBool::new(false) }
    }

    /// Call after a snapshot has replaced the current state.
    pub fn installed(&self) {
        self.is_unreadable.store(false, Ordering::Relaxed);
    }

    /// Whether an import may start from `shared`.
    fn is_reusable(&self, shared: &SharedState) -> bool {
        let has_failed = shared.faults().corruption.initialized() || shared.faults().checkpoint_failure.get().is_some();
        !has_failed && !shared.store.stats().corrupt && !self.is_unreadable.load(Ordering::Relaxed)
    }

    fn resume(&self, dir: &Path, summary: &Summary) -> Result<Importer, SnapshotError> {
        Importer::open(self.home.open_copy(dir)?, summary)
    }
}

impl Pages for ShardPages {
    fn export(&self, dir: &Path) -> Result<Export, MachineError> {
        export::create(self.current.load(), &*self.home, dir)
    }

    fn import(&self, dir: &Path, summary: Bytes) -> Result<Box<dyn Import>, MachineError> {
        let summary = Summary::decode(summary).map_err(failed)?;
        let shared = self.current.load();
        let reuses = dir.read_dir().map_err(failed)?.next().is_none() && self.is_reusable(&shared);
        if reuses {
            std::fs::remove_dir(dir).map_err(failed)?;
            shared.store.fork(dir).map_err(failed)?;
        }

        let importer = self.resume(dir, &summary);
        if importer.is_err() {
            self.is_unreadable.fetch_or(reuses, Ordering::Relaxed);
        }
        Ok(Box::new(importer.map_err(failed)?))
    }
}

fn summarise(shared: &SharedState) -> Summary {
    let state = shared.state.read();
    let buckets = state.buckets().map(|bucket| (bucket.id.0, bucket.chunk_bytes)).collect();
    Summary { latest: state.latest().bits(), table_bytes: shared.store.stats().table_bytes, buckets }
}

fn failed(error: impl Display) -> MachineError {
    MachineError(error.to_string())
}

#[cfg(test)]
mod tests;
