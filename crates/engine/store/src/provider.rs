//! Opens a group's store and replaces it with snapshots from other replicas.

use std::path::Path;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::{
    MemoryStore, OpenError, RocksStore, SharedResources, StateDirs, StateDirsError, Store, StoreOptions, Witness,
};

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

pub struct RocksProvider {
    dirs: StateDirs,
    options: StoreOptions,
    shared: Arc<SharedResources>,
    stores: Mutex<Stores>,
}

#[derive(Default)]
struct Stores {
    current: Weak<RocksStore>,
    imported: Option<Arc<RocksStore>>,
}

impl RocksProvider {
    /// Creates a provider for `dirs` without opening anything.
    pub fn new(dirs: StateDirs, options: StoreOptions, shared: Arc<SharedResources>) -> Self {
        RocksProvider { dirs, options, shared, stores: Mutex::default() }
    }

    /// Opens the current store, or creates one if there is none.
    ///
    /// # Errors
    /// [`ProviderError`]. No current data was deleted.
    pub fn open(&self) -> Result<Arc<dyn Store>, ProviderError> {
        self.open_with(None)
    }

    /// Like [`RocksProvider::open`], but deletes nothing unless `witness` confirms the store.
    ///
    /// # Errors
    /// Those of [`RocksProvider::open`]. The objection of `witness` counts as corruption.
    pub fn open_confirmed(&self, witness: &dyn Witness) -> Result<Arc<dyn Store>, ProviderError> {
        self.open_with(Some(witness))
    }

    fn open_with(&self, witness: Option<&dyn Witness>) -> Result<Arc<dyn Store>, ProviderError> {
        let dir = self.dirs.open()?;
        let store = Arc::new(RocksStore::open_with(&dir, &self.options, &self.shared, witness)?);
        self.dirs.remove_stale()?;
        self.stores.lock().current = Arc::downgrade(&store);
        Ok(store)
    }

    fn open_imported(&self, dir: &Path) -> Result<Arc<dyn Store>, ProviderError> {
        let store = Arc::new(RocksStore::open(dir, &self.options, &self.shared)?);
        self.stores.lock().imported = Some(Arc::clone(&store));
        Ok(store)
    }
}

impl StoreProvider for RocksProvider {
    fn open_copy(&self, dir: &Path) -> Result<Arc<dyn Store>, ProviderError> {
        Ok(Arc::new(RocksStore::open(dir, &self.options, &self.shared)?))
    }

    fn import(&self, copy: &Path) -> Result<Arc<dyn Store>, ProviderError> {
        self.open_imported(&self.dirs.import(copy)?)
    }

    fn import_empty(&self) -> Result<Arc<dyn Store>, ProviderError> {
        self.open_imported(&self.dirs.unused()?)
    }

    fn commit(&self) -> Result<(), ProviderError> {
        let mut stores = self.stores.lock();
        let Some(next) = stores.imported.take() else { return Ok(()) };
        self.dirs.commit(next.dir())?;
        let before = std::mem::replace(&mut stores.current, Arc::downgrade(&next));
        if let Some(before) = before.upgrade() {
            before.remove_when_closed();
        }
        Ok(())
    }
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
