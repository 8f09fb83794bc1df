//! Where a store comes from, and how a copy of another replica's takes its place.

use std::path::Path;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::{MemoryStore, OpenError, RocksStore, SharedResources, StateDirs, StateDirsError, Store, StoreOptions};

/// A group's store cannot be opened, or not be replaced.
#[derive(Debug, thiserror::Error)]
pub enum ProviderError {
    /// The directory does not open.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// Which directory it is cannot be told or changed.
    #[error(transparent)]
    Dirs(#[from] StateDirsError),
}

/// The home of one group's store. Every call blocks; one at a time.
pub trait StoreProvider: Send + Sync + 'static {
    /// Takes in the durable copy in `dir`, which [`Store::checkpoint`] of a store of the same kind
    /// made, and opens it beside the store there is. That one stays what a restart finds.
    ///
    /// # Errors
    /// [`ProviderError`]; what was taken in is removed by the next start.
    fn import(&self, dir: &Path) -> Result<Arc<dyn Store>, ProviderError>;

    /// From now on a restart finds what was taken in last. What the store before it had on disk goes
    /// when nobody holds that store any more.
    ///
    /// # Errors
    /// [`ProviderError`]; which store counts is then known at the next start.
    fn commit(&self) -> Result<(), ProviderError>;
}

/// Homes a [`RocksStore`].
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
    /// The home at `dirs`; opens nothing yet.
    pub fn new(dirs: StateDirs, options: StoreOptions, shared: Arc<SharedResources>) -> Self {
        RocksProvider { dirs, options, shared, stores: Mutex::default() }
    }

    /// Opens the store that counts, a new one in a new place.
    ///
    /// # Errors
    /// [`ProviderError`]; nothing that counts was deleted.
    pub fn open(&self) -> Result<Arc<dyn Store>, ProviderError> {
        let dir = self.dirs.open()?;
        let store = Arc::new(RocksStore::open(&dir, &self.options, &self.shared)?);
        self.stores.lock().current = Arc::downgrade(&store);
        Ok(store)
    }
}

impl StoreProvider for RocksProvider {
    fn import(&self, copy: &Path) -> Result<Arc<dyn Store>, ProviderError> {
        let dir = self.dirs.import(copy)?;
        let store = Arc::new(RocksStore::open(&dir, &self.options, &self.shared)?);
        self.stores.lock().imported = Some(Arc::clone(&store));
        Ok(store)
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

/// Homes a [`MemoryStore`]: nothing of it outlives the process.
#[derive(Debug, Clone, Copy, Default)]
pub struct MemoryProvider;

impl StoreProvider for MemoryProvider {
    fn import(&self, dir: &Path) -> Result<Arc<dyn Store>, ProviderError> {
        Ok(Arc::new(MemoryStore::from_checkpoint(dir)?))
    }

    fn commit(&self) -> Result<(), ProviderError> {
        Ok(())
    }
}
