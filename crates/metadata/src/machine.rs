//! Applies committed entries to the catalog, stores its rows, and publishes the view for gateways.

use anabranch_catalog::{Catalog, FEATURE_LEVEL, LoadError, RowMutation, check_level};
use anabranch_cluster::{ClusterView, ViewWatch};
use anabranch_consensus::{
    AppliedRowError, AppliedState, CheckpointJob, Committed, FlushJob, Machine, MachineError, Payload,
};
#[cfg(feature = "planted-bugs")]
use anabranch_runtime::planted;
use anabranch_store::{Batch, Direction, Family, ProviderError, Store, StoreError, StoreProvider};
use bytes::Bytes;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// First key of the catalog's rows: everything above the applied row.
const ROWS_FROM: &[u8] = &[1];
/// Above the last key of the catalog's rows.
const ROWS_TO: &[u8] = &[0xff; 16];

/// The state of the metadata group.
pub struct CatalogMachine {
    catalog: Catalog,
    applied: AppliedState,
    store: Arc<dyn Store>,
    view: ViewWatch,
    /// Commands above it stop the node (D15).
    level: u16,
    /// `None` if the replica never receives snapshots.
    home: Option<Arc<dyn StoreProvider>>,
}

/// The state on disk cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The store failed.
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
        Ok(CatalogMachine { catalog, applied, store, view, level: FEATURE_LEVEL, home })
    }

    fn install_snapshot(&mut self, dir: &Path) -> Result<(), OpenError> {
        let home = self.home.as_ref().ok_or(OpenError::NoProvider)?;
        // Load before committing, so that an unreadable snapshot leaves the catalog unchanged (D15).
        let store = home.import(dir)?;
        let (catalog, applied) = load(&*store)?;
        home.commit()?;
        (self.catalog, self.applied, self.store) = (catalog, applied, store);
        self.view.publish(view_of(&self.catalog));
        Ok(())
    }

    /// Limits the machine to commands up to `level`, like an older version.
    #[must_use]
    pub fn at_level(self, level: u16) -> Self {
        CatalogMachine { level, ..self }
    }

    /// The view in which every applied change is published.
    pub fn view(&self) -> ViewWatch {
        self.view.clone()
    }
}

fn load(store: &dyn Store) -> Result<(Catalog, AppliedState), OpenError> {
    let applied = match store.get(Family::Meta, AppliedState::ROW_KEY)? {
        Some(row) => AppliedState::from_row(row)?,
        None => AppliedState::default(),
    };
    let mut rows = Vec::new();
    store.scan(Family::Meta, ROWS_FROM, ROWS_TO, Direction::Ascending, &mut |key, value| {
        rows.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
        ControlFlow::Continue(())
    })?;
    Ok((Catalog::load(rows.into_iter())?, applied))
}

fn view_of(catalog: &Catalog) -> ClusterView {
    ClusterView {
        map: catalog.shard_map(),
        keys: catalog.token_keys().cloned(),
        feature_level: catalog.cluster().map_or(0, |cluster| cluster.feature_level),
    }
}

impl Machine for CatalogMachine {
    fn applied(&self) -> AppliedState {
        self.applied.clone()
    }

    fn apply(&mut self, entries: Vec<Committed>) -> Result<Vec<Bytes>, MachineError> {
        let (mut rows, mut applied) = (Vec::new(), self.applied.clone());
        let mut outcomes = Vec::with_capacity(entries.len());
        for entry in entries {
            outcomes.push(match entry.payload {
                Payload::Blank => Bytes::new(),
                Payload::Membership(membership) => {
                    applied.membership = Some((entry.id, membership));
                    Bytes::new()
                }
                Payload::Command(command) => {
                    let (known, index) = (check_level(&command, self.level), entry.id.index);
                    #[cfg(feature = "planted-bugs")]
                    let index = planted::index_of(planted::Bug::CatalogByLocalCount, index);
                    let outcome = known.and_then(|()| self.catalog.apply(index, &command, &mut rows));
                    outcome.map_err(|error| MachineError(error.to_string()))?
                }
            });
            applied.last = Some(entry.id);
        }
        let mut batch = Batch::new();
        for row in rows {
            match row {
                RowMutation::Put { key, value } => batch.put(Family::Meta, &key, &value),
                RowMutation::Delete { key } => batch.delete(Family::Meta, &key),
            }
        }
        batch.put(Family::Meta, AppliedState::ROW_KEY, &applied.to_row());
        self.store.write(batch).map_err(|error| MachineError(error.to_string()))?;
        // Advance only after the write: a flush reports this position, and the log is purged up to it.
        self.applied = applied;
        self.view.publish(view_of(&self.catalog));
        Ok(outcomes)
    }

    fn begin_flush(&mut self) -> FlushJob {
        let (store, applied) = (Arc::clone(&self.store), self.applied.clone());
        Box::new(move || {
            store.flush().map_err(|error| MachineError(error.to_string()))?;
            Ok(applied)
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
