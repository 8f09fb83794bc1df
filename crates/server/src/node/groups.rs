//! Opens the groups that the catalog places on this node.

use super::error::StartError;
use super::log_witness::{LogWitness, with_remedy};
use super::memory::MemoryShares;
use crate::config::NodeConfig;
use crate::data_dir::{DataDir, Identity};
use anabranch_catalog::{Group as GroupRow, Replica, ShardMap};
use anabranch_cluster::Writable;
use anabranch_consensus::{Group, GroupOptions, ReservedSpace, SnapshotOptions, Snapshots, Transport};
use anabranch_metadata::{CatalogMachine, MetadataError};
use anabranch_runtime::Env;
use anabranch_storage::{FilesError, HostParts, ReplicaFiles, ScrubOptions, initial_members};
use anabranch_store::{RocksProvider, SharedOptions, SharedResources, StateDirs, Store, StoreOptions, StoreProvider};
use anabranch_types::GroupId;
use anabranch_walog::Walog;
use futures::future::BoxFuture;
use std::num::NonZeroU64;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use tokio::sync::oneshot;

/// How long the metadata group may take to replay its log.
const READY_TIMEOUT: Duration = Duration::from_secs(60);

/// Disk space that a group's flush needs in addition to its data: SST indexes, the MANIFEST and RocksDB's info log.
pub(super) const GROUP_SLACK_BYTES: u64 = 4 << 20;
/// Enough for a catalog of 100,000 shards.
const CATALOG_RESERVE_BYTES: u64 = 32 << 20;

/// Where groups keep their state, and what their stores share.
#[derive(Clone)]
pub(super) struct Stores {
    pub data_dir: PathBuf,
    options: StoreOptions,
    shared: Arc<SharedResources>,
    group_options: GroupOptions,
    snapshot_bytes_per_second: Option<NonZeroU64>,
    /// The storage role keeps this at the unflushed bytes of all its groups.
    pub unflushed_bytes: Arc<AtomicU64>,
}

impl Stores {
    pub(super) fn new(config: &NodeConfig, directory: &DataDir, memory: &MemoryShares) -> Result<Self, StartError> {
        let bytes = |count: u64| usize::try_from(count).unwrap_or(usize::MAX);
        let shared = SharedOptions {
            block_cache_bytes: bytes(config.memory.block_cache_bytes),
            memtable_bytes_max: bytes(memory.memtable_bytes),
            compaction_threads: crate::workers::compaction_threads(crate::workers::own_cores()),
            ..SharedOptions::default()
        };
        // The rest is for what is in flight to disk meanwhile.
        let flush_after_bytes = bytes(memory.memtable_bytes / 8 * 5);
        let flush_reserve_bytes = Stores::flush_reserve_bytes(memory.memtable_bytes);
        Ok(Stores {
            data_dir: directory.path().to_owned(),
            options: StoreOptions {
                flush_after_bytes,
                compaction_reserve_bytes: flush_reserve_bytes.max(StoreOptions::default().compaction_reserve_bytes),
                open_files_max: crate::open_files::OpenFiles::of(config).table_files,
                ..StoreOptions::default()
            },
            shared: Arc::new(SharedResources::new(&shared).map_err(StartError::SharedStore)?),
            group_options: GroupOptions {
                in_flight: memory.in_flight.clone(),
                ..GroupOptions::with_election_timeout(config.election_timeout)
            },
            snapshot_bytes_per_second: NonZeroU64::new(config.snapshot_bytes_per_second),
            unflushed_bytes: Arc::default(),
        })
    }

    /// The options of all groups, including the catalog's. They share one in-flight limit.
    pub(super) fn group_options(&self) -> &GroupOptions {
        &self.group_options
    }

    /// Returns the disk space needed to flush all unflushed state: the memtables, half as much again for SST files
    /// being written, and the catalog. Each group also needs [`GROUP_SLACK_BYTES`].
    pub(super) fn flush_reserve_bytes(memtable_bytes: u64) -> u64 {
        memtable_bytes + memtable_bytes / 2 + CATALOG_RESERVE_BYTES
    }

    /// Configures the groups for a node with peers: they retain entries for followers and transfer snapshots. Incoming
    /// snapshots leave `reserved_space` on the disk.
    pub(super) fn connect(&mut self, transport: Arc<dyn Transport>, reserved_space: ReservedSpace, env: &Env) {
        let snapshots = SnapshotOptions {
            reserved_space,
            bytes_per_second: self.snapshot_bytes_per_second,
            ..SnapshotOptions::in_dir(self.data_dir.join("groups"))
        };
        self.group_options = GroupOptions {
            transport,
            kept_entries: GroupOptions::KEPT_ENTRIES,
            keeps_log_for_voters: true,
            snapshots: Some(Snapshots::new(snapshots, env.clone())),
            ..self.group_options.clone()
        };
    }

    pub(super) fn flush_after_bytes(&self) -> u64 {
        self.options.flush_after_bytes as u64
    }

    /// `None` if the scrub is disabled.
    pub(super) fn scrub_options(&self, config: &NodeConfig) -> Option<ScrubOptions> {
        let bytes_per_second = NonZeroU64::new(config.storage.scrub_bytes_per_second)?;
        Some(ScrubOptions { bytes_per_second, position_file: self.data_dir.join("groups").join("scrub") })
    }

    fn place(&self, group: GroupId) -> StateDirs {
        StateDirs::new(&self.data_dir.join("groups"), &format!("{:05}", group.0))
    }

    async fn open(&self, group: GroupId, log: &Walog) -> Result<(Arc<dyn Store>, Arc<dyn StoreProvider>), StartError> {
        let home = Arc::new(RocksProvider::new(self.place(group), self.options.clone(), Arc::clone(&self.shared)));
        let opening = Arc::clone(&home);
        let witness = LogWitness(log.group(group));
        // The store creates and syncs its own directory.
        let opened = tokio::task::spawn_blocking(move || opening.open_confirmed(&witness).map_err(with_remedy)).await?;
        Ok((opened.map_err(|source| StartError::Store { group, source })?, home))
    }
}

/// Rejects a directory that has had the catalog but whose log no longer contains it. Bootstrapping again would hide the
/// data loss (D8, D14).
pub(super) fn check_not_lost(log: &Walog, directory: &DataDir) -> Result<(), StartError> {
    let catalog = log.group(GroupId::METADATA).state();
    // A node that was killed while installing its first snapshot has no entries, but it has saved a vote.
    let is_empty = catalog.last.is_none() && catalog.vote.is_none();
    if is_empty && directory.is_bootstrapped() {
        return Err(StartError::CatalogLost { dir: directory.path().to_owned() });
    }
    Ok(())
}

/// Opens this node's replica of the catalog from disk.
pub(super) async fn open_catalog(stores: &Stores, log: &Walog, level: u16) -> Result<CatalogMachine, StartError> {
    let (store, home) = stores.open(GroupId::METADATA, log).await?;
    let machine = tokio::task::spawn_blocking(move || CatalogMachine::open(store, Some(home))).await??;
    Ok(machine.at_level(level))
}

/// Starts this node's replica of the metadata group. Waits for it only if it is the sole member, because a larger group
/// may need nodes that are still down.
pub(super) async fn start_metadata_group(
    identity: &Identity,
    machine: CatalogMachine,
    log: &Walog,
    options: &GroupOptions,
) -> Result<Group, StartError> {
    let replica = identity.metadata_replica;
    let start = async {
        let group =
            Group::start(GroupId::METADATA, replica, log.group(GroupId::METADATA), Box::new(machine), options).await?;
        if identity.is_founder() {
            group.bootstrap(&[(replica, identity.node)]).await?;
        }
        if group.is_alone().await {
            group.wait_ready(READY_TIMEOUT).await?;
        }
        Ok::<_, anabranch_consensus::StartError>(group)
    };
    Ok(start.await.map_err(MetadataError::from)?)
}

/// Opens and deletes the files of this node's data group replicas.
pub(super) struct NodeFiles {
    pub stores: Stores,
    pub log: Walog,
    pub writable: Writable,
}

impl NodeFiles {
    async fn remove_log(&self, group: GroupId) -> Result<(), FilesError> {
        let (done, removed) = oneshot::channel();
        self.log.group(group).remove(Box::new(move |result| {
            // The receiver is gone if the node is stopping. The next start repeats the removal.
            let _ = done.send(result);
        }));
        Ok(removed.await??)
    }

    /// After corruption of unknown extent, the log quarantines every group that it does not know. A replica creates its
    /// state before it writes to the log, so one without state has lost nothing.
    async fn lift_quarantine_if_new(&self, group: GroupId) -> Result<(), FilesError> {
        if self.log.group(group).quarantine().is_none_or(|quarantine| quarantine.group.is_some()) {
            return Ok(());
        }
        let place = self.stores.place(group);
        let has_state = tokio::task::spawn_blocking(move || place.open().map(|dir| dir.exists())).await??;
        if has_state { Ok(()) } else { self.remove_log(group).await }
    }
}

impl ReplicaFiles for NodeFiles {
    fn open(&self, group: &GroupRow, own: Replica, map: &ShardMap) -> BoxFuture<'_, Result<HostParts, FilesError>> {
        let id = group.id;
        let log = self.log.group(group.id);
        let initial_members = initial_members(group, own, map, &log);
        Box::pin(async move {
            let lost = |_| StartError::Lost { group: id, dir: self.stores.data_dir.clone() };
            let initial_members = initial_members.map_err(lost)?;
            self.lift_quarantine_if_new(id).await?;
            let (store, home) = self.stores.open(id, &self.log).await?;
            let home = Some(home);
            let writable = self.writable.clone();
            Ok(HostParts { group: id, initial_members, replica: own.id, log, store, home, writable })
        })
    }

    fn fork(&self, parent: Arc<dyn Store>, child: GroupId) -> BoxFuture<'_, Result<(), FilesError>> {
        let place = self.stores.place(child);
        let fork = move || -> Result<(), FilesError> {
            let dir = place.open()?;
            if dir.exists() {
                return Err("the node restarted during the split".into());
            }
            Ok(parent.fork(&dir)?)
        };
        Box::pin(async move {
            self.lift_quarantine_if_new(child).await?;
            tokio::task::spawn_blocking(fork).await?
        })
    }

    fn delete(&self, group: GroupId) -> BoxFuture<'_, Result<(), FilesError>> {
        let place = self.stores.place(group);
        let snapshots = self.stores.group_options.snapshots.clone();
        Box::pin(async move {
            // Remove the log first. That also syncs the catalog entry that ordered the removal, so after a crash the
            // node deletes the rest instead of starting the replica.
            self.remove_log(group).await?;
            if let Some(snapshots) = snapshots {
                tokio::task::spawn_blocking(move || snapshots.remove(group)).await??;
            }
            tokio::task::spawn_blocking(move || place.remove()).await??;
            Ok(())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_runtime::SeededRandom;
    use anabranch_runtime::fs::StdFs;
    use bytes::Bytes;
    use std::sync::mpsc;

    #[test]
    fn a_saved_vote_shows_that_the_catalog_was_not_lost() {
        let scratch = tempfile::tempdir().expect("a directory");
        let directory = DataDir::open(scratch.path(), &SeededRandom::new(1)).expect("created");
        let (segment_bytes, quota_bytes, entry_bytes_max) = (1 << 20, 4 << 20, 256 << 10);
        let options = anabranch_walog::Options { segment_bytes, quota_bytes, entry_bytes_max, ..Default::default() };
        let log = Walog::open(Arc::new(StdFs), &scratch.path().join("log"), options).expect("opened");
        check_not_lost(&log, &directory).expect("it never had one");
        directory.mark_bootstrapped().expect("marked");
        assert!(matches!(check_not_lost(&log, &directory), Err(StartError::CatalogLost { .. })));
        let (done, receiver) = mpsc::channel();
        let vote = Bytes::from_static(b"vote");
        log.group(GroupId::METADATA).save_vote(vote, Box::new(move |saved| drop(done.send(saved))));
        receiver.recv().expect("a response").expect("saved");
        check_not_lost(&log, &directory).expect("the leader sends it the rest");
        log.close();
    }
}
