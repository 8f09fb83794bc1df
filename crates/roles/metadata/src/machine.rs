//! Applies committed entries to the catalog, stores its rows, and publishes the view for gateways.

use anabranch_catalog::{Catalog, FEATURE_LEVEL, LoadError, RowMutation, check_level};
use anabranch_cluster::{ClusterView, ViewWatch};
use anabranch_consensus::{
    AppliedRowError, AppliedState, CheckpointJob, Committed, FlushJob, Machine, MachineError, Payload,
};
#[cfg(feature = "planted-bugs")]
use anabranch_runtime::planted;
use anabranch_store::{Batch, Direction, Family, ProviderError, Store, StoreError, StoreProvider};
use anabranch_types::ClusterId;
use bytes::Bytes;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use tokio::sync::watch;

/// First key of the catalog's rows: everything above the applied row.
const ROWS_FROM: &[u8] = &[1];
/// Above the last key of the catalog's rows.
const ROWS_TO: &[u8] = &[0xff; 16];

/// The state of the metadata group.
pub struct CatalogMachine {
    catalog: Catalog,
    applied: AppliedState,
    store: Arc<dyn Store>,
    /// Publishes `store` to the scrub.
    current: watch::Sender<Weak<dyn Store>>,
    view: ViewWatch,
    /// Commands above it stop the node (D15).
    level: u16,
    /// `None` if the replica never receives snapshots.
    home: Option<Arc<dyn StoreProvider>>,
}

/// A handle to the current store of a [`CatalogMachine`]. It does not keep the store open.
#[derive(Clone)]
pub struct CatalogStore(watch::Receiver<Weak<dyn Store>>);

impl CatalogStore {
    /// `None` once the machine is gone.
    pub(crate) fn get(&self) -> Option<Arc<dyn Store>> {
        self.0.borrow().upgrade()
    }
}

/// The state on disk cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The catalog rows are corrupt or from a newer version.
    #[error("cannot load catalog rows: {0}")]
    Rows(#[from] LoadError),
    /// The applied row is corrupt or from a newer version.
    #[error(transparent)]
    Applied(#[from] AppliedRowError),
    /// A snapshot cannot be opened or installed.
    #[error(transparent)]
    Home(#[from] ProviderError),
    /// The replica has no store provider to install snapshots into.
    #[error("this replica cannot install snapshots")]
    NoProvider,
}

impl CatalogMachine {
    /// Loads the catalog from `store` and publishes it in [`CatalogMachine::view`]. `home` is where snapshots are
    /// installed.
    ///
    /// # Errors
    /// [`OpenError`] if the stored state cannot be read.
    pub fn open(store: Arc<dyn Store>, home: Option<Arc<dyn StoreProvider>>) -> Result<Self, OpenError> {
        let (catalog, applied) = load(&*store)?;
        let view = ViewWatch::new(view_of(&catalog));
        let current = watch::Sender::new(Arc::downgrade(&store));
        Ok(CatalogMachine { catalog, applied, store, current, view, level: FEATURE_LEVEL, home })
    }

    fn install_snapshot(&mut self, dir: &Path) -> Result<(), OpenError> {
        let home = self.home.as_ref().ok_or(OpenError::NoProvider)?;
        // Load before committing, so that an unreadable snapshot leaves the catalog unchanged (D15).
        let store = home.import(dir)?;
        let (catalog, applied) = load(&*store)?;
        home.commit()?;
        self.catalog = catalog;
        self.applied = applied;
        self.replace_store(store);
        self.view.publish(view_of(&self.catalog));
        Ok(())
    }

    /// Returns the encoded outcome, and appends the changed rows.
    fn apply_command(
        &mut self,
        index: u64,
        command: &Bytes,
        rows: &mut Vec<RowMutation>,
    ) -> Result<Bytes, MachineError> {
        let known = check_level(command, self.level);
        #[cfg(feature = "planted-bugs")]
        let index = planted::index_of(planted::Bug::CatalogByLocalCount, index);
        let outcome = known.and_then(|()| self.catalog.apply(index, command, rows));
        outcome.map_err(|error| MachineError(error.to_string()))
    }

    /// Writes `rows` and `applied` in one batch. If the store fails because it is corrupt, it is replaced.
    fn write(&mut self, rows: Vec<RowMutation>, applied: &AppliedState) -> Result<(), MachineError> {
        let mut batch = Batch::new();
        for row in rows {
            match row {
                RowMutation::Put { key, value } => batch.put(Family::Meta, &key, &value),
                RowMutation::Delete { key } => batch.delete(Family::Meta, &key),
            }
        }
        batch.put(Family::Meta, AppliedState::ROW_KEY, &applied.to_row());

        if let Err(error) = self.store.write(batch)
            && !self.rewrite_if_corrupt(applied).map_err(|error| MachineError(error.to_string()))?
        {
            return Err(MachineError(error.to_string()));
        }
        Ok(())
    }

    fn replace_store(&mut self, store: Arc<dyn Store>) {
        self.current.send_replace(Arc::downgrade(&store));
        self.store = store;
    }

    /// Whether a corrupt store may be replaced. A single node deletes nothing by itself.
    fn may_rewrite(&self) -> bool {
        self.home.is_some() && self.catalog.shard_map().nodes().count() > 1
    }

    /// Replaces a corrupt store with a new one. Memory holds every row as of `applied`. Returns whether it did.
    fn rewrite_if_corrupt(&mut self, applied: &AppliedState) -> Result<bool, OpenError> {
        if !self.store.stats().corrupt || !self.may_rewrite() {
            return Ok(false);
        }
        let home = self.home.as_ref().ok_or(OpenError::NoProvider)?;
        let store = home.import_empty()?;
        let mut batch = Batch::new();
        self.catalog.rows().for_each(|(key, value)| batch.put(Family::Meta, &key, &value));
        batch.put(Family::Meta, AppliedState::ROW_KEY, &applied.to_row());
        store.write(batch)?;
        store.flush()?;
        home.commit()?;
        self.replace_store(store);
        tracing::warn!("rewrote this node's corrupt copy of the catalog from memory");
        Ok(true)
    }

    /// A handle for [`Metadata::start_scrub`](crate::Metadata::start_scrub).
    pub fn store(&self) -> CatalogStore {
        CatalogStore(self.current.subscribe())
    }

    /// Limits the machine to commands up to `level`, like an older version.
    #[must_use]
    pub fn at_level(self, level: u16) -> Self {
        CatalogMachine { level, ..self }
    }

    /// `None` before the bootstrap.
    pub fn cluster(&self) -> Option<ClusterId> {
        self.catalog.cluster().map(|cluster| cluster.id)
    }

    /// The view in which every applied change is published.
    pub fn view(&self) -> ViewWatch {
        self.view.clone()
    }
}

pub(crate) fn applied_in(store: &dyn Store) -> Result<AppliedState, OpenError> {
    let row = store.get(Family::Meta, AppliedState::ROW_KEY)?;
    Ok(row.map(AppliedState::from_row).transpose()?.unwrap_or_default())
}

pub(crate) fn load(store: &dyn Store) -> Result<(Catalog, AppliedState), OpenError> {
    let applied = applied_in(store)?;
    let mut rows = Vec::new();
    store.scan(Family::Meta, ROWS_FROM, ROWS_TO, Direction::Ascending, &mut |key, value| {
        rows.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
        ControlFlow::Continue(())
    })?;
    Ok((Catalog::load(rows.into_iter())?, applied))
}

fn view_of(catalog: &Catalog) -> ClusterView {
    ClusterView {
        map: catalog.published_map(),
        keys: catalog.token_keys().cloned(),
        feature_level: catalog.cluster().map_or(0, |cluster| cluster.feature_level),
    }
}

impl Machine for CatalogMachine {
    fn applied(&self) -> AppliedState {
        self.applied.clone()
    }

    fn apply(&mut self, entries: Vec<Committed>) -> Result<Vec<Bytes>, MachineError> {
        let mut rows = Vec::new();
        let mut applied = self.applied.clone();
        let mut outcomes = Vec::with_capacity(entries.len());
        for entry in entries {
            outcomes.push(match entry.payload {
                Payload::Blank => Bytes::new(),
                Payload::Membership(membership) => {
                    applied.membership = Some((entry.id, membership));
                    Bytes::new()
                }
                Payload::Command(command) => self.apply_command(entry.id.index, &command, &mut rows)?,
            });
            applied.last = Some(entry.id);
        }

        self.write(rows, &applied)?;
        // Advance only after the write: a flush reports this position, and the log is purged up to it.
        self.applied = applied;
        self.view.publish(view_of(&self.catalog));
        Ok(outcomes)
    }

    fn may_stall(&self) -> bool {
        self.store.may_stall()
    }

    fn begin_flush(&mut self) -> FlushJob {
        let applied = self.applied.clone();
        let rewritten = self.rewrite_if_corrupt(&applied).map_err(|error| MachineError(error.to_string()));
        let store = Arc::clone(&self.store);
        let may_rewrite = self.may_rewrite();
        Box::new(move || {
            rewritten?;
            match store.flush() {
                Ok(()) => Ok(applied),
                // Nothing more is durable, so the log stays. The next flush rewrites the store.
                Err(_) if may_rewrite && store.stats().corrupt => Ok(AppliedState::default()),
                Err(error) => Err(MachineError(error.to_string())),
            }
        })
    }

    fn unflushed_bytes(&self) -> u64 {
        self.store.unflushed_bytes()
    }

    fn begin_checkpoint(&mut self, dir: PathBuf) -> CheckpointJob {
        let store = Arc::clone(&self.store);
        Box::new(move |is_wanted| {
            let row = store.checkpoint(&dir, AppliedState::ROW_KEY, is_wanted);
            let row = row.map_err(|error| MachineError(error.to_string()))?;
            let applied = row.map(AppliedState::from_row).transpose();
            Ok(applied.map_err(|error| MachineError(error.to_string()))?.unwrap_or_default())
        })
    }

    fn install(&mut self, dir: &Path) -> Result<(), MachineError> {
        self.install_snapshot(dir).map_err(|error| MachineError(error.to_string()))
    }
}

#[cfg(test)]
mod tests;
