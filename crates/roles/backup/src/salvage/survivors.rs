//! Reads the data directories of stopped nodes, and changes nothing in them. The server crate's `data_dir.rs` has their
//! layout.
//!
//! Each replica's log is applied to a linked copy of its store in a temporary directory.

use super::holes::Losses;
use super::{LogEnd, lost_files};
use crate::error::{BackupError, failed};
use crate::job::Job;
use anabranch_catalog::ShardMap;
use anabranch_consensus::{Machine, MachineError};
use anabranch_coordination::Entry;
use anabranch_metadata::CatalogMachine;
use anabranch_s3::{S3Options, open_tier};
use anabranch_shard::{GroupState, Split, SplitStage};
use anabranch_storage::{Contents, ShardMachine, TierObjects};
use anabranch_store::{Family, RocksStore, SharedOptions, SharedResources, StateDirs, Store, StoreOptions};
use anabranch_types::{ClusterId, GroupId, Timestamp};
use anabranch_walog::{GroupLog, Quarantine, Walog};
use futures::future::LocalBoxFuture;
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fs::{File, TryLockError};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tempfile::TempDir;

/// The newest format of a data directory that this module can read.
const DIRECTORY_FORMAT: i64 = 3;
/// Per store. All replicas are open at once, and each is read in order.
const OPEN_FILES_MAX: u32 = 32;
/// A rebuilt store may lack changes without a sign, so it counts as older than every other replica.
const REBUILT_END: LogEnd = (0, 1);

/// The replicas of the stopped nodes of one cluster. No node can start on their directories until this is dropped.
pub struct Survivors {
    pub(super) cluster: ClusterId,
    /// The newest catalog. It is empty if none is readable.
    pub(super) catalog: Arc<ShardMap>,
    /// Newest first.
    pub(super) replicas: Vec<Replica>,
    /// The parts that could not be read.
    pub(super) problems: Vec<String>,
    /// Without it, the records that only the tier has are gaps.
    pub(super) tier: Option<TierObjects>,
    /// Whether a salvage only names the objects of the tier.
    pub refers_to_tier: bool,
    scratch: TempDir,
    _locks: Vec<File>,
}

/// A replica of a data group or of the coordination group.
pub(super) struct Replica {
    pub dir: String,
    pub group: GroupId,
    pub end: LogEnd,
    pub contents: Contents,
    pub losses: Losses,
    /// When the tables or consumer groups last changed, if it holds them.
    pub changed: Timestamp,
}

struct CatalogReplica {
    end: LogEnd,
    cluster: Option<ClusterId>,
    map: Arc<ShardMap>,
}

/// The files of one replica.
struct Files {
    dirs: StateDirs,
    log: Option<GroupLog>,
    scratch: PathBuf,
    shared: Arc<SharedResources>,
}

/// The cluster that `identity.toml` names, or why it names none.
type Identity = Result<ClusterId, String>;
type Opening<M> = fn(Arc<dyn Store>) -> Result<M, Box<dyn Error>>;
type Replaying<M> = fn(&mut Losses, &GroupLog, &mut M) -> Result<(), MachineError>;
/// A store and the files that it lacks.
type Readable = (Arc<dyn Store>, Vec<String>);
/// A machine and its faults.
type Rebuilt<M> = (M, Losses, Vec<String>);

impl Survivors {
    /// The location of the cluster's tier, if that may hold records.
    pub fn tier_location(&self) -> Option<&str> {
        self.catalog.tier().filter(|_| self.catalog.is_tier_used()).map(|tier| tier.location.as_str())
    }

    /// Lets a salvage read the records that have left the disks. It changes nothing at `location`.
    ///
    /// # Errors
    /// [`BackupError::Failed`] unless `location` is the cluster's tier.
    pub fn open_tier<'a>(
        &'a mut self,
        location: &'a str,
        s3: &'a S3Options,
    ) -> LocalBoxFuture<'a, Result<(), BackupError>> {
        Box::pin(async move {
            let unusable = |cause: String| BackupError::Failed(format!("cannot read the tier at {location}: {cause}"));
            let tier = TierObjects::new(Arc::new(open_tier(location, s3, false).map_err(unusable)?), self.cluster);
            if let Some(known) = self.catalog.tier()
                && !tier.has_marker(known.marker).await.map_err(unusable)?
            {
                return Err(unusable(format!("it is not the tier of this cluster, which was at {}", known.location)));
            }
            self.tier = Some(tier);
            Ok(())
        })
    }

    /// Locks and reads `dirs`.
    ///
    /// # Errors
    /// [`BackupError::Failed`] unless they are the directories of stopped nodes of one cluster. Corruption is not an
    /// error.
    pub fn open<'a>(job: &'a Job<'_>, dirs: &'a [PathBuf]) -> LocalBoxFuture<'a, Result<Self, BackupError>> {
        Box::pin(async move {
            if dirs.is_empty() {
                return failed("no data directory was given");
            }
            let (identities, locks): (Vec<Identity>, Vec<Option<File>>) =
                dirs.iter().map(|dir| Ok((identity_of(dir)?, lock(dir)?))).collect::<Result<_, BackupError>>()?;

            let scratch = tempfile::Builder::new().prefix("anabranch-salvage-").permissions(private()).tempdir();
            let scratch = scratch.or_else(|error| failed(format!("cannot create a directory in TMPDIR: {error}")))?;
            let shared = SharedResources::new(&SharedOptions::default()).or_else(|error| failed(error.to_string()))?;
            let shared = Arc::new(shared);
            let mut all = Survivors {
                cluster: ClusterId(0),
                catalog: Arc::default(),
                replicas: Vec::new(),
                problems: Vec::new(),
                tier: None,
                refers_to_tier: false,
                scratch,
                _locks: locks.into_iter().flatten().collect(),
            };

            let mut newest = (0, 0);
            for (nth, (dir, identity)) in dirs.iter().zip(identities).enumerate() {
                let name = dir.display();
                (job.report)(&format!("reading {name}"));
                let catalog = all.add(job, nth, dir, &shared).await?;

                // The catalog has checksums, which the identity lacks.
                let cluster =
                    catalog.as_ref().and_then(|catalog| catalog.cluster).map_or(identity, Ok).or_else(|cause| {
                        failed(format!("{cause}; pass the data directory of a node, as a user that can read it"))
                    })?;
                if nth > 0 && cluster != all.cluster {
                    let first = dirs[0].display();
                    let known = all.cluster;
                    return failed(format!(
                        "{first} belongs to cluster {known} and {name} to {cluster}: pass those of only one"
                    ));
                }
                all.cluster = cluster;
                if let Some(catalog) = catalog.filter(|catalog| catalog.end > newest) {
                    newest = catalog.end;
                    all.catalog = catalog.map;
                }
            }

            all.replicas.sort_by_key(|replica| std::cmp::Reverse(replica.end));
            match all.catalog.restore().filter(|_| all.catalog.is_restoring()) {
                Some(begun) => {
                    failed(format!("the cluster was still restoring backup {}: restore it again", begun.backup))
                }
                None => Ok(all),
            }
        })
    }

    /// Adds the replicas of the `nth` directory, and returns its catalog.
    async fn add(
        &mut self,
        job: &Job<'_>,
        nth: usize,
        dir: &Path,
        shared: &Arc<SharedResources>,
    ) -> Result<Option<CatalogReplica>, BackupError> {
        let name = dir.display().to_string();
        let log_dir = dir.join("log");
        let stores = dir.join("groups");
        let (log, mut faults) = match blocking(move || Walog::open_read_only(&log_dir)).await? {
            Ok((log, corrupt)) => (Some(log), log_faults(&corrupt)),
            Err(error) => (None, vec![format!("its log is unreadable: {}", causes(&error))]),
        };
        let logged: BTreeSet<GroupId> = log.iter().flat_map(Walog::groups).collect();
        let mut groups = logged.clone();
        groups.extend(stored_groups(&stores));

        // The catalog is the lowest group, so it is known before the others are read.
        let first = self.replicas.len();
        let mut catalog: Option<CatalogReplica> = None;
        for group in groups {
            if catalog.as_ref().is_some_and(|catalog| is_spare(&catalog.map, &self.replicas[first..], group, &logged)) {
                continue;
            }

            job.progress(|| format!("{name}: applying the log of group {group}"));
            let files = Files {
                dirs: StateDirs::new(&stores, &format!("{:05}", group.0)),
                log: log.as_ref().map(|log| log.group(group)),
                scratch: self.scratch.path().join(format!("{nth}-{group}")),
                shared: Arc::clone(shared),
            };
            let found = if group == GroupId::METADATA {
                let load = move || {
                    files.load_or_rebuild(group, |store| Ok(CatalogMachine::open(store, None)?), Losses::replay_catalog)
                };
                let (machine, _, found) = blocking(load).await?;
                catalog = machine.map(|(machine, end)| CatalogReplica {
                    end,
                    cluster: machine.cluster(),
                    map: Arc::clone(&machine.view().load().map),
                });
                found
            } else {
                let dir = name.clone();
                let (replica, found) = blocking(move || files.replica(dir, group)).await?;
                // A replica that was still waiting for its snapshot has nothing.
                self.replicas.extend(replica.filter(|replica| replica.end > (0, 0)));
                found
            };
            faults.extend(found.iter().map(|fault| format!("group {group} is incomplete: {fault}")));
        }

        if log.is_some() {
            // A store that has applied entries has had a log.
            let applied = catalog.iter().filter(|catalog| catalog.end > (0, 0)).map(|_| GroupId::METADATA);
            let applied = applied.chain(self.replicas[first..].iter().map(|replica| replica.group));
            faults.extend(missing_log(dir, &logged, applied));
        }
        date_tables(&mut self.replicas[first..]);
        self.problems.extend(faults.into_iter().map(|fault| format!("{name}: {fault}")));
        Ok(catalog)
    }

    /// The highest recovery generation that the cluster has used. A data group can be ahead of the catalog.
    pub(super) fn generation(&self) -> u8 {
        let groups = self.replicas.iter().map(|replica| replica.contents.state(GroupState::generation));
        groups.fold(self.catalog.generation(), u8::max)
    }

    /// Whether the coordination group has no readable replica. An empty one is normal in a cluster without tables.
    pub(super) fn lack_coordination(&self) -> bool {
        let group = self.catalog.coordination_group();
        group.is_some_and(|group| !self.replicas.iter().any(|own| own.group == group && own.end > REBUILT_END))
    }

    /// The newest replica of the coordination group.
    pub(super) fn coordination(&self) -> Option<&Replica> {
        self.replicas.iter().find(|replica| replica.contents.is_coordination())
    }
}

impl Files {
    /// Returns the machine with as much of the log as it accepts, and the faults.
    fn load<M: Machine>(&self, open: Opening<M>, replay: Replaying<M>) -> (Option<M>, Losses, Vec<String>) {
        let options = StoreOptions { open_files_max: OPEN_FILES_MAX, ..StoreOptions::default() };
        let mut lost = Vec::new();
        let mut faults = Vec::new();
        let machine = self.open_store(open, &options, &mut lost).or_else(|error| -> Result<M, Box<dyn Error>> {
            faults.push(format!("its store is unreadable: {}", causes(&*error)));
            // The log of a young group is still whole, and can fill an empty store.
            open(Arc::new(RocksStore::open(&self.scratch.with_extension("empty"), &options, &self.shared)?))
        });
        let mut machine = machine.ok();

        let mut losses = Losses::default();
        if let (Some(machine), Some(log)) = (&mut machine, &self.log) {
            match replay(&mut losses, log, machine) {
                Err(error) => faults.push(format!("its log cannot be applied: {error}")),
                Ok(()) if machine.applied().last.is_some() => faults.clear(),
                Ok(()) => {}
            }
        }
        faults.extend(lost.into_iter().chain(losses.describe()));
        (machine, losses, faults)
    }

    /// Opens a linked copy of the store. If it lacks files of records, they become gaps, and `lost` describes them.
    fn open_store<M: Machine>(
        &self,
        open: Opening<M>,
        options: &StoreOptions,
        lost: &mut Vec<String>,
    ) -> Result<M, Box<dyn Error>> {
        let store = RocksStore::open_linked(&self.dirs.only_or_current()?, &self.scratch, options, &self.shared)?;
        let store: Arc<dyn Store> = Arc::new(store);
        let machine = open(Arc::clone(&store))?;

        // Opening reads few blocks. Corruption in the others is worth finding only if the log can replace the whole
        // store.
        let log = self.log.as_ref().filter(|log| log.holes().is_empty()).map(GroupLog::state);
        if log.is_some_and(|log| log.purged.is_none() && log.last >= machine.applied().last) {
            for family in store.buckets().into_iter().map(Family::Bucket).chain([Family::Meta]) {
                store.scrub(family, &[], &mut |_, _| ControlFlow::Continue(()))?;
            }
        } else if let Ok(Some((readable, files))) = self.without_lost_files(options) {
            // An error above needs no handling: the export then reports the rest of each affected bucket as a gap.
            *lost = files;
            return open(readable);
        }
        Ok(machine)
    }

    /// Returns a store that has gaps instead of its lost files of records, or `None` if it has lost none.
    fn without_lost_files(&self, options: &StoreOptions) -> Result<Option<Readable>, Box<dyn Error>> {
        let scratch = self.scratch.with_extension("partial");
        let opened =
            RocksStore::open_without_lost_files(&self.dirs.only_or_current()?, &scratch, options, &self.shared)?;
        let Some((store, lost)) = opened else { return Ok(None) };
        let store = Arc::new(store);
        let machine = ShardMachine::open(Arc::clone(&store) as Arc<dyn Store>, None)?;
        // Only extents show which records a file held.
        Contents::from(machine).state(|state| {
            if state.unindexed_buckets().next().is_some() {
                return Ok(None);
            }
            lost_files::mark_gaps(&store, state)?;
            Ok(Some((Arc::clone(&store) as Arc<dyn Store>, lost)))
        })
    }

    /// Like [`Files::load`], but ignores the MANIFEST if the SST files alone reach a later entry. The machine comes
    /// with its rank among the replicas.
    fn load_or_rebuild<M: Machine>(
        &self,
        group: GroupId,
        open: Opening<M>,
        replay: Replaying<M>,
    ) -> (Option<(M, LogEnd)>, Losses, Vec<String>) {
        let (machine, losses, mut faults) = self.load(open, replay);
        let end = machine.as_ref().map_or((0, 0), end_of);
        let has_log = self.log.as_ref().is_some_and(|log| log.state().last.is_some());
        if !faults.is_empty() || !has_log {
            match self.rebuild(group, open, replay, end) {
                Ok(Some((rebuilt, losses, faults))) => return (Some((rebuilt, REBUILT_END)), losses, faults),
                Err(error) if end == (0, 0) && !faults.is_empty() => {
                    faults.push(format!("its store cannot be rebuilt: {}", causes(&*error)));
                }
                Ok(None) | Err(_) => {}
            }
        }
        (machine.map(|machine| (machine, end)), losses, faults)
    }

    /// Returns `None` unless the SST files have entries after `known`.
    fn rebuild<M: Machine>(
        &self,
        group: GroupId,
        open: Opening<M>,
        replay: Replaying<M>,
        known: LogEnd,
    ) -> Result<Option<Rebuilt<M>>, Box<dyn Error>> {
        let options = StoreOptions { open_files_max: OPEN_FILES_MAX, ..StoreOptions::default() };
        let scratch = self.scratch.with_extension("rebuilt");
        let (store, mut faults) =
            RocksStore::open_rebuilt(&self.dirs.only_or_current()?, &scratch, &options, &self.shared)?;
        let store = Arc::new(store);
        let shared = || Arc::clone(&store) as Arc<dyn Store>;
        let mut machine = open(shared())?;
        if end_of(&machine) <= known {
            return Ok(None);
        }

        if group != GroupId::METADATA {
            Contents::from(ShardMachine::open(shared(), None)?).state(|state| lost_files::mark_gaps(&store, state))?;
        }
        faults.push("its store was rebuilt from its SST files, and no MANIFEST confirms that all exist".to_owned());

        let mut losses = Losses::default();
        if let Some(Err(error)) = self.log.as_ref().map(|log| replay(&mut losses, log, &mut machine)) {
            faults.push(format!("its log cannot be applied: {error}"));
        }
        faults.extend(losses.describe());
        Ok(Some((machine, losses, faults)))
    }

    /// Where to rank the child of a split that has no entry of its own yet: at its parent's `Freeze`. The child already
    /// has a higher term, and would otherwise outrank the parent. But the split may have been cancelled, and the parent
    /// may have accepted more records in its old term.
    fn frozen_end(&self, contents: &Contents) -> Option<LogEnd> {
        let index = contents.state(GroupState::applied);
        let entry = self.log.as_ref()?.read(index..index + 1, 0).ok()?.pop()?;
        (entry.body == Split::Adopt.encode()).then(|| (entry.id.term, index - 1))
    }

    fn replica(&self, dir: String, group: GroupId) -> (Option<Replica>, Vec<String>) {
        let (machine, losses, faults) =
            self.load_or_rebuild(group, |store| Ok(ShardMachine::open(store, None)?), Losses::replay_records);
        let replica = machine.map(|(machine, end)| {
            let (_, applied) = end_of(&machine);
            let contents = Contents::from(machine);
            let log = self.log.as_ref().filter(|_| contents.is_coordination());
            let entries = (0..=applied).rev().map_while(|index| log?.read(index..index + 1, 0).ok()?.pop());
            let changed = entries.filter_map(|entry| Entry::time_of(&entry.body)).next().unwrap_or_default();
            let end = self.frozen_end(&contents).map_or(end, |frozen| frozen.min(end));
            Replica { dir, group, end, contents, losses, changed }
        });
        (replica, faults)
    }
}

/// The groups that have a store in `stores`.
fn stored_groups(stores: &Path) -> impl Iterator<Item = GroupId> {
    let names = std::fs::read_dir(stores).into_iter().flatten().flatten().map(|entry| entry.file_name());
    // An interrupted split can leave a partial copy of a store.
    let names = names.filter(|name| !name.as_encoded_bytes().ends_with(b".tmp"));
    names.filter_map(|name| name.to_str()?.split('.').next()?.parse().ok()).map(GroupId)
}

/// The fault of a readable log that lacks some of the `expected` groups.
fn missing_log(dir: &Path, logged: &BTreeSet<GroupId>, expected: impl Iterator<Item = GroupId>) -> Option<String> {
    if logged.is_empty() && dir.join("bootstrapped").exists() {
        return Some("its log is missing, and with it all that was not flushed".to_owned());
    }
    let unlogged: Vec<GroupId> = expected.filter(|group| !logged.contains(group)).collect();
    (!unlogged.is_empty())
        .then(|| format!("the log of {} is missing, and with it all that was not flushed", named(&unlogged)))
}

/// Dates the tables of one node whose log has no write to them. The node was in its groups until its last tick, so they
/// were current then.
fn date_tables(replicas: &mut [Replica]) {
    let tick = replicas.iter().map(|replica| replica.contents.state(GroupState::trim_clock)).max().unwrap_or_default();
    for replica in replicas.iter_mut().filter(|replica| replica.changed == Timestamp::EPOCH) {
        replica.changed = tick;
    }
}

/// Whether a node's files of `group` hold nothing of their own, and may be incomplete without a fault. `loaded` has
/// the node's replicas of lower groups.
fn is_spare(catalog: &ShardMap, loaded: &[Replica], group: GroupId, logged: &BTreeSet<GroupId>) -> bool {
    let split = catalog.splits().find(|split| split.child.id == group && !logged.contains(&group));
    let parent = split.and_then(|split| loaded.iter().find(|replica| replica.group == split.parent));
    let stage = parent.map(|parent| parent.contents.state(|state| state.split_stage(group)));
    stage.is_some_and(|stage| stage != Some(SplitStage::Finished))
        || catalog.retired_groups().any(|retired| retired.id == group)
}

/// One line per place, however many groups it affects.
fn log_faults(corrupt: &[Quarantine]) -> Vec<String> {
    let mut places: BTreeMap<(&str, u64, &str), Vec<GroupId>> = BTreeMap::new();
    for found in corrupt {
        places.entry((&found.file, found.position, &found.reason)).or_default().extend(found.group);
    }
    let describe = |((file, position, reason), groups): ((&str, u64, &str), Vec<GroupId>)| {
        // A fault of the whole file has position 0.
        let place = if position == 0 { String::new() } else { format!(" at byte {position}") };
        let lost = if groups.is_empty() { "a new group".to_owned() } else { format!("entries of {}", named(&groups)) };
        format!("log/{file} is corrupt{place} ({reason}), so {lost} may be missing")
    };
    places.into_iter().map(describe).collect()
}

fn named(groups: &[GroupId]) -> String {
    let ids: Vec<String> = groups.iter().map(GroupId::to_string).collect();
    format!("{} {}", if ids.len() == 1 { "group" } else { "groups" }, ids.join(", "))
}

fn end_of(machine: &impl Machine) -> LogEnd {
    machine.applied().last.map_or((0, 0), |last| (last.term, last.index))
}

/// Fails only for the directory of a newer build.
fn identity_of(dir: &Path) -> Result<Identity, BackupError> {
    let path = dir.join("identity.toml");
    let mut format = None;
    let mut read = || -> Result<ClusterId, Box<dyn Error>> {
        let identity: toml::Table = std::fs::read_to_string(&path)?.parse()?;
        format = identity.get("format").and_then(toml::Value::as_integer);
        let id = identity.get("cluster_id").and_then(toml::Value::as_str).ok_or("it has no cluster_id")?;
        Ok(ClusterId(u128::from_str_radix(id, 16)?))
    };
    let identity = read().map_err(|error| format!("cannot read {}: {error}", path.display()));
    if format > Some(DIRECTORY_FORMAT) {
        return failed(format!("a newer build has written {}: salvage it with that build", dir.display()));
    }
    Ok(identity)
}

/// Takes a shared lock, which needs no write access and excludes a node. A copy of a directory may have no lock file.
fn lock(dir: &Path) -> Result<Option<File>, BackupError> {
    let path = dir.join("LOCK");
    let locked = File::open(&path).map_err(TryLockError::Error).and_then(|file| file.try_lock_shared().map(|()| file));
    match locked {
        Ok(file) => Ok(Some(file)),
        Err(TryLockError::Error(error)) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(TryLockError::Error(error)) => failed(format!("cannot lock {}: {error}", path.display())),
        Err(TryLockError::WouldBlock) => failed(format!("a node is running on {}: stop it first", dir.display())),
    }
}

/// The temporary directory holds records.
fn private() -> std::fs::Permissions {
    std::os::unix::fs::PermissionsExt::from_mode(0o700)
}

fn causes(error: &(dyn Error + 'static)) -> String {
    let causes = std::iter::successors(Some(error), |cause| (*cause).source());
    causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

pub(super) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, BackupError> {
    anabranch_runtime::blocking(work).await.or_else(|error| failed(format!("cannot read a survivor: {error}")))
}
