//! Opens a group's store and replaces it with snapshots from other replicas.

use std::path::Path;
use std::sync::Arc;

use crate::{MemoryStore, OpenError, StateDirsError, Store};

/// A group's store cannot be opened or replaced.
#[derive(Debug, thiserror::Error)]
pub enum ProviderError {
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The current directory cannot be determined or changed.
    #[error(transparent)]
    Dirs(#[from] StateDirsError),
}

impl ProviderError {
    /// See [`OpenError::is_corruption`].
    #[must_use]
    pub fn is_corruption(&self) -> bool {
        match self {
            ProviderError::Open(error) => error.is_corruption(),
            ProviderError::Dirs(error) => matches!(error, StateDirsError::Lost { .. }),
        }
    }
}

/// Replaces one group's store with a snapshot. Calls block. Those of `import` and `commit` must not overlap.
pub trait StoreProvider: Send + Sync + 'static {
    /// Opens the copy in `dir` where it is, or creates a store if `dir` is empty. Flushes are durable in `dir`, which
    /// can be imported once the store is dropped.
    ///
    /// # Errors
    /// [`ProviderError`]. Nothing was deleted.
    fn open_copy(&self, dir: &Path) -> Result<Arc<dyn Store>, ProviderError>;

    /// Imports and opens the durable copy in `dir`, which [`Store::checkpoint`] created from the same kind of store. A
    /// restart still finds the current store until [`StoreProvider::commit`].
    ///
    /// # Errors
    /// [`ProviderError`]. The next start removes whatever was imported.
    fn import(&self, dir: &Path) -> Result<Arc<dyn Store>, ProviderError>;

    /// Like [`StoreProvider::import`] for an empty store. The caller fills and flushes it before the commit.
    ///
    /// # Errors
    /// Those of [`StoreProvider::import`].
    fn import_empty(&self) -> Result<Arc<dyn Store>, ProviderError>;

    /// Makes the last imported store the one that a restart finds. The old store's files are deleted when its last
    /// reference is dropped.
    ///
    /// # Errors
    /// [`ProviderError`]. Which store is current is then unknown until the next start.
    fn commit(&self) -> Result<(), ProviderError>;
}

/// Provides a [`MemoryStore`], which does not outlive the process.
#[derive(Debug, Clone, Copy, Default)]
pub struct MemoryProvider;

impl StoreProvider for MemoryProvider {
    fn open_copy(&self, dir: &Path) -> Result<Arc<dyn Store>, ProviderError> {
        Ok(Arc::new(MemoryStore::in_dir(dir)?))
    }

    fn import(&self, dir: &Path) -> Result<Arc<dyn Store>, ProviderError> {
        Ok(Arc::new(MemoryStore::from_checkpoint(dir)?))
    }

    fn import_empty(&self) -> Result<Arc<dyn Store>, ProviderError> {
        Ok(Arc::new(MemoryStore::new()))
    }

    fn commit(&self) -> Result<(), ProviderError> {
        Ok(())
    }
}
