//! The state of a node that survives a crash: its simulated disk, its identity and what its stores have flushed.

use crate::disk::SimulatedDisk;
use crate::history::digest;
use crate::store::{Corruption, SimulatedStore};
use anabranch_catalog::{Group as GroupRow, Replica, ShardMap};
use anabranch_cluster::{EPOCHS_FILE, StateHash, Writable};
use anabranch_consensus::AppliedState;
use anabranch_runtime::Env;
use anabranch_runtime::fs::Fs;
use anabranch_runtime::planted::{Bug, is_planted};
use anabranch_shard::{BucketId, GroupState, ROWS_FROM, ROWS_TO, Shard, SplitStage};
use anabranch_storage::{FilesError, HostParts, ReplicaFiles, initial_members};
use anabranch_store::{Direction, Family, MemoryProvider, MemoryStore, ProviderError, Store, StoreProvider};
use anabranch_types::{ClusterId, GroupId, Incarnation, NodeId, ReplicaId};
use anabranch_walog::Walog;
use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::iter;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// Greater than every row key.
const ALL_ROWS: &[u8] = &[0xff; 16];

/// How long a fork may take.
const FORK_MS_MAX: u64 = 400;
/// Holds a fork for a moment, in the run's directory.
const FORK_DIR: &str = "fork";

/// The identity of a data directory.
#[derive(Debug, Clone, Copy)]
pub struct Identity {
    pub cluster: ClusterId,
    pub node: NodeId,
    pub incarnation: Incarnation,
    pub metadata_replica: ReplicaId,
}

/// A node's data directory. Clones share it.
#[derive(Clone)]
pub struct Directory {
    pub disk: SimulatedDisk,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    incarnation: Option<Incarnation>,
    identity: Option<Identity>,
    stores: BTreeMap<GroupId, Arc<SimulatedStore>>,
    /// The number of snapshots that each group has installed.
    snapshots: BTreeMap<GroupId, u64>,
    lives: u64,
    /// The number of disks that the node has lost.
    lost: u64,
    image: Option<Image>,
    /// The files of the image that the current disk was restored from, by their path in the data directory.
    restored: Option<Vec<(PathBuf, Vec<u8>)>>,
}

/// A copy of a data directory at one moment.
struct Image {
    files: Vec<(PathBuf, Vec<u8>)>,
    stores: BTreeMap<GroupId, Arc<SimulatedStore>>,
}

impl Directory {
    pub fn new(disk: SimulatedDisk) -> Self {
        Directory { disk, state: Arc::default() }
    }

    /// Discards unflushed state for a restart. Returns the number of earlier processes.
    pub fn restart(&self) -> u64 {
        self.disk.restart();
        let mut state = self.state.lock();
        state.stores.values_mut().for_each(|store| *store = Arc::new(store.crash()));
        state.lives += 1;
        state.lives - 1
    }

    /// Replaces the disk with an empty one.
    pub fn lose(&self) {
        self.disk.replace();
        let mut state = self.state.lock();
        let (lives, lost) = (state.lives, state.lost + 1);
        let is_reused = is_planted(Bug::ReusesReplica);
        let (identity, incarnation) = (state.identity.filter(|_| is_reused), state.incarnation.filter(|_| is_reused));
        *state = State { lives, lost, identity, incarnation, ..State::default() };
    }

    /// Copies the running node's directory `dir`. Only the node's host can read its disk.
    ///
    /// # Errors
    /// An I/O error.
    pub fn take_image(&self, dir: &Path) -> io::Result<()> {
        let segments = self.disk.list(&dir.join("log"))?.into_iter().map(|name| Path::new("log").join(name));
        // A node that has just joined has no epochs yet.
        let epochs = self.disk.list(dir)?.into_iter().filter(|name| name == EPOCHS_FILE).map(PathBuf::from);
        let mut files = Vec::new();
        for path in segments.chain(epochs) {
            let file = self.disk.open(&dir.join(&path))?;
            let mut bytes = vec![0; file.byte_len()? as usize];
            file.read_at(0, &mut bytes)?;
            files.push((path, bytes));
        }
        let mut state = self.state.lock();
        let stores = state.stores.iter().map(|(group, store)| (*group, Arc::new(store.crash()))).collect();
        state.image = Some(Image { files, stores });
        Ok(())
    }

    /// Replaces the disk of the stopped node with its image.
    pub fn restore(&self) {
        let mut state = self.state.lock();
        let Image { files, stores } = state.image.take().expect("an image was taken");
        state.stores = stores;
        state.restored = Some(files);
        state.lost += 1;
    }

    /// Whether the current disk was restored from an image.
    pub fn is_restored(&self) -> bool {
        self.state.lock().restored.is_some()
    }

    /// Writes the files of a restored image to `dir`, unless it has them already. Only the node's host can do that.
    ///
    /// # Errors
    /// An I/O error.
    pub fn unpack_image(&self, dir: &Path) -> io::Result<()> {
        let Some(files) = self.state.lock().restored.as_mut().map(std::mem::take) else { return Ok(()) };
        self.disk.create_dir_all(&dir.join("log"))?;
        for (path, bytes) in files {
            let file = self.disk.create(&dir.join(path))?;
            file.write_at(0, &bytes)?;
            file.sync_data()?;
        }
        self.disk.sync_dir(dir)?;
        self.disk.sync_dir(&dir.join("log"))
    }

    /// The index of the current disk, from 0. Each disk has its own path.
    pub fn number(&self) -> u64 {
        self.state.lock().lost
    }

    /// Returns the directory's incarnation, which is generated on first use.
    pub fn incarnation(&self, make: impl FnOnce() -> u128) -> Incarnation {
        *self.state.lock().incarnation.get_or_insert_with(|| Incarnation(make()))
    }

    pub fn identity(&self) -> Option<Identity> {
        self.state.lock().identity
    }

    pub fn set_identity(&self, identity: Identity) {
        self.state.lock().identity = Some(identity);
    }

    /// Groups that have a replica here.
    pub fn groups(&self) -> Vec<GroupId> {
        self.state.lock().stores.keys().copied().collect()
    }

    /// Corrupts the group's store, if there is one.
    pub fn corrupt(&self, group: GroupId, corruption: Corruption) {
        if let Some(store) = self.state.lock().stores.get(&group) {
            store.corrupt(corruption);
        }
    }

    pub fn has_corrupt_store(&self) -> bool {
        self.state.lock().stores.values().any(|store| store.is_corrupt())
    }

    /// The number of snapshots that the group has installed here.
    pub fn snapshots(&self, group: GroupId) -> u64 {
        self.state.lock().snapshots.get(&group).copied().unwrap_or_default()
    }

    /// Returns a replica's last applied index, and a hash of all its rows and records. It omits the records of deleted
    /// streams, because each replica removes those at its own time.
    pub fn stored(&self, group: GroupId) -> Option<StateHash> {
        let store = self.state.lock().stores.get(&group).cloned()?;
        let store = &store.memory;
        let applied = store.get(Family::Meta, AppliedState::ROW_KEY).ok()??;
        let applied = AppliedState::from_row(applied).ok()?.last?.index;
        let mut rows = Vec::new();
        let buckets = store.buckets();
        let state = (!buckets.is_empty()).then(|| group_state(store));
        let live = |id: u32| state.as_ref().and_then(|state| state.live_ranges(BucketId(id)));
        let buckets = buckets.into_iter().map(|id| (Family::Bucket(id), live(id)));
        for (family, live) in iter::once((Family::Meta, None)).chain(buckets) {
            rows.extend_from_slice(format!("{family:?}").as_bytes());
            let scanned = store.scan(family, &[], ALL_ROWS, Direction::Ascending, &mut |key, value| {
                if live
                    .as_ref()
                    .is_none_or(|ranges| ranges.iter().any(|range| *range.start <= *key && *key < *range.end))
                {
                    rows.extend_from_slice(&[key.len() as u8]);
                    rows.extend_from_slice(key);
                    rows.extend_from_slice(value);
                }
                ControlFlow::Continue(())
            });
            scanned.ok()?;
        }
        Some(StateHash { applied, hash: digest(&rows) })
    }

    /// Returns the shards that this replica of a data group has stored. Empty without a replica.
    pub fn shards(&self, group: GroupId) -> Vec<Shard> {
        let Some(store) = self.state.lock().stores.get(&group).cloned() else { return Vec::new() };
        let state = group_state(&store.memory);
        state.shards().cloned().collect()
    }

    /// Returns how far this replica of `parent` has applied the split into `child`.
    pub fn split_stage(&self, parent: GroupId, child: GroupId) -> Option<SplitStage> {
        group_state(&self.state.lock().stores.get(&parent)?.memory).split_stage(child)
    }

    /// Returns a flushed copy of `parent`.
    fn fork(&self, parent: &dyn Store) -> Result<SimulatedStore, FilesError> {
        let dir = Path::new(FORK_DIR);
        parent.fork(dir)?;
        let memory = MemoryStore::from_checkpoint(dir)?;
        std::fs::remove_dir_all(dir)?;
        Ok(match self.state.lock().stores.values().find(|store| std::ptr::addr_eq(Arc::as_ptr(store), parent)) {
            Some(parent) => parent.linked(memory),
            // A snapshot has replaced it.
            None => SimulatedStore::of(memory),
        })
    }

    /// Returns a group's store, and creates it if needed.
    pub fn store(&self, group: GroupId) -> (Arc<dyn Store>, Arc<dyn StoreProvider>) {
        let store = Arc::clone(self.state.lock().stores.entry(group).or_default());
        (store, Arc::new(Home { directory: self.clone(), group, taken_in: Mutex::default() }))
    }
}

/// Loads the state of a data group.
fn group_state(store: &MemoryStore) -> GroupState {
    let mut rows = Vec::new();
    let scanned = store.scan(Family::Meta, ROWS_FROM, ROWS_TO, Direction::Ascending, &mut |key, value| {
        rows.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
        ControlFlow::Continue(())
    });
    scanned.expect("a memory store cannot fail");
    // The shards' newest records are not needed.
    GroupState::load(rows, |_, _| Ok::<_, Infallible>(None)).expect("a replica's rows are valid")
}

/// Replaces a group's store with a snapshot.
struct Home {
    directory: Directory,
    group: GroupId,
    taken_in: Mutex<Option<Arc<SimulatedStore>>>,
}

impl StoreProvider for Home {
    fn open_copy(&self, dir: &Path) -> Result<Arc<dyn Store>, ProviderError> {
        MemoryProvider.open_copy(dir)
    }

    fn import(&self, dir: &Path) -> Result<Arc<dyn Store>, ProviderError> {
        let store = Arc::new(SimulatedStore::of(MemoryStore::from_checkpoint(dir)?));
        *self.taken_in.lock() = Some(Arc::clone(&store));
        Ok(store)
    }

    fn import_empty(&self) -> Result<Arc<dyn Store>, ProviderError> {
        let store = Arc::new(SimulatedStore::default());
        *self.taken_in.lock() = Some(Arc::clone(&store));
        Ok(store)
    }

    fn commit(&self) -> Result<(), ProviderError> {
        if let Some(store) = self.taken_in.lock().take() {
            let mut state = self.directory.state.lock();
            state.stores.insert(self.group, store);
            *state.snapshots.entry(self.group).or_default() += 1;
        }
        Ok(())
    }
}

/// Opens, forks and deletes a node's data group replicas.
pub struct NodeFiles {
    pub directory: Directory,
    pub log: Walog,
    pub writable: Writable,
    pub env: Env,
}

impl NodeFiles {
    /// After corruption of unknown extent, the log also quarantines the groups that never had a replica here.
    async fn lift_unknown_quarantine(&self, group: GroupId) -> Result<(), FilesError> {
        let is_unknown = self.log.group(group).quarantine().is_some_and(|quarantine| quarantine.group.is_none());
        if is_unknown && !self.directory.groups().contains(&group) {
            self.delete(group).await?;
        }
        Ok(())
    }
}

impl ReplicaFiles for NodeFiles {
    fn open(&self, group: &GroupRow, own: Replica, map: &ShardMap) -> BoxFuture<'_, Result<HostParts, FilesError>> {
        let (id, log) = (group.id, self.log.group(group.id));
        let initial_members = initial_members(group, own, map, &log);
        Box::pin(async move {
            let initial_members = initial_members?;
            self.lift_unknown_quarantine(id).await?;
            let (store, home) = self.directory.store(id);
            let (home, writable) = (Some(home), self.writable.clone());
            Ok(HostParts { group: id, initial_members, replica: own.id, log, store, home, writable })
        })
    }

    fn fork(&self, parent: Arc<dyn Store>, child: GroupId) -> BoxFuture<'_, Result<(), FilesError>> {
        Box::pin(async move {
            if self.directory.groups().contains(&child) {
                return Err(format!("group {child} already has a store").into());
            }
            self.lift_unknown_quarantine(child).await?;
            let store = self.directory.fork(&*parent)?;
            self.env.sleep(Duration::from_millis(self.env.random.u64() % FORK_MS_MAX)).await;
            self.directory.state.lock().stores.insert(child, Arc::new(store));
            Ok(())
        })
    }

    fn delete(&self, group: GroupId) -> BoxFuture<'_, Result<(), FilesError>> {
        Box::pin(async move {
            let (done, removed) = oneshot::channel();
            self.log.group(group).remove(Box::new(move |result| drop(done.send(result))));
            removed.await??;
            self.directory.state.lock().stores.remove(&group);
            Ok(())
        })
    }
}
