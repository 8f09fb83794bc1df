//! Keeps a group's RocksDB store in its [`StateDirs`].

use std::path::Path;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::{RocksStore, SharedResources, Witness};
use crate::{ProviderError, StateDirs, Store, StoreOptions, StoreProvider};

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
